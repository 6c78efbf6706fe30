//! Builds the MqttAcls for a policy or for the listed devices.
//!
//! A device may have several policies. Any Deny wins, then any Allow, and everything else is
//! denied. MqttAcls are ordered by priority, so each of these three steps is its own object.

use std::collections::{BTreeMap, BTreeSet};

use operator_api::acl::{AclRule, Effect, RuleAction, Subject, TopicMatch};
use operator_api::{ClusterRef, MqttAcl, MqttAclSpec};

use crate::Problem;
use crate::pattern::{EVERYTHING, Form};
use crate::permissions::{Permissions, Right};

/// The CRD's limit on rules per MqttAcl.
const RULES_MAX: usize = 64;
const TOPICS_MAX: usize = 32;
const SUBJECTS_MAX: usize = 64;
/// The priority of explicit denials. The default denial uses its negative, so that MqttAcls added
/// later with the default priority can allow more.
const DENY_PRIORITY: i32 = 100;

/// The name suffix and priority of each step.
const STEPS: [(&str, i32); 3] = [(".deny", DENY_PRIORITY), ("", 0), (".rest", -DENY_PRIORITY)];

/// A group, the name for its objects, and its permissions.
pub(crate) struct Grantee {
    pub(crate) group: String,
    pub(crate) name: String,
    pub(crate) permissions: Permissions,
}

/// The objects for these groups. Groups with equal rules share an object, which has the name of the first.
pub(crate) fn build_acls(holders: &[Grantee], cluster: &str) -> Result<Vec<MqttAcl>, Problem> {
    let mut acls: Vec<MqttAcl> = Vec::new();
    let mut open: BTreeMap<(usize, BTreeSet<Right>), usize> = BTreeMap::new();
    for Grantee { group, name, permissions } in holders {
        let steps =
            [permissions.denied.clone(), permissions.allowed.clone(), uncovered(permissions)];
        for key in steps.into_iter().enumerate().filter(|(_, permissions)| !permissions.is_empty())
        {
            let subject = Subject::group(group);
            let shared = open.get(&key).map(|at| &mut acls[*at].spec.subjects);
            if let Some(subjects) = shared.filter(|subjects| subjects.len() < SUBJECTS_MAX) {
                subjects.push(subject);
                continue;
            }
            let (end, priority) = STEPS[key.0];
            let rules = if priority == 0 {
                allow_rules(&key.1)
            } else {
                group_into_rules(&key.1, Effect::Deny, 0)
            };
            if rules.len() > RULES_MAX {
                return Err(Problem::TooLarge);
            }
            open.insert(key, acls.len());
            let spec = MqttAclSpec::new(ClusterRef::new(cluster), vec![subject], priority, rules);
            acls.push(MqttAcl::new(&format!("{name}{end}"), spec));
        }
    }
    Ok(acls)
}

/// A filter of [`Form::Below`] is allowed after all others, behind a Deny for its parent.
fn allow_rules(allowed: &BTreeSet<Right>) -> Vec<AclRule> {
    let (below, plain): (BTreeSet<Right>, BTreeSet<Right>) =
        allowed.iter().cloned().partition(|(form, ..)| *form == Form::Below);
    let parents = below.iter().map(|(_, action, topic)| {
        (Form::Pattern, *action, topic.strip_suffix("/#").unwrap_or(topic).to_owned())
    });
    let parents = parents.filter(|parent| !plain.contains(parent)).collect();
    let mut all = group_into_rules(&plain, Effect::Allow, 0);
    all.extend(group_into_rules(&parents, Effect::Deny, -1));
    all.extend(group_into_rules(&below, Effect::Allow, -2));
    all
}

/// The actions that would fall through to the default access, which allows receiving.
fn uncovered(permissions: &Permissions) -> BTreeSet<Right> {
    let actions = [RuleAction::Publish, RuleAction::Receive, RuleAction::Subscribe];
    let all = actions.map(|action| EVERYTHING.map(|all| (Form::Pattern, action, all.to_owned())));
    let is_open =
        |right: &Right| !permissions.allowed.contains(right) && !permissions.denied.contains(right);
    all.into_iter().flatten().filter(is_open).collect()
}

/// Topics with the same actions share a rule.
fn group_into_rules(permissions: &BTreeSet<Right>, effect: Effect, priority: i32) -> Vec<AclRule> {
    let mut actions: BTreeMap<(bool, &str), Vec<RuleAction>> = BTreeMap::new();
    for (form, action, topic) in permissions {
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
