//! Subscriptions to streams. A *reader* always reads the stream, also at its end, and never the router.
//! So it has no gap and no repeat.
//!
//! | module | job |
//! |---|---|
//! | `subscribe`, `start` | answer SUBSCRIBE, and find where a reader begins |
//! | `session` | moves and ends readers with their sessions |
//! | `table`, `tail` | know who waits for what |
//! | `replay`, `member` | are the turn of a single reader, and that of a member of a group |
//! | `send`, `log` | give a message to the client, or to its durable queue |

mod log;
mod member;
mod replay;
mod send;
mod session;
mod start;
mod subscribe;
mod table;
mod tail;

use std::sync::Arc;
use std::task::{Context, Poll};

use broker_policy::Action;

pub(super) use log::ReadingWait;
pub(super) use start::inner_filter;
pub(super) use subscribe::Served;
pub(super) use table::Readers;
use table::{Key, Reader};

use super::Engine;
use crate::connection::ConnectionSlot;
use crate::router::Message;
use crate::session::SessionSlot;
use crate::state::streams::{Item, Read, StreamStore};
use crate::state::{ReplicatedState, Selection};
use crate::types::{Millis, QoS};

/// The work of all readers in one pass: about a millisecond. A look at a small message counts 1.
const PASS_WORK: usize = 4_096;

/// The work of one reader before the next has its turn.
const TURN_WORK: usize = 1_024;

/// What it costs to wake a reader, or to begin its turn.
const READER_WORK: usize = 4;

/// The pause after the log has not taken something, in milliseconds.
const RETRY_MILLIS: u64 = 200;

/// What a reader waits for after its turn. Waking it for another reason does no harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    /// Its next turn.
    Turn,
    /// Room at its client, or the answer of the client's source of identity.
    Room,
    /// A new message that matches.
    Message,
    /// Any change of the streams, such as a loaded page.
    Change,
    /// The outcome of its proposal, or its timer.
    Outcome,
    /// Room among the proposals of all readers.
    Log,
    /// Nothing: it has lost this right.
    Denied(Action),
    /// Nothing: its stream or group is deleted.
    Gone,
    /// Nothing: its client holds up a group.
    Stuck,
}

/// One reader's turn.
struct Turn<'a> {
    now: Millis,
    store: &'a ReplicatedState,
    key: Key,
    connection: ConnectionSlot,
    /// Whether its messages go by way of a durable queue.
    is_queued: bool,
    /// Those messages with their offsets, and their bytes.
    batch: Vec<(u64, Message)>,
    batch_bytes: usize,
    work: usize,
    /// A buffer for a message's identifier.
    id_text: String,
}

/// Reads a stream, unless another one has taken its name.
fn read(streams: &StreamStore, of: &Selection, offset: u64, now: Millis) -> Read {
    let read = streams.read(&of.stream, offset, now);
    let incarnation = match &read {
        Read::Page(page) => Some(page.incarnation()),
        _ => streams.bounds(&of.stream).map(|bounds| bounds.incarnation),
    };
    if incarnation == Some(of.incarnation) { read } else { Read::Gone }
}

fn work_of(item: &Item<'_>) -> usize {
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

    /// Gives the readers of streams one short share of work. Serve the sockets before the next call.
    pub fn read_streams(&mut self, now: Millis) {
        let Some(store) = self.durable.store().map(Arc::clone) else { return };
        let mut work = self.readers.stir(store.streams(), now, PASS_WORK / 2).min(PASS_WORK / 2);
        // Those that catch up are sure of this much.
        let urgent_from = work + TURN_WORK;
        while work < PASS_WORK
            && let Some(key) = self.readers.next_ready(work >= urgent_from)
        {
            work += READER_WORK + self.give_turn(now, &store, key).unwrap_or(0);
        }
    }

    /// A source's answer may end with this millisecond, so the session's readers can't wait in line.
    pub(super) fn read_at_once(&mut self, now: Millis, slot: SessionSlot) {
        for key in self.readers.keys(slot) {
            let Some(store) = self.durable.store().map(Arc::clone) else { return };
            self.give_turn(now, &store, key);
        }
    }

    /// Returns the work done.
    fn give_turn(&mut self, now: Millis, store: &ReplicatedState, key: Key) -> Option<usize> {
        let session = self.sessions.get(key.slot)?;
        let mut reader = self.readers.begin_turn(key)?;
        let is_open = |slot: &_| self.connections.at(*slot).is_some_and(|it| it.is_open());
        let Some(connection) = session.connection.filter(is_open) else {
            self.readers.end_turn(key, reader, Next::Room);
            return None;
        };
        let is_queued = session.durable.is_some() && reader.state.options.qos != QoS::AtMostOnce;
        let (batch, batch_bytes, work, id_text) = Default::default();
        let mut turn =
            Turn { now, store, key, connection, is_queued, batch, batch_bytes, work, id_text };
        let Selection { stream, group, filter, .. } = &reader.state.selection;
        let denial = session.authorizer.stream_denial(stream, group.as_deref(), group.is_some());
        let next = match group {
            _ if denial.is_some() => Next::Denied(Action::Subscribe),
            _ if !session.authorizer.allows_subscription(filter, reader.state.options.qos) => {
                Next::Denied(Action::Subscribe)
            }
            None => self.replay(&mut turn, &mut reader),
            Some(_) if session.authorizer.allows(Action::Replay, filter) => {
                self.serve_member(&mut turn, &mut reader)
            }
            Some(_) => Next::Denied(Action::Replay),
        };
        self.readers.end_turn(key, reader, next);
        self.stop_reader(now, key, next);
        Some(turn.work)
    }
}
