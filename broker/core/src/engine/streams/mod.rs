//! Stream subscriptions. A *reader* always reads from the stream, never from the router, even when
//! it has caught up. It therefore sees no gaps or duplicates.
//!
//! | module | purpose |
//! |---|---|
//! | `subscribe`, `start` | handle SUBSCRIBE, and resolve the start position |
//! | `session` | moves and removes readers with their sessions |
//! | `scheduler`, `tail` | track and wake waiting readers |
//! | `replay`, `group_member` | run an individual reader, or a consumer group member |
//! | `send`, `proposals` | deliver a message to the client, or to its durable queue |

mod group_member;
mod proposals;
mod replay;
mod scheduler;
mod send;
mod session;
mod start;
mod subscribe;
mod tail;

use std::sync::Arc;
use std::task::{Context, Poll};

use broker_policy::Action;

pub(super) use proposals::ReaderCompletion;
pub(super) use scheduler::Readers;
use scheduler::{Key, Reader};
pub(super) use start::inner_filter;
pub(super) use subscribe::StreamResults;

use super::Engine;
use super::split_borrows::Streams;
use crate::connection::ConnectionSlot;
use crate::router::Message;
use crate::session::SessionSlot;
use crate::state::streams::{Item, Read, StreamStore};
use crate::state::{ReaderState, ReplicatedState, Selection};
use crate::types::{Millis, QoS};

/// The budget of all readers per iteration, about 1 ms. Examining a small message costs 1.
const PASS_WORK: usize = 4_096;

/// The work budget of one reader's time slice.
const TURN_WORK: usize = 1_024;

/// The cost of waking or scheduling a reader.
const READER_WORK: usize = 4;

/// The backoff after a failed proposal, in milliseconds.
const RETRY_MILLIS: u64 = 200;

/// The condition that a reader waits for after running. Spurious wake-ups are harmless.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitFor {
    /// Its next time slice.
    Turn,
    /// Client capacity, or a decision from the client's identity provider.
    Capacity,
    /// A new message that matches.
    Message,
    /// Any change of the streams, such as a loaded page.
    Change,
    /// The outcome of its proposal, or its timer.
    Outcome,
    /// Capacity in the proposal budget that all readers share.
    Log,
    /// A policy change, because this action is no longer authorised.
    Denied(Action),
    /// Stop: the stream or group was deleted.
    Gone,
    /// Stop: the client is stalling its group.
    Stuck,
}

/// The context of one reader's time slice.
struct Turn<'a> {
    now: Millis,
    store: &'a ReplicatedState,
    key: Key,
    connection: ConnectionSlot,
    /// Whether messages are delivered through a durable queue.
    is_queued: bool,
    /// The messages for that queue with their offsets, and their total size.
    batch: Vec<(u64, Message)>,
    batch_bytes: usize,
    /// Whether one of them has a property that the stream does not determine.
    needs_bodies: bool,
    work: usize,
    /// A buffer for a message's identifier.
    id_text: String,
}

/// Reads a stream, unless it was recreated under the same name.
fn read_stream(streams: &StreamStore, of: &Selection, offset: u64, now: Millis) -> Read {
    let read = streams.read(&of.stream, offset, now);
    let incarnation = match &read {
        Read::Page(page) => Some(page.incarnation()),
        _ => streams.bounds(&of.stream).map(|bounds| bounds.incarnation),
    };
    if incarnation == Some(of.incarnation) { read } else { Read::Gone }
}

fn item_cost(item: &Item<'_>) -> usize {
    1 + item.bytes() / 512
}

impl Engine {
    /// Ready when [`Self::read_streams`] has something to do. The engine and the store both wake the
    /// last caller.
    pub fn poll_streams(&mut self, context: &Context<'_>) -> Poll<()> {
        match self.durable.store() {
            Some(store) => self.readers.poll(store.streams(), context.waker()),
            None => Poll::Pending,
        }
    }

    /// Runs stream readers for one work budget. Service the sockets before the next call.
    pub fn read_streams(&mut self, now: Millis) {
        let Some(store) = self.durable.store().map(Arc::clone) else { return };
        let mut work =
            self.readers.wake_readers(store.streams(), now, PASS_WORK / 2).min(PASS_WORK / 2);
        // Reserve this much for readers that are catching up.
        let urgent_from = work + TURN_WORK;
        while work < PASS_WORK
            && let Some(key) = self.readers.next_ready(work >= urgent_from)
        {
            work += READER_WORK + self.run_reader(now, &store, key).unwrap_or(0);
        }
    }

    /// Runs the session's readers now, as a provider's decision may expire this millisecond.
    pub(super) fn run_readers_now(&mut self, now: Millis, slot: SessionSlot) {
        for key in self.readers.keys(slot) {
            let Some(store) = self.durable.store().map(Arc::clone) else { return };
            self.run_reader(now, &store, key);
        }
    }

    /// Runs one reader, and returns the work done.
    fn run_reader(&mut self, now: Millis, store: &ReplicatedState, key: Key) -> Option<usize> {
        let (work, next) = self.streams().run_turn(now, store, key)?;
        if let Some((id, fault)) = self.streams().stop_reader(now, key, next) {
            self.fail(now, id, fault);
        }
        Some(work)
    }
}

impl Streams<'_> {
    /// Returns the work done, and what the reader waits for.
    fn run_turn(
        &mut self,
        now: Millis,
        store: &ReplicatedState,
        key: Key,
    ) -> Option<(usize, WaitFor)> {
        let session = self.sessions.get(key.slot)?;
        let mut reader = self.readers.begin_turn(key)?;
        let is_open = |slot: &_| self.connections.at(*slot).is_some_and(|it| it.is_open());
        let Some(connection) = session.connection.filter(is_open) else {
            self.readers.end_turn(key, reader, WaitFor::Capacity);
            return None;
        };
        let is_queued = session.durable.is_some() && reader.state.options.qos != QoS::AtMostOnce;
        let (batch, batch_bytes, needs_bodies, work, id_text) = Default::default();
        let mut turn = Turn {
            now,
            store,
            key,
            connection,
            is_queued,
            batch,
            batch_bytes,
            needs_bodies,
            work,
            id_text,
        };
        let next = match self.authorisation_wait(&turn, &reader.state) {
            Some(wait) => wait,
            None if reader.state.selection.group.is_none() => self.replay(&mut turn, &mut reader),
            None => self.serve_member(&mut turn, &mut reader),
        };
        self.readers.end_turn(key, reader, next);
        Some((turn.work, next))
    }

    /// What a reader must wait for before it is authorised to read, if anything.
    fn authorisation_wait(&mut self, turn: &Turn<'_>, reader: &ReaderState) -> Option<WaitFor> {
        let client = &self.sessions.get(turn.key.slot)?.authorizer;
        let Selection { stream, group, filter, .. } = &reader.selection;
        if client.stream_denial(stream, group.as_deref(), group.is_some()).is_some()
            || !client.allows_stream_filter(filter, group.as_deref(), reader.options.qos)
        {
            return Some(WaitFor::Denied(Action::Subscribe));
        } else if group.is_some() && !client.allows(Action::Replay, filter) {
            return Some(WaitFor::Denied(Action::Replay));
        }
        match self.deliveries().authorizer_allows_reader(turn.connection, reader) {
            None => Some(WaitFor::Capacity),
            Some(is_allowed) => (!is_allowed).then_some(WaitFor::Denied(Action::Subscribe)),
        }
    }
}
