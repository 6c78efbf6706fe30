//! Compiles the rules of one MqttAcl into the ACL entries of its role. Pure.
//!
//! - Each subscription ACL has a copy below `$share/+/`, because Mosquitto matches a filter with its
//!   `$share/<group>/`. Brokers [skip the
//!   copies](broker_policy::Role::evaluated_acls). A copy cannot be a literal, so a literal Allow
//!   with wildcards has none, and the copy of a Deny also covers narrower filters.
//! - Dynamic security evaluates literals before all patterns. A literal without wildcards is
//!   therefore written as a pattern, which matches only itself. Literals with wildcards match that
//!   exact filter, and are dropped if an earlier pattern shadows them.

use std::collections::HashSet;

use broker_policy::{Acl, AclType};
use mqtt_protocol::topic::{covers, has_wildcard};
use operator_api::acl::{RuleAction, TopicMatch};

use super::conditions::conditions_for;
use super::rule::ValidRule;
use super::validate_names_topics::has_placeholder_level;

/// A Deny ranks just above an Allow of the same priority; both stay within dynsec's limits.
fn entry_priority(rule: &ValidRule<'_>) -> i32 {
    let limit = broker_policy::record::PRIORITY_LIMIT / 2 - 1;
    rule.priority.clamp(-limit, limit) * 2 + i32::from(!rule.allows())
}

/// The ACL entries for rules in evaluation order. Only the first per type and topic is kept.
pub(super) fn acl_entries(rules: &[ValidRule<'_>]) -> Vec<Acl> {
    let mut entries = Entries::default();
    for rule in rules {
        for action in &rule.actions {
            for topic in &rule.topics {
                entries.add(rule, *action, topic);
            }
        }
    }
    entries.acls
}

#[derive(Default)]
struct Entries {
    acls: Vec<Acl>,
    seen: HashSet<(AclType, String)>,
}

impl Entries {
    fn add(&mut self, rule: &ValidRule<'_>, action: RuleAction, topic: &str) {
        let (pattern, literal) = match action {
            RuleAction::Publish => return self.push(rule, AclType::PublishClientSend, topic),
            RuleAction::Receive => return self.push(rule, AclType::PublishClientReceive, topic),
            RuleAction::Replay => return self.push(rule, AclType::Replay, topic),
            RuleAction::Subscribe => (AclType::SubscribePattern, AclType::SubscribeLiteral),
            RuleAction::Unsubscribe => (AclType::UnsubscribePattern, AclType::UnsubscribeLiteral),
        };
        if rule.topic_match == TopicMatch::Literal && has_wildcard(topic) {
            let is_repeated = self.seen.contains(&(literal, topic.to_owned()));
            if is_repeated || self.is_shadowed(rule, pattern, topic) {
                return;
            }
            self.push(rule, literal, topic);
            if !rule.allows() {
                self.push(rule, pattern, &shared_filter(topic));
            }
            return;
        }
        self.push(rule, pattern, topic);
        self.push(rule, pattern, &shared_filter(topic));
    }

    fn push(&mut self, rule: &ValidRule<'_>, acl_type: AclType, topic: &str) {
        if self.seen.insert((acl_type, topic.to_owned())) {
            let (priority, allow) = (entry_priority(rule), rule.allows());
            let conditions = match acl_type {
                AclType::PublishClientSend => conditions_for(rule.when, RuleAction::Publish),
                AclType::SubscribePattern | AclType::SubscribeLiteral => {
                    conditions_for(rule.when, RuleAction::Subscribe)
                }
                _ => None,
            };
            self.acls.push(Acl { acl_type, topic: topic.to_owned(), priority, allow, conditions });
        }
    }

    /// Whether an earlier rule's pattern shadows the literal filter. With placeholders this is
    /// uncertain: an Allow then yields to a Deny, and a Deny is kept.
    fn is_shadowed(&self, rule: &ValidRule<'_>, pattern: AclType, topic: &str) -> bool {
        self.acls.iter().filter(|acl| acl.acl_type == pattern).any(|acl| {
            if has_placeholder_level(&acl.topic) {
                rule.allows() && !acl.allow && covers(&widen_at_placeholder(&acl.topic), topic)
            } else {
                covers(&acl.topic, topic)
            }
        })
    }
}

/// The filter of the shared subscriptions to a filter.
pub(super) fn shared_filter(topic: &str) -> String {
    format!("$share/+/{topic}")
}

/// The filter with `#` in place of its first placeholder and all later levels.
fn widen_at_placeholder(topic: &str) -> String {
    let levels = topic.split('/').take_while(|level| *level != "%u" && *level != "%c");
    levels.chain(["#"]).collect::<Vec<_>>().join("/")
}
