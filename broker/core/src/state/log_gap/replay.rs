//! Narrows the operations that follow a lost log entry. Deterministic.

use super::{Replay, UNBOUNDED};
use crate::state::feeds::FeedOperation;
use crate::state::streams::{StreamOperation, StreamReference};
use crate::state::{
    Applier, ConsumerOperation, LeaseEnd, Operation, OperationOutcome, ReplicatedState, StampedForm,
};
use crate::types::ClientId;

impl Applier<'_> {
    /// Lifts the restrictions that could reject a message which was accepted originally.
    pub(in crate::state) fn relax_for_replay(&mut self) {
        // Queues also contain the messages whose acknowledgements were skipped.
        (self.limits.messages_max, self.limits.bytes_max) = (u32::MAX.into(), u64::MAX);
        self.limits.bytes_total_max = self.limits.bytes_total_max.saturating_mul(2);
        self.limits.messages_total_max = u64::MAX;
        self.context.is_retained = None;
    }

    #[cold]
    pub(in crate::state) fn replay(&mut self, mut operation: Operation<'_>) -> OperationOutcome {
        let (store, full) = (self.store, self.applied.drops.queue_full);
        let last_delayed = self.bookkeeping.delayed.last_number();
        if let Operation::DeleteDelayed { due_at, number } = operation
            && self
                .bookkeeping
                .replay
                .as_ref()
                .and_then(|it| it.reliable)
                .is_some_and(|it| number > it.1)
            && let Some(number) = self.bookkeeping.delayed.only_number_at(due_at)
        {
            // The number may have shifted, but the due time identifies the message.
            return self.apply_operation(Operation::DeleteDelayed { due_at, number });
        }
        if let Some(replay) = &mut self.bookkeeping.replay
            && !replay.adjust_operation(store, &mut operation, last_delayed)
        {
            replay.skipped_deletions +=
                u64::from(matches!(operation, Operation::DeleteDelayed { .. }));
            return OperationOutcome::Stale;
        }
        let attaching = match &operation {
            Operation::Attach(attach) | Operation::AttachClaimed { attach, .. } => attach.client_id,
            _ => "",
        };
        let outcome = self.apply_operation(operation);
        let Some(replay) = &mut self.bookkeeping.replay else { return outcome };
        if matches!(outcome, OperationOutcome::Attached { session_present: false, .. }) {
            replay.sessions.remove(attaching);
        }
        let is_refused = outcome == OperationOutcome::Refused && replay.reliable.is_some();
        let dropped = self.applied.drops.queue_full - full + u64::from(is_refused);
        if dropped > 0 {
            replay.dropped += dropped;
            replay.set_unbounded(store, last_delayed);
        }
        outcome
    }
}

impl Replay {
    /// Returns false if the operation must be skipped.
    fn adjust_operation(
        &mut self,
        store: &ReplicatedState,
        operation: &mut Operation<'_>,
        last_delayed: u64,
    ) -> bool {
        use Operation as Op;
        let is_final = matches!(operation, Op::Acknowledge { .. });
        self.has_erasure |= matches!(
            operation,
            Op::Forget { .. } | Op::Withdraw { .. } | Op::Stream(StreamOperation::Rewrite { .. })
        );
        if self.reliable.is_some()
            && let Op::Subscribe { session, .. }
            | Op::Reading(ConsumerOperation::Open { session, .. }) = operation
        {
            // A lost CONNECT shifts attachment IDs.
            let current = store.sessions.attachment_of(session.client_id);
            session.attachment = current.map_or(0, |(_, attachment)| attachment);
        }
        match operation {
            Op::Acknowledge { session, seqs }
            | Op::Receive { session, seqs }
            | Op::Requeue { session, seqs }
            | Op::Withdraw { session, seqs } => {
                let shard = store.sessions.shard(session.client_id);
                let record = shard.get(session.client_id);
                let record = record.filter(|it| it.attachment == session.attachment);
                let Some(record) = record else { return false };
                let shift = self.shift(record);
                let queue = self.sessions.entry(record.client_id.clone()).or_default();
                seqs.retain_mut(|seq| {
                    shift == 0 || *seq < queue.from || is_final && queue.acknowledge(seq, shift)
                });
            }
            Op::Leave { session, .. } => {
                self.sessions.entry(ClientId::new(session.client_id)).or_default().by = UNBOUNDED;
            }
            // Its offsets now belong to other messages. Omitting them shifts the session's queue.
            Op::Reading(ConsumerOperation::FillByReference { session, text, messages, .. })
                if self.has_shifted(store, (session.client_id, text), messages) =>
            {
                self.sessions.entry(ClientId::new(session.client_id)).or_default().by = UNBOUNDED;
                return false;
            }
            // An earlier fill may be lost, or this one may have been rejected originally.
            Op::Reading(
                ConsumerOperation::Fill { to, .. } | ConsumerOperation::FillByReference { to, .. },
            ) => *to = None,
            Op::Reading(operation) if self.stream_shift > 0 => {
                if matches!(operation, ConsumerOperation::Report(report)
                    if report.ends.iter().any(|(_, end)| *end == LeaseEnd::Failed))
                {
                    // It may have emitted an event, which had an ID.
                    self.set_unbounded(store, last_delayed);
                }
                return self.adjust_consumer(operation);
            }
            _ => return self.reliable.is_none_or(|last| adjust_unbounded(store, operation, last)),
        }
        true
    }

