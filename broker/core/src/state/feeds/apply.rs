//! Applies operations to feeds. Deterministic: it never reads a stored message.

use std::task::Waker;

use super::queue::{COMMON_LANE, Feed, Member};
use super::{FeedFill, FeedOperation, envelope};
use crate::feed::{FeedSpec, Stamp};
use crate::state::{Applier, BatchOrigin, MessageForm, OperationOutcome, SessionHolder};

impl Applier<'_> {
    pub(in crate::state) fn change_feeds(
        &mut self,
        operation: FeedOperation<'_>,
    ) -> OperationOutcome {
        match operation {
            FeedOperation::Declare { serial, feeds } => self.declare_feeds(serial, feeds),
            FeedOperation::Fill { feed, .. } | FeedOperation::Join { feed }
                if self.store.is_orphan(feed) =>
            {
                OperationOutcome::NoFeed
            }
            FeedOperation::Fill { feed, fill } => self.fill_feed(feed, *fill),
            FeedOperation::Join { feed } => self.join_feed(feed),
            FeedOperation::Leave { feed, attachment } => self.with_feed(feed, |feed, woken| {
                feed.remove_members(|member| member.attachment == attachment, woken);
            }),
            FeedOperation::Remove { feed, numbers } => self.with_feed(feed, |feed, _| {
                numbers.iter().for_each(|number| feed.remove(*number));
            }),
            FeedOperation::Offer { stamp, message } => {
                let Some(topic) = message.topic() else { return OperationOutcome::Malformed };
                self.offer_to_feeds(topic, message, stamp);
                OperationOutcome::Done
            }
            FeedOperation::Publish { feed: Some(feed), stamp, message } => {
                self.put_in_feed(feed, message, stamp.into_owned())
            }
            FeedOperation::Publish { feed: None, stamp, message } => {
                self.publish_for_member(message, stamp.into_owned())
            }
            FeedOperation::Retained { feed, message } => {
                if self.context.is_retained.is_some_and(|holds| !holds(&message.to_message())) {
                    return OperationOutcome::Done;
                }
                self.put_in_feed(feed, message, Stamp::of(self.now, "", None))
            }
            FeedOperation::RetainedDone { feed, filter } => {
                self.with_feed(feed, |feed, _| feed.head.new_filters.retain(|new| new != filter))
            }
        }
    }

    /// Offers a message to the matching streams and feeds. Returns false if none stores it.
    pub(in crate::state) fn offer_to_feeds(
        &mut self,
        topic: &str,
        message: MessageForm<'_>,
        mut stamp: Stamp,
    ) -> bool {
        let is_stored = self.append_to_streams(topic, message, &mut stamp);
        let mut positions = Vec::new();
        self.store.feeds().for_each_match(topic, |position| positions.push(*position));
        positions.sort_unstable();
        positions.dedup();
        if let Some(own) = &stamp.feed {
            let state = self.store.feeds().state();
            let own = state.position(own).filter(|own| state.feeds[*own].head.spec.skips_own);
            positions.retain(|position| Some(*position) != own);
        }
        (!positions.is_empty() && self.enqueue(&positions, message, stamp)) || is_stored
    }

    /// Removes the feed members of terminated processes.
    pub(in crate::state) fn remove_feed_members(
        &mut self,
        is_gone: impl Fn(&SessionHolder) -> bool,
    ) {
        let is_gone = |&Member { node, start, .. }: &Member| {
            is_gone(&SessionHolder { node, start, worker: 0 })
        };
        for feed in &mut self.store.feeds().state().feeds {
            feed.remove_members(is_gone, &mut self.bookkeeping.to_wake);
        }
    }

    pub(in crate::state) fn replace_feeds(
        &mut self,
        serial: u64,
        mut specs: Vec<FeedSpec>,
    ) -> OperationOutcome {
        let mut state = self.store.feeds().state();
        state.serial = serial;
        if state.site == 0 {
            state.site = self.origin.node.0;
        }
        specs.sort_by(|a, b| a.name.cmp(&b.name));
        specs.dedup_by(|a, b| a.name == b.name);
        self.bookkeeping.to_wake.extend(state.feeds.iter_mut().flat_map(Feed::take_wakers));
        let is_declared = |feed: &Feed| {
            specs.binary_search_by(|spec| spec.name.cmp(&feed.head.spec.name)).is_ok()
        };
        let removed = Vec::from_iter(state.feeds.extract_if(.., |feed| !is_declared(feed)));
        self.bookkeeping.garbage.push(Box::new(removed));
        for (position, spec) in specs.into_iter().enumerate() {
            if state.position(&spec.name).is_none() {
                state.feeds.insert(position, Feed::default());
            }
            state.feeds[position].redeclare(spec);
        }
        self.store.feeds().rebuild_index(&state);
        OperationOutcome::Done
    }

    /// Queues a window of a stream in a feed. The operation contains the messages.
    fn fill_feed(&mut self, name: &str, fill: FeedFill<'_>) -> OperationOutcome {
        let mut state = self.store.feeds().state();
        let mut number = state.last_number.max(self.first_id);
        let Some(feed) = state.get_mut(name) else { return OperationOutcome::NoFeed };
        if feed.stream_position != fill.from || !feed.head.spec.filters.is_empty() {
            return OperationOutcome::Stale;
        }
        if fill.messages.iter().any(|(_, message)| message.topic().is_none()) {
            return OperationOutcome::Malformed;
        }
        feed.stream_position = Some(fill.to);
        feed.head.dropped = feed.head.dropped.saturating_add(fill.missed);
        for sealed in
            fill.messages.iter().filter_map(|(stamp, it)| envelope::encode_envelope(stamp, *it))
        {
            number = number.saturating_add(1);
            feed.insert(number, COMMON_LANE, self.store.messages().keep(sealed.into()));
        }
        self.bookkeeping
            .to_wake
            .extend(feed.head.members.first_mut().and_then(|it| it.waker.take()));
        state.last_number = number;
        OperationOutcome::Done
    }

    fn join_feed(&mut self, name: &str) -> OperationOutcome {
        let mut state = self.store.feeds().state();
        let Some(feed) = state.get_mut(name) else { return OperationOutcome::NoFeed };
        self.bookkeeping.attachments += 1;
        let (BatchOrigin { node, start, .. }, attachment) =
            (self.origin, self.bookkeeping.attachments);
        feed.remove_members(|member| member.node == node, &mut self.bookkeeping.to_wake);
        feed.head.members.push(Member { attachment, node, start, waker: None });
        OperationOutcome::Attached { attachment, session_present: true }
    }

    pub(in crate::state) fn with_feed(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut Feed, &mut Vec<Waker>),
    ) -> OperationOutcome {
        let mut state = self.store.feeds().state();
        let Some(feed) = state.get_mut(name) else { return OperationOutcome::NoFeed };
        change(feed, &mut self.bookkeeping.to_wake);
        OperationOutcome::Done
    }

    fn put_in_feed(
        &mut self,
        name: &str,
        message: MessageForm<'_>,
        stamp: Stamp,
    ) -> OperationOutcome {
        let position = self.store.feeds().state().position(name);
        let is_refusing = |feed: &Feed| feed.refuses_when_full() && !feed.can_accept(1);
        match position.filter(|_| !self.store.is_orphan(name)) {
            None => OperationOutcome::NoFeed,
            Some(_) if message.topic().is_none() => OperationOutcome::Malformed,
            Some(at) if is_refusing(&self.store.feeds().state().feeds[at]) => {
                OperationOutcome::QueueFull
            }
            Some(position) if self.enqueue(&[position], message, stamp) => OperationOutcome::Done,
            Some(_) => OperationOutcome::Full,
        }
    }

    /// Numbers a message and stores it once for these feeds. Returns false if none accepts it.
    fn enqueue(&mut self, positions: &[usize], message: MessageForm<'_>, mut stamp: Stamp) -> bool {
        let mut state = self.store.feeds().state();
        let (number, node) = (state.next_number(self.first_id), self.origin.node);
        if stamp.id == 0 {
            (stamp.id, stamp.node) = (number, node);
        }
        let Some(sealed) = envelope::encode_envelope(&stamp, message) else { return false };
        let stored = self.store.messages().keep(sealed.into());
        if self.bookkeeping.replay.is_some() {
            // The queues also contain messages whose removal was lost or skipped.
            positions
                .iter()
                .for_each(|at| state.feeds[*at].insert(number, COMMON_LANE, stored.clone()));
            return true;
        }
        let mut is_kept = false;
        for &position in positions {
            is_kept |=
                state.feeds[position].push(number, node, &stored, &mut self.bookkeeping.to_wake);
        }
        is_kept
    }
}
