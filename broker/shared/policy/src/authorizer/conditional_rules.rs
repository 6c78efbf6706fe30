//! The rules of a rule set that have [conditions](Conditions), with one trie for each distinct
//! condition. A search visits a bounded number of tries, however many rules there are. Pure.

use std::collections::HashMap;

use super::trie::{Search, Trie, UNRANKED};
use super::{Action, Identity};
use crate::record::{ANY_FLAGS, Acl, Conditions, Flags, Share, Substitution};

/// Keys for the share conditions without a name. No share name is empty or a wildcard.
const ANY: &str = "";
const SHARED: &str = "+";
const UNSHARED: &str = "#";

#[derive(Debug, Default)]
pub(super) struct ConditionalRules {
    by_share: HashMap<Box<str>, Vec<Bucket>>,
    /// Per action: whether a rule depends on QoS or RETAIN.
    pub(super) depends_on_flags: [bool; Action::ALL.len()],
    pub(super) depends_on_share: bool,
}

/// The rules with the same action and conditions.
#[derive(Debug)]
struct Bucket {
    action: Action,
    flags: Flags,
    patterns: Trie,
    literals: HashMap<Box<str>, u32>,
}

impl ConditionalRules {
    pub(super) fn insert(&mut self, acl: &Acl, when: &Conditions, rank: u32, names: Substitution) {
        let (action, flags) = (Action::of(acl.acl_type), when.flags);
        let key = match &when.share {
            Share::Any => ANY,
            Share::Shared => SHARED,
            Share::Unshared => UNSHARED,
            Share::Named(name) => name,
        };
        self.depends_on_flags[action as usize] |= flags != ANY_FLAGS;
        self.depends_on_share |= key != ANY;
        let buckets = self.by_share.entry(key.into()).or_default();
        let at = buckets.iter().position(|it| (it.action, it.flags) == (action, flags));
        let at = at.unwrap_or_else(|| {
            buckets.push(Bucket {
                action,
                flags,
                patterns: Trie::default(),
                literals: HashMap::new(),
            });
            buckets.len() - 1
        });
        match acl.acl_type.is_literal() {
            true => _ = buckets[at].literals.entry(acl.topic.as_str().into()).or_insert(rank),
            false => buckets[at].patterns.insert(&acl.topic, rank, names),
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.by_share.is_empty()
    }

    /// Whether any rule for the action uses `%u` or `%c`.
    pub(super) fn has_placeholders(&self, action: Action) -> bool {
        let mut all = self.by_share.values().flatten();
        all.any(|it| it.action == action && it.patterns.has_placeholders())
    }

    /// The lowest rank of a rule that applies, if it is below `bound`. `topic` includes any
    /// `$share/NAME/`, and `real` does not.
    #[cold]
    pub(super) fn lowest_rank(
        &self,
        action: Action,
        [topic, real]: [&str; 2],
        flags: Flags,
        identity: &Identity,
        bound: u32,
    ) -> u32 {
        let name = topic.split('/').nth(1).filter(|_| real.len() < topic.len());
        let keys = [ANY, name.map_or(UNSHARED, |_| SHARED)].into_iter().chain(name);
        let search =
            if action == Action::Publish { Search::TopicName } else { Search::TopicFilter };
        let buckets = keys.filter_map(|key| self.by_share.get(key)).flatten();
        buckets.filter(|it| it.action == action && it.flags & flags != 0).fold(
            bound,
            |bound, it| {
                let bound = bound.min(it.literals.get(real).copied().unwrap_or(UNRANKED));
                it.patterns.search(search, real, identity, bound)
            },
        )
    }
}
