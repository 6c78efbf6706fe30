//! Raft proposals of stream readers, and the handling of their outcomes.

use std::borrow::Cow;

use super::{Key, RETRY_MILLIS, Reader, Turn};
use crate::connection::PauseReason;
use crate::engine::durable::{Completion, ProposalResult, needs_retry};
use crate::engine::split_borrows::Streams;
use crate::engine::{CommitLevel, Engine};
use crate::session::SessionSlot;
use crate::state::{
    ConsumerOperation, MemberId, MessageForm, Operation, Position, ReaderState, Report, SessionRef,
};
use crate::types::{ConnectionId, Millis};

/// The accounting overhead of a proposal that fills a queue.
const FILL_BYTES: usize = 128;

/// The action to take when a reader operation completes.
#[derive(Debug)]
pub(in crate::engine) enum ReaderCompletion {
    /// Continue a SUBSCRIBE, for the filter at this index.
    Subscribe(ConnectionId, usize),
    /// Notify a reader that proposed this many bytes for its queue.
    Fill(Key, usize),
    /// Complete a group member's Join or Supply.
    Member { key: Key, id: MemberId, is_join: bool },
    /// Retry the lease report until it is committed.
    Report(Box<Report>),
}

impl Reader {
    /// False during the backoff after a failure. The reader is woken when it ends.
    pub(super) fn may_propose(&mut self, now: Millis) -> bool {
        if now < self.retry_at {
            self.due_at = self.retry_at;
        }
        now >= self.retry_at
    }
}

impl Engine {
    pub(in crate::engine) fn on_consumer_result(
        &mut self,
        now: Millis,
        wait: ReaderCompletion,
        is: ProposalResult,
    ) {
        let is_done = is == ProposalResult::Done;
        let key = match wait {
            ReaderCompletion::Subscribe(id, index) => {
                if (is == ProposalResult::Full || self.close_unless_committed(now, id, is))
                    && self.streams().on_reader_open_result(now, id, index, is)
                {
                    self.resume_input(now, id, PauseReason::Stream);
                }
                return;
            }
            ReaderCompletion::Report(report) => {
                // A batch that a later one has overtaken is stale.
                let again = (needs_retry(is) || is == ProposalResult::Stale).then_some(report);
                return self
                    .readers
                    .report_retries
                    .extend(again.map(|it| (now.plus(RETRY_MILLIS), it)));
            }
            ReaderCompletion::Fill(key, bytes) => {
                self.readers.end_queue_batch(bytes);
                if self.streams().on_reader_batch_result(now, key, is_done).is_some() {
                    self.send_pending(now, key.slot);
                }
                key
            }
            ReaderCompletion::Member { key, id, is_join } => {
                let member = self.readers.get_mut(key).and_then(|reader| reader.member.as_mut());
                let Some(member) = member.filter(|member| member.id == id) else { return };
                member.is_proposing = false;
                member.has_joined |= is_done;
                member.wants_join |= is_join && !is_done;
                key
            }
        };
        if let Some(reader) = self.readers.get_mut(key).filter(|_| !is_done) {
            reader.retry_at = now.plus(RETRY_MILLIS);
        }
        self.readers.wake(key);
    }
}

impl Streams<'_> {
    pub(super) fn propose_consumer(
        &mut self,
        operation: ConsumerOperation<'_>,
        wait: ReaderCompletion,
    ) {
        let wait = Completion::Reading(Box::new(wait));
        self.durable.push_operation(&Operation::Reading(operation), wait, CommitLevel::AppliedHere);
    }

    pub(super) fn propose_lease_report(&mut self, report: Box<Report>) {
        let wait = ReaderCompletion::Report(report.clone());
        self.propose_consumer(ConsumerOperation::Report(Cow::Owned(*report)), wait);
    }

    /// Proposes the turn's batch for the durable queue.
    pub(super) fn propose_batch(&mut self, turn: &Turn<'_>, of: &mut Reader, to: Option<Position>) {
        let Some((client_id, attachment)) = self.sessions.durable_key(turn.key.slot) else {
            return;
        };
        let (session, text) =
            (SessionRef { client_id: &client_id, attachment }, of.state.tag.text());
        let refer = || turn.store.streams().to_references(&of.state.selection, &turn.batch);
        let fill = match (!turn.needs_bodies).then(refer).flatten() {
            Some(messages) => ConsumerOperation::FillByReference { session, text, messages, to },
            None => {
                let messages = turn.batch.iter().map(|(offset, it)| (*offset, MessageForm::of(it)));
                ConsumerOperation::Fill { session, text, messages: messages.collect(), to }
            }
        };
        let bytes = turn.batch_bytes + text.len() + FILL_BYTES;
        // Propose the client's acknowledgements first, to free queue space.
        self.proposals().flush_session(turn.key.slot);
        self.propose_consumer(fill, ReaderCompletion::Fill(turn.key, bytes));
        self.readers.begin_queue_batch(bytes);
        (of.is_filling, of.is_rewound) = (true, false);
    }

    /// Proposes a durable reader's position. If that is lost, the next save replaces it.
    pub(super) fn save_reader_position(&mut self, slot: SessionSlot, reader: &ReaderState) {
        let Some((client_id, attachment)) = self.sessions.durable_key(slot) else { return };
        let (session, text) = (SessionRef { client_id: &client_id, attachment }, reader.tag.text());
        let (messages, to) = (Vec::new(), Some(reader.position));
        let fill = Operation::Reading(ConsumerOperation::Fill { session, text, messages, to });
        self.durable.push_operation(&fill, Completion::Nothing, CommitLevel::Committed);
    }

    /// Removes a durable reader, with the `CommitLevel` of UNSUBSCRIBE so that both share a batch.
    pub(super) fn propose_reader_removal(&mut self, slot: SessionSlot, text: &str) {
        let Some((client_id, attachment)) = self.sessions.durable_key(slot) else { return };
        let session = SessionRef { client_id: &client_id, attachment };
        let close = Operation::Reading(ConsumerOperation::Close { session, text });
        self.durable.push_operation(&close, Completion::Nothing, CommitLevel::AppliedEverywhere);
    }

    /// `Some` if the durable queue may have new messages to send.
    fn on_reader_batch_result(&mut self, now: Millis, key: Key, is_done: bool) -> Option<()> {
        let (reader, session) = (self.readers.get_mut(key)?, self.sessions.get_mut(key.slot)?);
        reader.is_filling = false;
        reader.member.iter_mut().filter(|_| !is_done).for_each(|member| member.requeue_leases());
        let (store, state) = (self.durable.store()?, &mut reader.state);
        let stored = store.consumers().position_of(session.client_id.as_str(), state.tag.text())?;
        if stored.offset > state.position.offset && !reader.is_rewound {
            (state.position, reader.saved) = (stored, (stored.offset, now));
        }
        // The state's notification may be late, and the reader must not outrun its client.
        session.durable.as_mut()?.has_more = true;
        Some(())
    }

    /// Wakes readers whose timers have expired, and retries lost reports.
    pub(in crate::engine) fn run_reader_timers(&mut self, now: Millis) {
        self.readers.wake_due(now);
        while let Some((_, report)) = self.readers.report_retries.pop_front_if(|(at, _)| *at <= now)
        {
            self.propose_lease_report(report);
        }
    }
}
