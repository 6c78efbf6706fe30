//! A session's subscription list, with lookup by filter and by topic. Pure.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::ops::{ControlFlow, Deref};
use std::sync::{Arc, OnceLock};

use broker_policy::authorizer::strip_share_prefix;

use super::{Subscription, SubscriptionState};
use crate::topic::{FilterTrie, matches};

/// Lists up to this length use linear search, which is as fast and needs no index.
const LOOKED_THROUGH_MAX: usize = 32;

/// Lists up to this length are matched against a topic one by one, which saves a trie's memory.
const MATCHED_IN_TURN_MAX: usize = 256;

/// An item with a Topic Filter.
pub(crate) trait Filtered {
    fn filter(&self) -> &Arc<str>;
}

impl Filtered for Subscription {
    fn filter(&self) -> &Arc<str> {
        &self.filter
    }
}

impl Filtered for SubscriptionState {
    fn filter(&self) -> &Arc<str> {
        &self.filter
    }
}

/// Subscriptions with different filters.
#[derive(Debug, Clone)]
pub(crate) struct Subscriptions<T>(Form<T>);

#[derive(Debug, Clone)]
enum Form<T> {
    /// Has no spare capacity, to keep sessions small.
    Few(Box<[T]>),
    Many(Box<Many<T>>),
}

#[derive(Debug, Clone)]
struct Many<T> {
    list: Vec<T>,
    /// The index of each filter.
    indexes: HashMap<Arc<str>, usize>,
    /// Built by the first lookup by topic, which most sessions never need.
    by_topic: OnceLock<FilterTrie<Arc<str>>>,
}

/// A filter without its `$share/GROUP/` prefix.
fn topic_filter(filter: &str) -> &str {
    strip_share_prefix(filter).unwrap_or(filter)
}

impl<T> Default for Subscriptions<T> {
    fn default() -> Self {
        Self(Form::Few(Box::default()))
    }
}

impl<T> Deref for Subscriptions<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match &self.0 {
            Form::Few(list) => list,
            Form::Many(many) => &many.list,
        }
    }
}

impl<T: PartialEq> PartialEq for Subscriptions<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Filtered> Subscriptions<T> {
    /// Where the Subscription with this filter is.
    pub(crate) fn position(&self, filter: &str) -> Option<usize> {
        match &self.0 {
            Form::Few(list) => list.iter().position(|one| **one.filter() == *filter),
            Form::Many(many) => many.indexes.get(filter).copied(),
        }
    }

    /// The subscriptions that match the topic, shared or not, in list order.
    pub(crate) fn matching<'a>(&'a self, topic: &str) -> impl Iterator<Item = &'a T> {
        let mut places = Vec::new();
        let unindexed = match self.trie() {
            None => &**self,
            Some(trie) => {
                trie.for_each_match(topic, |filter| places.extend(self.position(filter)));
                places.sort_unstable();
                &[]
            }
        };
        let found = unindexed.iter().filter(move |one| matches(topic_filter(one.filter()), topic));
        found.chain(places.into_iter().map(|at| &self[at]))
    }

    /// Whether one of [`Self::matching`] satisfies `is_wanted`. Stops at the first that does.
    pub(crate) fn any_match(&self, topic: &str, is_wanted: impl Fn(&T) -> bool) -> bool {
        let Some(trie) = self.trie() else { return self.matching(topic).any(is_wanted) };
        let visit = |filter: &Arc<str>| match self.position(filter) {
            Some(at) if is_wanted(&self[at]) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        trie.try_for_each_match(topic, visit).is_break()
    }

    fn trie(&self) -> Option<&FilterTrie<Arc<str>>> {
        let Form::Many(many) = &self.0 else { return None };
        let build = || {
            let mut trie = FilterTrie::with_seed(many.indexes.hasher().hash_one(0));
            for filter in many.list.iter().map(T::filter) {
                trie.insert(topic_filter(filter), Arc::clone(filter));
            }
            trie
        };
        (many.list.len() > MATCHED_IN_TURN_MAX).then(|| many.by_topic.get_or_init(build))
    }

    /// Adds a subscription with a new filter.
    pub(crate) fn push(&mut self, subscription: T) {
        match &mut self.0 {
            Form::Few(list) => {
                let mut list = std::mem::take(list).into_vec();
                list.reserve_exact(1);
                list.push(subscription);
                *self = list.into();
            }
            Form::Many(many) => {
                let filter = subscription.filter();
                many.indexes.insert(Arc::clone(filter), many.list.len());
                if let Some(trie) = many.by_topic.get_mut() {
                    trie.insert(topic_filter(filter), Arc::clone(filter));
                }
                many.list.push(subscription);
            }
        }
    }

    /// Replaces a subscription with the same filter, and returns the old one.
    pub(crate) fn replace(&mut self, at: usize, subscription: T) -> T {
        match &mut self.0 {
            Form::Few(list) => std::mem::replace(&mut list[at], subscription),
            Form::Many(many) => std::mem::replace(&mut many.list[at], subscription),
        }
    }

    pub(crate) fn swap_remove(&mut self, at: usize) -> T {
        match &mut self.0 {
            Form::Few(few) => {
                let mut list = std::mem::take(few).into_vec();
                let removed = list.swap_remove(at);
                *few = list.into();
                removed
            }
            Form::Many(many) => {
                let removed = many.list.swap_remove(at);
                let filter = removed.filter();
                many.indexes.remove(filter);
                if let Some(trie) = many.by_topic.get_mut() {
                    trie.remove(topic_filter(filter), |it| it == filter);
                }
                if let Some(moved) = many.list.get(at) {
                    many.indexes.insert(Arc::clone(moved.filter()), at);
                }
                removed
            }
        }
    }
}

