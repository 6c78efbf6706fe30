//! Converts the ACLs of one role to equivalent MqttAcl rules.

use std::collections::BTreeMap;

use broker_policy::{Acl, AclType, Role, Substitution, bad_placeholders};
use operator_api::acl::{AclRule, Effect, RuleAction, TopicMatch};
use operator_core::policy::check_topic;

use crate::Difference::{Gap, Wider};
use crate::Report;
use crate::acl_placeholders::{has_level, has_placeholder, map_levels};

/// Maximum number of topics per rule.
const TOPICS_MAX: usize = 32;
/// Longest topic of a rule, in characters.
const TOPIC_LENGTH_MAX: usize = 512;

/// Whether each user needs separate rules, because `%u` is only part of a level.
pub(super) fn is_per_user(role: &Role) -> bool {
    let mut levels = role.acls.iter().flat_map(|acl| acl.topic.split('/'));
    role.substitution == Substitution::Anywhere
        && levels.any(|level| level != "%u" && level.contains("%u"))
}

/// The rules in the order of their evaluation, with priorities from 0 downwards.
pub(super) fn role_rules(role: &Role, username: Option<&str>, report: &mut Report) -> Vec<AclRule> {
    if !role.allow_wildcard_subscriptions {
        let text = "There is no allowwildcardsubs. Users of these roles may subscribe with wildcards where a rule allows it";
        report.entry_for(Wider, text, &role.name);
    }
    // Deny wins at equal priority, so a Deny that follows an Allow starts a new tier.
    let mut tiers: BTreeMap<RuleAction, (i32, bool)> = BTreeMap::new();
    let mut actions: BTreeMap<_, Vec<RuleAction>> = BTreeMap::new();
    for acl in
        role.acls.iter().flat_map(|acl| [Some(acl.clone()), with_placeholders(acl)]).flatten()
    {
        let action = action(acl.acl_type);
        let Some((topic, is_literal)) = translate_topic(role, &acl, username, report) else {
            continue;
        };
        if action == RuleAction::Subscribe && acl.allow {
            report.add(
                Wider,
                "Permission to subscribe to a filter includes its shared subscriptions",
            );
        }
        if action == RuleAction::Subscribe && !acl.allow {
            report.add(Gap, "The denial of a filter includes its shared subscriptions");
        }
        let (tier, allowed) = tiers.entry(action).or_default();
        *tier += i32::from(*allowed && !acl.allow);
        *allowed = acl.allow;
        let own = actions.entry(((*tier, acl.allow, is_literal), topic)).or_default();
        if !own.contains(&action) {
            own.push(action);
        }
    }
    let mut topics: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for ((kind, topic), actions) in actions {
        topics.entry((kind, actions)).or_default().push(topic);
    }
    let mut rules = Vec::new();
    for (((tier, allows, is_literal), actions), topics) in topics {
        rules.extend(topics.chunks(TOPICS_MAX).map(|topics| AclRule {
            effect: if allows { Effect::Allow } else { Effect::Deny },
            actions: actions.clone(),
            topics: topics.to_vec(),
            match_: if is_literal { TopicMatch::Literal } else { TopicMatch::Pattern },
            priority: -tier,
        }));
    }
    rules
}

/// A literal denial with `%u` or `%c` also applies to the name. `+` would miss a name with `/`.
fn with_placeholders(acl: &Acl) -> Option<Acl> {
    let has_placeholder = has_level(&acl.topic, "%u") || has_level(&acl.topic, "%c");
    let acl_type = match acl.acl_type {
        AclType::SubscribeLiteral => AclType::SubscribePattern,
        AclType::UnsubscribeLiteral => AclType::UnsubscribePattern,
        _ => return None,
    };
    (!acl.allow && has_placeholder).then(|| Acl { acl_type, ..acl.clone() })
}

const fn action(acl_type: AclType) -> RuleAction {
    match acl_type {
        AclType::PublishClientSend => RuleAction::Publish,
        AclType::PublishClientReceive => RuleAction::Receive,
        AclType::SubscribeLiteral | AclType::SubscribePattern => RuleAction::Subscribe,
        AclType::UnsubscribeLiteral | AclType::UnsubscribePattern => RuleAction::Unsubscribe,
        AclType::Replay => RuleAction::Replay,
    }
}

/// The rule's topic, and whether it is a literal. Without an exact equivalent, a permission is
/// omitted and a denial is widened.
fn translate_topic(
    role: &Role,
    acl: &Acl,
    username: Option<&str>,
    report: &mut Report,
) -> Option<(String, bool)> {
    if acl.allow && bad_placeholders::foreign_field(&acl.topic).is_some() {
        // The file's reader has reported it. In an MqttAcl it could begin to grant access.
        return None;
    }
    let is_literal = acl.acl_type.is_literal();
    let substitution = if is_literal { Substitution::Nowhere } else { role.substitution };
    let (mut is_exact, mut needs_user) = (true, false);
    let mut topic = map_levels(&acl.topic, |level| {
        if substitution != Substitution::Nowhere && matches!(level, "%u" | "%c") {
            return level.to_owned();
        }
        let is_personal = substitution == Substitution::Anywhere && level.contains("%u");
        needs_user |= is_personal;
        let level = if is_personal {
            level.replace("%u", username.unwrap_or_default())
        } else {
            level.to_owned()
        };
        is_exact &= !has_placeholder(&level);
        map_levels(&level, |part| if has_placeholder(part) { "+" } else { part }.to_owned())
    });
    if needs_user && username.is_none() {
        return None;
    }
    if let Some((end, _)) = topic.char_indices().nth(TOPIC_LENGTH_MAX) {
        is_exact = false;
        topic.truncate(end);
        topic.pop();
        topic.truncate(topic.rfind('/').map_or(0, |slash| slash + 1));
        topic.push('#');
    }
    let item = format!("{}: {}", role.name, acl.topic);
    if check_topic(&topic).is_err() || acl.topic.starts_with('$') != topic.starts_with('$') {
        if acl.allow {
            report.entry_for(
                Gap,
                "An MqttAcl cannot refer to $CONTROL or $share. These permissions are omitted",
                item,
            );
        } else if !acl.topic.starts_with("$CONTROL") {
            report.entry_for(
                Wider,
                "An MqttAcl cannot refer to $share. These denials are omitted",
                item,
            );
        }
        return None;
    }
    if is_exact {
        return Some((topic, is_literal));
    }
    let limits = "In an MqttAcl, %u and %c are placeholders for whole levels, and a topic has at most 512 characters";
    if acl.allow {
        report.entry_for(Gap, &format!("{limits}. These permissions are omitted"), item);
        return None;
    }
    report.entry_for(
        Gap,
        &format!("{limits}. These denials now cover more"),
        format!("{item} is now {topic}"),
    );
    Some((topic, false))
}
