//! Stores and schedules an engine's stream readers. Sessions and connections hold no reader state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};

use super::group_member::Member;
use super::subscribe::PendingSubscribe;
use super::tail::Tail;
use super::{READER_WORK, WaitFor};
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::session::SessionSlot;
use crate::state::streams::StreamStore;
use crate::state::{LeaseEnd, ReaderState, Report};
use crate::types::{ClientId, ConnectionId, Millis, PacketId};

/// Maximum uncommitted bytes for durable queues, which leaves Raft capacity for publishers.
const FILLING_BYTES_MAX: usize = 512 * 1024;

/// Identifies a reader. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) struct Key {
    pub(super) slot: SessionSlot,
    number: u64,
}

const fn keys_of(slot: SessionSlot) -> RangeInclusive<Key> {
    Key { slot, number: 0 }..=Key { slot, number: u64::MAX }
}

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) state: ReaderState,
    pub(super) member: Option<Box<Member>>,
    /// False until the first read. Messages removed before then do not count as missed.
    pub(super) has_begun: bool,
    /// Whether a proposal for its durable queue is outstanding.
    pub(super) is_filling: bool,
    /// Whether its position has moved back since the last such proposal.
    pub(super) is_rewound: bool,
    /// It proposes nothing before this time.
    pub(super) retry_at: Millis,
    /// The offset that was last proposed for a durable session, and when.
    pub(super) saved: (u64, Millis),
    /// The deadline for its next run. Each run resets it.
    pub(super) due_at: Millis,
    timer_at: Millis,
    waits_for: WaitFor,
}

impl Reader {
    pub(super) const fn new(state: ReaderState, has_begun: bool) -> Self {
        Self {
            saved: (state.position.offset, Millis(0)),
            state,
            member: None,
            has_begun,
            is_filling: false,
            is_rewound: false,
            retry_at: Millis(0),
            due_at: Millis::NEVER,
            timer_at: Millis::NEVER,
            waits_for: WaitFor::Capacity,
        }
    }

    fn tail(&self) -> (Arc<str>, u64) {
        (Arc::clone(&self.state.selection.stream), self.state.selection.incarnation)
    }
}

#[derive(Debug, Default)]
pub(in crate::engine) struct Readers {
    all: BTreeMap<Key, Box<Reader>>,
    last_number: u64,
    /// Run queues: readers that are catching up, and readers whose message or page just arrived.
    ready: [VecDeque<Key>; 2],
    /// By the name and the incarnation of their stream.
    tails: BTreeMap<(Arc<str>, u64), Tail>,
    /// Readers waiting for any change, and readers not yet woken for the last one.
    watching: BTreeSet<Key>,
    pending_wakes: BTreeSet<Key>,
    /// The store's change count when the watchers, and the tails, were last woken.
    seen: [u64; 2],
    awaiting_log: VecDeque<Key>,
    filling_bytes: usize,
    timers: BTreeSet<(Millis, Key)>,
    /// SUBSCRIBEs that wait for the log.
    pub(super) opening: BTreeMap<ConnectionId, PendingSubscribe>,
    /// Reports to retry, and when. Bounded, because members get no new leases meanwhile.
    pub(super) report_retries: VecDeque<(Millis, Box<Report>)>,
    /// Queued messages that disk damage destroyed, by client and reader, until its next message.
    destroyed: BTreeMap<(ClientId, Arc<str>), u64>,
    waker: Option<Waker>,
}

impl Readers {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn len(&self) -> u64 {
        self.all.len() as u64
    }

    pub(super) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Adds a reader. It starts when its session next sends messages.
    pub(super) fn insert(&mut self, slot: SessionSlot, reader: Reader) {
        let key = Key { slot, number: self.next_number() };
        self.all.insert(key, Box::new(reader));
    }

    pub(super) fn remove(&mut self, key: Key) -> Option<Box<Reader>> {
        self.wake(key);
        let reader = self.all.remove(&key)?;
        self.timers.remove(&(reader.timer_at, key));
        self.watching.remove(&key);
        Some(reader)
    }

    pub(super) fn get_mut(&mut self, key: Key) -> Option<&mut Reader> {
        self.all.get_mut(&key).map(|reader| &mut **reader)
    }

    pub(super) fn keys(&self, slot: SessionSlot) -> Vec<Key> {
        self.all.range(keys_of(slot)).map(|(key, _)| *key).collect()
    }

