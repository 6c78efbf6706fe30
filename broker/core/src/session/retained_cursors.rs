//! A session's unfinished retained lookups, in order. Pure.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Subscription;
use super::lazy_box::Unwritten;
use crate::codec::packet::SubscriptionOptions;
use crate::types::SubscriptionId;

/// Cancelled cursors are removed once there is a cancellation for this many cursors.
const CURSORS_PER_CANCELLATION: usize = 8;

/// A cursor over the retained messages still to be sent for a subscription.
#[derive(Debug)]
pub(crate) struct RetainedCursor {
    pub(crate) filter: Arc<str>,
    pub(crate) options: SubscriptionOptions,
    pub(crate) id: Option<SubscriptionId>,
    /// The last topic visited.
    pub(crate) after: Option<Box<str>>,
    /// Restricts the search to one topic.
    pub(crate) topic: Option<Box<str>>,
    /// The number of its SUBSCRIBE, from [`NewSubscriptions`](super::NewSubscriptions).
    pub(crate) subscribe: u32,
    /// The retained store's last change that the lookup sends. Later ones arrive live. `None` until a
    /// barrier has passed.
    pub(crate) last_change: Option<u64>,
}

impl RetainedCursor {
    /// A lookup of all matching messages.
    pub(crate) fn new(Subscription { filter, options, id }: Subscription) -> Self {
        let (subscribe, last_change) = (u32::MAX, None);
        Self { filter, options, id, after: None, topic: None, subscribe, last_change }
    }
}

/// A queue of cursors. Cancelling a filter does not search it, since a packet can name thousands.
#[derive(Debug, Default)]
pub(crate) struct RetainedCursors {
    /// Each with the value of `cancellations` when it was added. The first is not cancelled.
    queue: VecDeque<(usize, RetainedCursor)>,
    /// The number of each filter's latest cancellation.
    cancelled: BTreeMap<Arc<str>, usize>,
    cancellations: usize,
}

impl Unwritten for RetainedCursors {
    const UNWRITTEN: &'static Self =
        &Self { queue: VecDeque::new(), cancelled: BTreeMap::new(), cancellations: 0 };
}

impl RetainedCursors {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn push_back(&mut self, cursor: RetainedCursor) {
        self.queue.push_back((self.cancellations, cursor));
    }

    pub(crate) fn push_front(&mut self, cursor: RetainedCursor) {
        self.queue.push_front((self.cancellations, cursor));
    }

    pub(crate) fn pop_front(&mut self) -> Option<RetainedCursor> {
        let (_, cursor) = self.queue.pop_front()?;
        self.skip_cancelled();
        Some(cursor)
    }

    pub(crate) fn front(&self) -> Option<&RetainedCursor> {
        self.queue.front().map(|it| &it.1)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut RetainedCursor> {
        self.queue.iter_mut().map(|it| &mut it.1)
    }

    pub(crate) fn extend(&mut self, cursors: impl IntoIterator<Item = RetainedCursor>) {
        cursors.into_iter().for_each(|cursor| self.push_back(cursor));
    }

    /// Ends the lookups of a filter.
    pub(crate) fn cancel(&mut self, filter: &Arc<str>) {
        self.cancellations += 1;
        self.cancelled.insert(Arc::clone(filter), self.cancellations);
        self.skip_cancelled();
        if self.cancellations * CURSORS_PER_CANCELLATION >= self.queue.len() {
            self.retain(|_| true);
        }
    }

    /// Replaces the lookups of a cursor's filter.
    pub(crate) fn restart(&mut self, cursor: RetainedCursor) {
        if !self.is_empty() {
            self.cancel(&cursor.filter);
        }
        self.push_back(cursor);
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&RetainedCursor) -> bool) {
        let all = std::mem::take(self);
        self.extend(all.into_cursors().filter(is_kept));
    }

    pub(crate) fn into_cursors(mut self) -> impl Iterator<Item = RetainedCursor> {
        std::iter::from_fn(move || self.pop_front())
    }

    fn skip_cancelled(&mut self) {
        let is_cancelled = |(added, cursor): &mut (usize, RetainedCursor)| {
            self.cancelled.get(&cursor.filter).is_some_and(|number| number > added)
        };
        while self.queue.pop_front_if(is_cancelled).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cursors_come_in_order_unless_cancelled_and_restarts_do_not_pile_up(
            steps in proptest::collection::vec((0..8_u8, 0..60_u8), 0..600),
        ) {
            let (mut cursors, mut model) = (RetainedCursors::default(), VecDeque::<Arc<str>>::new());
            for (kind, name) in steps {
                let (filter, options) = (Arc::<str>::from(name.to_string()), Default::default());
                if kind == 0 {
                    prop_assert_eq!(cursors.pop_front().map(|it| it.filter), model.pop_front());
                    continue;
                }
                model.retain(|it| *it != filter);
                if kind == 1 {
                    cursors.cancel(&filter);
                } else {
                    model.push_back(Arc::clone(&filter));
                    cursors.restart(RetainedCursor::new(Subscription { filter, options, id: None }));
                }
                prop_assert!(cursors.is_empty() == model.is_empty() && cursors.queue.len() <= 70);
            }
            prop_assert!(cursors.into_cursors().map(|it| it.filter).eq(model));
        }
    }
}
