//! Queues a window of a stream in a feed. Deterministic: the operation holds the messages.

use crate::state::OperationOutcome;
use crate::state::apply::Applying;
use crate::state::feeds::queue::COMMON_LANE;
use crate::state::feeds::{FeedFill, NUMBERS_PER_MILLI, envelope};

impl Applying<'_> {
    pub(super) fn fill_feed(&mut self, name: &str, fill: FeedFill<'_>) -> OperationOutcome {
        let mut state = self.store.feeds().state();
        let mut number = state.last_number.max(self.now.0.saturating_mul(NUMBERS_PER_MILLI));
        let Some(feed) = state.get_mut(name) else { return OperationOutcome::NoFeed };
        if feed.place != fill.from || !feed.head.spec.filters.is_empty() {
            return OperationOutcome::Stale;
        }
        if fill.messages.iter().any(|(_, message)| message.topic().is_none()) {
            return OperationOutcome::Malformed;
        }
        feed.place = Some(fill.to);
        feed.head.dropped = feed.head.dropped.saturating_add(fill.missed);
        for sealed in fill.messages.iter().filter_map(|(stamp, it)| envelope::seal(stamp, *it)) {
            number = number.saturating_add(1);
            feed.insert(number, COMMON_LANE, self.store.messages().keep(sealed.into()));
        }
        self.control.woken.extend(feed.head.members.first_mut().and_then(|it| it.waker.take()));
        state.last_number = number;
        OperationOutcome::Done
    }
}