    pub(in crate::engine) fn of_session(
        &self,
        slot: SessionSlot,
    ) -> impl Iterator<Item = &ReaderState> + Clone {
        self.all.range(keys_of(slot)).map(|(_, reader)| &reader.state)
    }

    /// The filters of a session's readers that wait for a permission.
    pub(in crate::engine) fn denied_filters(
        &self,
        slot: SessionSlot,
    ) -> impl Iterator<Item = &str> {
        let own = self.all.range(keys_of(slot)).map(|(_, reader)| reader);
        own.filter(|it| matches!(it.waits_for, WaitFor::Denied(_))).map(|it| it.state.tag.text())
    }

    pub(super) fn get(&self, slot: SessionSlot, text: &str) -> Option<(Key, &ReaderState)> {
        let mut own = self.all.range(keys_of(slot)).map(|(key, reader)| (*key, &reader.state));
        own.find(|(_, state)| state.tag.text() == text)
    }

    pub(super) fn find(&mut self, slot: SessionSlot, text: &str) -> Option<(Key, &mut Reader)> {
        let mut own = self.all.range_mut(keys_of(slot)).map(|(key, reader)| (*key, &mut **reader));
        own.find(|(_, reader)| reader.state.tag.text() == text)
    }

    /// Schedules a reader, and updates its position.
    pub(super) fn wake(&mut self, key: Key) {
        let Some(reader) = self.all.get_mut(&key) else { return };
        let waited_for = std::mem::replace(&mut reader.waits_for, WaitFor::Turn);
        if waited_for == WaitFor::Message
            && let Some(tail) = self.tails.get_mut(&reader.tail())
        {
            tail.remove_reader(key, &mut reader.state);
        }
        if waited_for != WaitFor::Turn {
            // A loaded page stays in memory only for a moment.
            let is_urgent =
                matches!(waited_for, WaitFor::Message | WaitFor::Change) || reader.member.is_some();
            self.ready[usize::from(is_urgent)].push_back(key);
            self.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Wakes the readers that wait for this client's capacity.
    #[inline]
    pub(in crate::engine) fn wake_on_capacity(&mut self, slot: SessionSlot) {
        if !self.all.is_empty() {
            self.wake_if(slot, |reader| reader.waits_for == WaitFor::Capacity);
        }
    }

    /// Completes a delivery. A group lease ends with the outcome `end`.
    #[inline]
    pub(in crate::engine) fn complete_delivery(
        &mut self,
        slot: SessionSlot,
        id: PacketId,
        end: LeaseEnd,
    ) {
        if !self.all.is_empty() {
            self.wake_if(slot, |it| {
                it.member.as_mut().is_some_and(|it| it.complete_delivery(id, end))
            });
        }
    }

    /// Handles an ACL change. A member is offered the messages that it declined again.
    pub(in crate::engine) fn on_permissions_changed(&mut self, slot: SessionSlot) {
        self.wake_if(slot, |reader| {
            reader.member.iter_mut().for_each(|member| member.wants_join = true);
            true
        });
    }

    #[inline(never)]
    fn wake_if(&mut self, slot: SessionSlot, mut is_match: impl FnMut(&mut Reader) -> bool) {
        let own = self.all.range_mut(keys_of(slot));
        let matching: Vec<Key> = own.filter_map(|(key, it)| is_match(it).then_some(*key)).collect();
        matching.into_iter().for_each(|key| self.wake(key));
    }

    pub(super) fn poll(&mut self, streams: &StreamStore, waker: &Waker) -> Poll<()> {
        let has_changed = |seen| streams.poll_changed(seen, waker).is_ready();
        if self.ready.iter().any(|line| !line.is_empty())
            || !self.awaiting_log.is_empty() && self.may_propose_batch()
            || !self.pending_wakes.is_empty()
            || self.tails.values().any(|tail| tail.is_due)
            || !self.watching.is_empty() && has_changed(self.seen[0])
            || !self.tails.is_empty() && has_changed(self.seen[1])
        {
            return Poll::Ready(());
        }
        self.waker = Some(waker.clone());
        Poll::Pending
    }

    /// Wakes readers affected by stream changes, within about `work_max`. Returns the work done.
    pub(super) fn wake_readers(
        &mut self,
        streams: &StreamStore,
        now: Millis,
        work_max: usize,
    ) -> usize {
        let changes = streams.change_count();
        if self.pending_wakes.is_empty() && std::mem::replace(&mut self.seen[0], changes) != changes
        {
            self.pending_wakes = std::mem::take(&mut self.watching);
        }
        let due = std::iter::from_fn(|| self.pending_wakes.pop_first());
        let mut woken: Vec<Key> = due.take(work_max / READER_WORK).collect();
        let mut work = woken.len();
        if std::mem::replace(&mut self.seen[1], changes) != changes {
            self.tails.retain(|_, tail| !tail.is_empty());
            self.tails.values_mut().for_each(|tail| tail.is_due = true);
        }
        let share = work_max / self.tails.len().max(1) + READER_WORK;
        for tail in self.tails.values_mut().filter(|tail| tail.is_due) {
            work += tail.scan_new_messages(streams, now, share, &mut |tail, key| {
                if let Some(reader) = self.all.get_mut(&key) {
                    tail.remove_reader(key, &mut reader.state);
                }
                woken.push(key);
            });
        }
        woken.into_iter().for_each(|key| self.wake(key));
        work
    }

    pub(super) fn next_ready(&mut self, prefers_urgent: bool) -> Option<Key> {
        if self.may_propose_batch()
            && let Some(key) = self.awaiting_log.pop_front()
        {
            // The longest waiter. A reader woken meanwhile is already in a run queue.
            let reader = self.all.get_mut(&key).filter(|reader| reader.waits_for == WaitFor::Log);
            reader.into_iter().for_each(|reader| reader.waits_for = WaitFor::Turn);
            return Some(key);
        }
        let line = usize::from(prefers_urgent);
        self.ready[line].pop_front().or_else(|| self.ready[line ^ 1].pop_front())
    }

    /// Takes a runnable reader out of the table until [`Self::end_turn`].
    pub(super) fn begin_turn(&mut self, key: Key) -> Option<Box<Reader>> {
        self.all.get_mut(&key).filter(|it| it.waits_for == WaitFor::Turn)?.due_at = Millis::NEVER;
        self.all.remove(&key)
    }

    pub(super) fn end_turn(&mut self, key: Key, mut reader: Box<Reader>, next: WaitFor) {
        reader.waits_for = next;
        match next {
            WaitFor::Turn => self.ready[0].push_back(key),
            WaitFor::Log => self.awaiting_log.push_back(key),
            WaitFor::Message => {
                let tail = self.tails.entry(reader.tail());
                tail.or_insert_with(|| Tail::new(&reader.state)).add_reader(key, &reader.state);
            }
            _ => {}
        }
        if next == WaitFor::Change || reader.member.is_some() && next != WaitFor::Log {
            self.watching.insert(key);
        }
        if reader.due_at < reader.timer_at {
            self.timers.remove(&(reader.timer_at, key));
            self.timers.insert((reader.due_at, key));
            reader.timer_at = reader.due_at;
        }
        self.all.insert(key, reader);
    }

    pub(super) const fn may_propose_batch(&self) -> bool {
        self.filling_bytes < FILLING_BYTES_MAX
    }

    pub(super) const fn begin_queue_batch(&mut self, bytes: usize) {
        self.filling_bytes += bytes;
    }

    pub(super) fn end_queue_batch(&mut self, bytes: usize) {
        self.filling_bytes -= bytes;
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    pub(in crate::engine) fn next_timeout(&self) -> Option<Millis> {
        let timer = self.timers.first().map(|(at, _)| *at);
        timer.into_iter().chain(self.report_retries.front().map(|(at, _)| *at)).min()
    }

    pub(super) fn wake_due(&mut self, now: Millis) {
        for _ in 0..TIMERS_PER_CALL_MAX {
            let Some(&(_, key)) = self.timers.first().filter(|(at, _)| *at <= now) else { return };
            self.timers.pop_first();
            self.get_mut(key).into_iter().for_each(|reader| reader.timer_at = Millis::NEVER);
            self.wake(key);
        }
    }

    pub(in crate::engine) fn record_destroyed(&mut self, client_id: &ClientId, tag: Arc<str>) {
        *self.destroyed.entry((client_id.clone(), tag)).or_default() += 1;
    }

    pub(in crate::engine) fn take_destroyed(
        &mut self,
        id: &ClientId,
        tag: &Arc<str>,
    ) -> Option<u64> {
        (!self.destroyed.is_empty())
            .then(|| self.destroyed.remove(&(id.clone(), Arc::clone(tag))))?
    }
}
