//! A per-worker cache of authorisation decisions. Pure.

use std::sync::Arc;

use super::rule_set::RuleSet;
use super::{Action, Authorizer, Identity};

/// The number of cache slots, a power of two. About 500 KB with short topics.
const SLOTS: usize = 4_096;
/// Decisions for longer topics are not cached.
const TOPIC_BYTES_KEPT: usize = 256;

/// A worker's recent decisions. Publishers reuse their topics, and a message goes to many
/// subscribers with the same roles.
///
/// Entries are keyed by immutable authorizers, so policy changes need no invalidation. If an
/// action's rules use neither `%u` nor `%c`, one entry serves all clients with the same rules. A
/// hit costs about one topic comparison.
#[derive(Debug)]
pub struct DecisionCache {
    slots: Vec<Slot>,
}

/// A cached decision. It keeps its inputs alive, so their addresses cannot be reused.
#[derive(Debug, Clone, Default)]
struct Slot {
    key: Option<Asked>,
    topic: String,
    is_allowed: bool,
}

#[derive(Debug, Clone)]
struct Asked {
    rules: Arc<RuleSet>,
    /// `None` if the decision does not depend on the identity.
    identity: Option<Identity>,
    action: Action,
}

impl Default for DecisionCache {
    fn default() -> Self {
        Self { slots: vec![Slot::default(); SLOTS] }
    }
}

impl DecisionCache {
    /// A cached [`Authorizer::allows`].
    pub fn allows(&mut self, authorizer: &Authorizer, action: Action, topic: &str) -> bool {
        let rules = &authorizer.rules;
        if topic.len() > TOPIC_BYTES_KEPT || !rules.has_rules(action) || authorizer.acl.is_some() {
            return authorizer.allows(action, topic);
        }
        let identity = rules.depends_on_identity(action).then_some(&authorizer.identity);
        let slot = &mut self.slots[slot_index(rules, identity, action, topic)];
        if slot.topic != topic
            || !slot.key.as_ref().is_some_and(|asked| asked.matches(rules, identity, action))
        {
            slot.is_allowed = authorizer.allows(action, topic);
            slot.topic.clear();
            slot.topic.push_str(topic);
            let (rules, identity) = (Arc::clone(rules), identity.cloned());
            slot.key = Some(Asked { rules, identity, action });
        }
        slot.is_allowed
    }
}

impl Asked {
    fn matches(&self, rules: &Arc<RuleSet>, identity: Option<&Identity>, action: Action) -> bool {
        let is_same_identity = match (&self.identity, identity) {
            (None, None) => true,
            (Some(own), Some(other)) => own.is_same_allocation(other),
            _ => false,
        };
        is_same_identity && self.action == action && Arc::ptr_eq(&self.rules, rules)
    }
}

/// The slot index for a lookup. Deliberate collisions only cause cache misses, because the full key
/// is compared.
fn slot_index(
    rules: &Arc<RuleSet>,
    identity: Option<&Identity>,
    action: Action,
    topic: &str,
) -> usize {
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let mix = |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(FACTOR);
    let mut hash = mix(action as u64, Arc::as_ptr(rules).addr() as u64);
    if let Some(identity) = identity {
        hash = mix(hash, identity.client_id.as_ptr().addr() as u64);
    }
    let (words, rest) = topic.as_bytes().as_chunks();
    for &word in words {
        hash = mix(hash, u64::from_le_bytes(word));
    }
    for byte in rest {
        hash = mix(hash, u64::from(*byte));
    }
    // The product's high bits are the best mixed.
    (hash >> 52) as usize % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Acl, AclType, Client, Record, Role, RoleAssignment};
    use crate::snapshot::Policy;

    fn policy(topics: &[(&str, bool)]) -> Policy {
        let acl =
            |(topic, allow): &(&str, bool)| Acl::new(AclType::PublishClientSend, *topic, *allow);
        let role = Role { acls: topics.iter().map(acl).collect(), ..Role::new("r") };
        let client = |name: String| {
            let roles = vec![RoleAssignment::new("r")];
            Record::Client(Client { username: name, roles, ..Client::default() })
        };
        let clients = (0..20).map(|number| client(format!("u{number}")));
        Policy::from_records(clients.chain([Record::Role(role)])).unwrap()
    }

    fn check_all(cache: &mut DecisionCache, policy: &Policy) {
        for _ in 0..2 {
            for number in 0..20 {
                let authorizer = policy.authorizer(Some(&format!("u{number}")), "c");
                for other in 0..20 {
                    for topic in [format!("t/u{other}"), format!("t/u{other}/x"), "t".into()] {
                        for action in Action::ALL {
                            assert_eq!(
                                cache.allows(&authorizer, action, &topic),
                                authorizer.allows(action, &topic),
                                "{action:?} u{number} {topic}"
                            );
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn a_cached_decision_equals_a_fresh_one() {
        let mut cache = DecisionCache::default();
        check_all(&mut cache, &policy(&[("t/%u/#", true), ("t/+/x", false)]));
        // Another policy, other rules for the same names and topics.
        check_all(&mut cache, &policy(&[("t/u3", true)]));
        check_all(&mut cache, &policy(&[]));
    }

    /// Makes the same request for twenty clients. Returns whether each cached decision is
    /// client-specific.
    fn kept(topics: &[(&str, bool)]) -> Vec<bool> {
        let (mut cache, policy) = (DecisionCache::default(), policy(topics));
        for number in 0..20 {
            let authorizer = policy.authorizer(Some(&format!("u{number}")), "c");
            cache.allows(&authorizer, Action::Publish, "t/u1");
        }
        let asked = cache.slots.iter().filter_map(|slot| slot.key.as_ref());
        asked.map(|asked| asked.identity.is_some()).collect()
    }

    #[test]
    fn clients_share_a_decision_where_no_rule_names_them() {
        assert_eq!(kept(&[("t/#", true)]), [false]);
        // Two may collide in one slot, but not all twenty.
        let named = kept(&[("t/%u", true)]);
        assert!(named.len() > 1 && named.iter().all(|is_named| *is_named), "{named:?}");
    }
}
