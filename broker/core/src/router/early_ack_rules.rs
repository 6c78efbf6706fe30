//! Rules for acknowledging messages before the Raft commit. Pure data.

use std::sync::Arc;

use crate::topic::FilterTrie;

/// When a message's PUBACK or PUBREC may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeWhen {
    /// After the Raft commit.
    Committed,
    /// After the proposal. A failure may still lose the message.
    Proposed,
}

/// A rule for the topics that a filter matches. The first one that matches decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurabilityRule {
    /// The Topic Filter, not of a Shared Subscription.
    pub filter: Arc<str>,
    /// When matching messages are acknowledged.
    pub when: AcknowledgeWhen,
}

/// The compiled durability rules.
#[derive(Debug)]
pub(crate) struct DurabilityRules(Option<FilterTrie<(usize, AcknowledgeWhen)>>);

impl DurabilityRules {
    pub(crate) fn new(rules: &[DurabilityRule], seed: u64) -> Self {
        if rules.is_empty() {
            return Self(None);
        }
        let mut trie = FilterTrie::with_seed(seed);
        for (place, rule) in rules.iter().enumerate() {
            trie.insert(&rule.filter, (place, rule.when));
        }
        Self(Some(trie))
    }

    /// Whether messages on this topic are acknowledged before the commit.
    pub(crate) fn acks_before_commit(&self, topic: &str) -> bool {
        let Some(trie) = &self.0 else { return false };
        let mut first: Option<(usize, AcknowledgeWhen)> = None;
        trie.for_each_match(topic, |rule| {
            if first.is_none_or(|(place, _)| rule.0 < place) {
                first = Some(*rule);
            }
        });
        first.is_some_and(|(_, when)| when == AcknowledgeWhen::Proposed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_decides_and_the_default_waits_for_the_commit() {
        let rule = |filter: &str, when| DurabilityRule { filter: filter.into(), when };
        let rules = [
            rule("a/b", AcknowledgeWhen::Committed),
            rule("a/#", AcknowledgeWhen::Proposed),
            rule("a/+/c", AcknowledgeWhen::Committed),
        ];
        let rules = DurabilityRules::new(&rules, 1);
        let at_once = |topic| rules.acks_before_commit(topic);
        assert_eq!(
            ["a", "a/b", "a/x/c", "b", "$SYS/a"].map(at_once),
            [true, false, true, false, false]
        );
        assert!(!DurabilityRules::new(&[], 1).acks_before_commit("a"));
    }
}