impl<T: Filtered> From<Vec<T>> for Subscriptions<T> {
    fn from(list: Vec<T>) -> Self {
        if list.len() <= LOOKED_THROUGH_MAX {
            return Self(Form::Few(list.into()));
        }
        let indexes = list.iter().map(|one| Arc::clone(one.filter())).zip(0..).collect();
        Self(Form::Many(Box::new(Many { list, indexes, by_topic: OnceLock::new() })))
    }
}

impl<T> IntoIterator for Subscriptions<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            Form::Few(list) => list.into_vec().into_iter(),
            Form::Many(many) => many.list.into_iter(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::prelude::*;

    use super::*;
    use crate::codec::packet::SubscriptionOptions;

    fn with_filter(filter: &str) -> SubscriptionState {
        let options = SubscriptionOptions::default();
        SubscriptionState { filter: filter.into(), options, id: None }
    }

    fn subscription(number: usize) -> SubscriptionState {
        with_filter(&format!("filter/{number}"))
    }

    proptest! {
        #[test]
        fn a_lookup_by_topic_equals_a_scan_while_subscriptions_come_and_go(
            others in prop::sample::select(vec![0, MATCHED_IN_TURN_MAX - 4, MATCHED_IN_TURN_MAX]),
            steps in prop::collection::vec(
                (r"(\$share/[gh]/)?([ab+]/)?[ab+#]", r"\$?[ab](/[ab]){0,2}"),
                1..40,
            ),
        ) {
            let mut all = Subscriptions::from((0..others).map(subscription).collect::<Vec<_>>());
            for (filter, topic) in steps {
                match all.position(&filter) {
                    Some(at) => drop(all.swap_remove(at)),
                    None => all.push(with_filter(&filter)),
                }
                let scanned: Vec<_> =
                    all.iter().filter(|it| matches(topic_filter(&it.filter), &topic)).collect();
                prop_assert_eq!(&all.matching(&topic).collect::<Vec<_>>(), &scanned);
                let is_wanted = |it: &SubscriptionState| it.filter.ends_with('+');
                prop_assert_eq!(all.any_match(&topic, is_wanted), scanned.into_iter().any(is_wanted));
            }
        }
    }

    /// Counts how often its filter is read.
    struct Counted<'a>(Arc<str>, &'a Cell<usize>);

    impl Filtered for Counted<'_> {
        fn filter(&self) -> &Arc<str> {
            self.1.set(self.1.get() + 1);
            &self.0
        }
    }

    #[test]
    fn after_the_first_lookup_by_topic_none_scans_a_long_list() {
        let (reads, mut all) = (Cell::new(0), Subscriptions::default());
        let mut add_and_find = |number: usize| {
            all.push(Counted(format!("{number}/+").into(), &reads));
            let topic = format!("{number}/x");
            assert!(all.matching(&topic).count() == 1 && all.any_match(&topic, |_| true));
        };
        (0..1_000).for_each(&mut add_and_find);
        reads.set(0);
        (1_000..2_000).for_each(add_and_find);
        assert_eq!(reads.get(), 1_000);
    }

    #[test]
    fn each_subscription_is_found_by_its_filter_after_many_additions_and_removals() {
        let mut subscriptions = Subscriptions::default();
        for number in 0..100 {
            subscriptions.push(subscription(number));
        }
        for number in (0..100).step_by(3) {
            let at = subscriptions.position(&format!("filter/{number}")).unwrap();
            assert_eq!(subscriptions.swap_remove(at), subscription(number));
        }
        subscriptions.push(subscription(3));
        for number in 0..100 {
            let at = subscriptions.position(&format!("filter/{number}"));
            let found = at.map(|at| subscriptions[at].clone());
            let is_there = number == 3 || number % 3 != 0;
            assert_eq!(found, is_there.then(|| subscription(number)));
        }
    }
}