    fn has_shifted(
        &self,
        store: &ReplicatedState,
        (client_id, text): (&str, &str),
        messages: &[StreamReference],
    ) -> bool {
        let readers = store.consumers().readers_of(client_id);
        readers.iter().find(|it| it.tag.text() == text).is_some_and(|reader| {
            let is_shifted = |offset| self.offset(&reader.selection.stream, offset) != offset;
            StreamReference::with_offsets(messages).into_iter().any(|it| is_shifted(it.0))
        })
    }

    /// Stream consumers do not advance, and so read the messages again.
    fn adjust_consumer(&self, operation: &mut ConsumerOperation<'_>) -> bool {
        use ConsumerOperation as Op;
        match operation {
            Op::Open { reader, .. } => {
                let offset = self.offset(&reader.selection.stream, reader.position.offset);
                reader.to_mut().position.offset = offset;
            }
            Op::Create { selection, start } | Op::CreateFor { selection, start, .. } => {
                start.offset = self.offset(&selection.stream, start.offset);
            }
            Op::Rewind { stream, offset, .. } => *offset = self.offset(stream, *offset),
            Op::Report(report) => report.to_mut().ends.clear(),
            Op::Supply(..) => return false,
            _ => {}
        }
        true
    }
}

/// For a replay in which any kind of operation may be lost.
fn adjust_unbounded(
    store: &ReplicatedState,
    operation: &mut Operation<'_>,
    (last_id, last_delayed): (u64, u64),
) -> bool {
    use Operation as Op;
    match operation {
        Op::Feed(FeedOperation::Remove { numbers, .. }) => {
            numbers.to_mut().retain(|number| *number <= last_id);
        }
        Op::DeleteDelayed { number, .. } | Op::Validated { number, .. } => {
            return *number <= last_delayed;
        }
        // After a lost PUBREL, a new message would also count as a duplicate.
        Op::Publish { publisher, .. }
        | Op::PublishShared { publisher, .. }
        | Op::PublishAnywhere { publisher, .. }
        | Op::PublishIfRetained(StampedForm { publisher, .. })
        | Op::PublishStamped(StampedForm { publisher, .. }) => {
            *publisher = publisher.and_then(|mut it| {
                it.session.attachment = store.sessions.attachment_of(it.session.client_id)?.1;
                it.packet_id = None;
                Some(it)
            });
        }
        Op::Delay(form) => form.publisher = None,
        _ => {}
    }
    true
}

impl super::QueueShift {
    /// Lowers `seq` by `shift`. Returns whether every number that the message there may have had
    /// is acknowledged.
    fn acknowledge(&mut self, seq: &mut u64, shift: u64) -> bool {
        let run = &mut self.acknowledged;
        *run = if run.end == *seq { run.start } else { *seq }..seq.saturating_add(1);
        *seq = seq.saturating_sub(shift);
        run.contains(seq)
    }
}
