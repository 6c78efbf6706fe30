//! The MqttAcls of one policy.
//!
//! A device may have several policies. A Deny of any wins, then an Allow of any, and the rest is
//! denied. Between MqttAcls the priority decides, so each of these three steps is an object.

use std::collections::{BTreeMap, BTreeSet};

use operator_api::acl::{AclRule, Effect, MqttAclSpec, RuleAction, Subject, TopicMatch};
use operator_api::{ClusterRef, MqttAcl};

use crate::Problem;
use crate::pattern::{EVERYTHING, Form};
use crate::rights::{Right, Rights};

/// The most that the schema takes.
const RULES_MAX: usize = 64;
const TOPICS_MAX: usize = 32;
/// The priority of explicit denials. The rest has its negative, so that MqttAcls that people add
/// with the default priority can allow more.
const DENY_PRIORITY: i32 = 100;

/// The objects for the group `name`.
pub(crate) fn build(rights: &Rights, name: &str, cluster: &str) -> Result<Vec<MqttAcl>, Problem> {
    let parts = [
        (format!("{name}.deny"), DENY_PRIORITY, rules(&rights.denied, Effect::Deny, 0)),
        (name.to_owned(), 0, allowing(&rights.allowed)),
        (format!("{name}.rest"), -DENY_PRIORITY, rules(&rest(rights), Effect::Deny, 0)),
    ];
    let filled = parts.into_iter().filter(|(.., rules)| !rules.is_empty());
    let acls = filled.map(|(object, priority, rules)| {
        if rules.len() > RULES_MAX {
            return Err(Problem::TooLarge);
        }
        let cluster_ref = ClusterRef { name: cluster.to_owned() };
        let subjects = vec![Subject { group: Some(name.to_owned()), ..Subject::default() }];
        Ok(MqttAcl::new(&object, MqttAclSpec { cluster_ref, subjects, priority, rules }))
    });
    acls.collect()
}

/// A filter of [`Form::Below`] is allowed after all others, behind a Deny for its parent.
fn allowing(allowed: &BTreeSet<Right>) -> Vec<AclRule> {
    let (below, plain): (BTreeSet<Right>, BTreeSet<Right>) =
        allowed.iter().cloned().partition(|(form, ..)| *form == Form::Below);
    let parents = below.iter().map(|(_, action, topic)| {
        (Form::Pattern, *action, topic.strip_suffix("/#").unwrap_or(topic).to_owned())
    });
    let parents = parents.filter(|parent| !plain.contains(parent)).collect();
    let mut all = rules(&plain, Effect::Allow, 0);
    all.extend(rules(&parents, Effect::Deny, -1));
    all.extend(rules(&below, Effect::Allow, -2));
    all
}

/// What would fall to the cluster's default access, which allows receiving.
fn rest(rights: &Rights) -> BTreeSet<Right> {
    let actions = [RuleAction::Publish, RuleAction::Receive, RuleAction::Subscribe];
    let all = actions.map(|action| EVERYTHING.map(|all| (Form::Pattern, action, all.to_owned())));
    let is_open = |right: &Right| !rights.allowed.contains(right) && !rights.denied.contains(right);
    all.into_iter().flatten().filter(is_open).collect()
}

/// Topics with the same actions share a rule.
fn rules(rights: &BTreeSet<Right>, effect: Effect, priority: i32) -> Vec<AclRule> {
    let mut actions: BTreeMap<(bool, &str), Vec<RuleAction>> = BTreeMap::new();
    for (form, action, topic) in rights {
        actions.entry((*form == Form::Literal, topic)).or_default().push(*action);
    }
    let mut topics: BTreeMap<(bool, Vec<RuleAction>), Vec<String>> = BTreeMap::new();
    for ((is_literal, topic), actions) in actions {
        topics.entry((is_literal, actions)).or_default().push(topic.to_owned());
    }
    let rules = topics.iter().flat_map(|((is_literal, actions), topics)| {
        let match_ = if *is_literal { TopicMatch::Literal } else { TopicMatch::Pattern };
        topics.chunks(TOPICS_MAX).map(move |topics| AclRule {
            effect,
            actions: actions.clone(),
            topics: topics.to_vec(),
            match_,
            priority,
        })
    });
    rules.collect()
}
