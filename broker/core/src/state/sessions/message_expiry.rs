//! Removes expired messages from the queues of offline sessions. Pure.

use super::record::SPAN_MAX;
use crate::state::{Applier, Operation, OperationOutcome, ReplicatedState, SHARDS};
use crate::types::Millis;

/// Queue entries visited per lock or log entry. A longer queue has one to itself.
const STEP_ENTRIES: usize = 8_192;

/// The cost of a session, in queue entries.
const SESSION_ENTRIES: usize = 16;

impl ReplicatedState {
    /// Scans all sessions, and returns batches of [`Operation::DropExpired`].
    #[must_use]
    pub fn find_expired(&self, now: Millis) -> Vec<Vec<u8>> {
        let (mut batches, mut batch, mut batch_cost) = (Vec::new(), Vec::new(), 0);
        self.sessions.interleave_shards(0..SHARDS, None, |_, shard, after: Option<String>| {
            let mut visited = 0;
            for record in shard.iter_after(after.as_deref()) {
                let client_id = record.client_id.as_str();
                let cost = SESSION_ENTRIES + record.queue.len().min(SPAN_MAX);
                let is_offline = record.holder.is_none() && !record.is_remnant();
                if is_offline && record.expired_seqs(now).next().is_some() {
                    let _ = Operation::DropExpired { client_id }.encode(&mut batch);
                    batch_cost += cost + client_id.len();
                }
                if batch_cost >= STEP_ENTRIES {
                    batches.push(std::mem::take(&mut batch));
                    batch_cost = 0;
                }
                visited += cost;
                if visited >= STEP_ENTRIES {
                    return Some(Some(client_id.to_owned()));
                }
            }
            None
        });
        batches.extend((!batch.is_empty()).then_some(batch));
        batches
    }
}

impl Applier<'_> {
    pub(in crate::state) fn drop_expired(&mut self, client_id: &str) -> OperationOutcome {
        let mut shard = self.store.sessions.shard(client_id);
        if let Some(record) = shard.get_mut(client_id) {
            // The hint is not replicated, so the result must not depend on it.
            record.fresh_until = 0;
            record.drop_expired(
                self.now,
                &self.limits,
                &mut self.bookkeeping.queues,
                &mut self.applied,
            );
        }
        OperationOutcome::Done
    }
}

#[cfg(test)]
mod tests {
    use crate::state::SessionBatch;
    use crate::state::testing::*;
    use crate::types::QoS::AtLeastOnce;

    #[test]
    fn expired_messages_leave_offline_queues_unless_they_may_have_been_sent() {
        let mut machine = Machine::new();
        let sessions = ["offline", "online"].map(|id| session(id, machine.attach(id)));
        sessions.iter().for_each(|it| machine.subscribe(*it, "t", AtLeastOnce));
        for (payload, seconds) in [("sent", 1), ("fresh", 9), ("expired", 1)] {
            let expires_at = machine.now.plus_seconds(seconds);
            machine.publish_from(None, &message("t", payload, AtLeastOnce).expiring_at(expires_at));
        }
        machine.run_one(detach(sessions[0], 1));
        assert!(machine.store.find_expired(machine.now).is_empty());
        machine.now = machine.now.plus_seconds(2);
        let operations = machine.store.find_expired(machine.now).concat().into();
        let batch = SessionBatch { operations, ..machine.batch(&[]) };
        assert_eq!(machine.apply(&batch).drops.expired, 1);
        assert_eq!(machine.payloads("offline"), ["sent", "fresh"]);
        assert_eq!(machine.store.totals().messages, 5);
    }
}
