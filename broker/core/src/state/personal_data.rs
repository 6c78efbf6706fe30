//! Finds and erases one user's personal data in durable sessions. Pure.
//!
//! A queued message's topic may be on disk, and the read may fail on a single node. So the proposer
//! searches the queues, and the Raft log identifies the messages by number.

use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest, PersonStep};

use super::streams::STREAMS_SHARD;
use super::{
    Applier, Operation, OperationOutcome, ReplicatedState, SHARDS, SessionKey, SessionRef,
};
use crate::message_store::{Health, MessageLost};
use crate::personal_data::{Found, STEP_WORK, has_topic, is_user};
use crate::session::UserHash;
use crate::types::QoS;

/// Message bytes read per batch.
const STEP_BYTES: usize = 4 << 20;

/// The result of one batch of a queue search.
#[derive(Debug, Default)]
pub struct QueueSearch {
    /// The user's messages.
    pub found: Found,
    /// Encoded operations that remove them.
    pub removals: Vec<u8>,
    /// `None` after the last shard and the feeds.
    pub next: Option<PersonStep>,
}

impl ReplicatedState {
    /// The client IDs and stored usernames of the user's sessions.
    #[must_use]
    pub fn sessions_of(&self, person: &PersonRequest) -> Vec<(SessionKey, Arc<str>)> {
        let Some(user) = UserHash::of(Some(&person.username)) else { return Vec::new() };
        let mut found: [Vec<_>; SHARDS] = Default::default();
        self.sessions.interleave_shards(0..SHARDS, 0, |number, shard, first| {
            let mut slots = shard.by_user.slots_from(user, first);
            let records = slots.by_ref().take(STEP_WORK).filter_map(|slot| shard.table.at(slot));
            let own = records.filter(|record| is_user(person, record.username.as_deref()));
            found[number]
                .extend(own.filter_map(|one| Some((one.client_id.clone(), one.username.clone()?))));
            slots.next()
        });
        found.iter_mut().for_each(|own| own.sort_unstable());
        found.into_iter().flatten().collect()
    }

    /// The user's wills and delayed messages.
    #[must_use]
    pub fn deferred_messages_of(&self, person: &PersonRequest) -> Found {
        let wills = self.sessions_of(person).into_iter().filter_map(|(key, _)| {
            let will = self.sessions.shard(key.as_str()).get(key.as_str())?.will.clone()?;
            Some((MessagePlace::Will, will.message))
        });
        let mut found: Found = wills.collect();
        found.extend(
            self.wills().of_user(person).into_iter().map(|(.., it)| (MessagePlace::Will, it)),
        );
        let delayed = self.bookkeeping().delayed.clone();
        for (_, _, held) in delayed.iter().filter(|(.., held)| held.is_of_person(person)) {
            found.push((MessagePlace::Delayed, Arc::clone(&held.message)));
        }
        found
    }

    /// Searches a shard, starting at this session and message. Reads files without a lock.
    ///
    /// # Errors
    /// A message can't be read.
    pub fn search_queues(
        &self,
        person: &PersonRequest,
        number: usize,
        client_id: &str,
        seq: u64,
    ) -> Result<QueueSearch, MessageLost> {
        if number >= STREAMS_SHARD {
            return self.streams().search(person, client_id, seq);
        }
        if number == SHARDS {
            return self.feeds().search(person, client_id, seq);
        }
        let (mut search, streams, mut chunk) = (QueueSearch::default(), self.streams(), None);
        let (mut key, mut seq, mut work, mut bytes) = (client_id.to_owned(), seq, 0, 0);
        while work < STEP_WORK && bytes < STEP_BYTES {
            let (shard, mut waiting) = (self.sessions.shard_at(number), Vec::new());
            let (mut is_own, mut attachment) = (false, 0);
            if let Some(record) = shard.get(&key) {
                (is_own, attachment) =
                    (is_user(person, record.username.as_deref()), record.attachment);
                if is_own || !person.topics.is_empty() || !streams.is_empty() {
                    record.read(seq..u64::MAX, STEP_WORK - work, &mut waiting);
                }
            }
            work += 1 + waiting.len();
            if waiting.is_empty() {
                let Some(next) = shard.iter_after(Some(&key)).next() else {
                    search.next = Some(PersonStep::Queues(number + 1, String::new(), 0));
                    return Ok(search);
                };
                (key, seq) = (next.client_id.as_str().to_owned(), 0);
            }
            drop(shard);
            let place = if is_own { MessagePlace::Queued } else { MessagePlace::QueuedForOthers };
            let mut seqs = Vec::new();
            for outbound in waiting {
                if bytes >= STEP_BYTES {
                    break;
                }
                seq = outbound.seq + 1;
                let stored = outbound.message.filter(|it| it.health() != Health::Lost);
                let Some(stored) = stored else { continue };
                let (message, reader) = (stored.load()?, outbound.share.as_deref());
                bytes += message.bytes();
                if is_own || has_topic(person, message.topic()) {
                    seqs.push(outbound.seq);
                    search.found.push((place, message));
                } else if streams.is_copy_of_erased(reader, &message, &mut chunk, &mut bytes)? {
                    // It may be another user's, so no export shows it.
                    seqs.push(outbound.seq);
                }
            }
            if !seqs.is_empty() {
                bytes += key.len();
                let session = SessionRef { client_id: &key, attachment };
                let _ = Operation::Withdraw { session, seqs }.encode(&mut search.removals);
            }
        }
        search.next = Some(PersonStep::Queues(number, key, seq));
        Ok(search)
    }
}

impl Applier<'_> {
    pub(super) fn erase_user(&mut self, username: &str, topics: &[&str]) -> OperationOutcome {
        let topics = topics.iter().map(|&filter| filter.to_owned()).collect();
        let person = PersonRequest { username: username.into(), topics, ..Default::default() };
        if self.try_defer_erasure(username) {
            return OperationOutcome::Stale;
        }
        super::lock(&self.store.orphans).users.forget(username);
        for (key, _) in self.store.sessions_of(&person) {
            self.store
                .sessions
                .shard(key.as_str())
                .change(key.as_str(), |record| record.will = None);
            self.erase_session(key.as_str());
        }
        self.erase_delayed(&person);
        self.cancel_broadcasts(|topic| has_topic(&person, topic));
        // A removed session's queue may hold the user's messages. Its ID sorts first in the shard.
        let has_remnant =
            |at| self.store.sessions.shard_at(at).iter().next().is_some_and(|it| it.is_remnant());
        if (0..SHARDS).any(has_remnant) { OperationOutcome::Stale } else { OperationOutcome::Done }
    }

    pub(super) fn erase_queued(
        &mut self,
        session: SessionRef<'_>,
        seqs: &[u64],
    ) -> OperationOutcome {
        let mut shard = self.store.sessions.shard(session.client_id);
        // A new session with the same identifier has other messages under these numbers.
        let record =
            shard.get_mut(session.client_id).filter(|r| r.attachment == session.attachment);
        let Some(record) = record else { return OperationOutcome::Stale };
        self.change_queue(record, |record, ledger| {
            for &seq in seqs {
                let found = record.entries_from(seq).next().filter(|(found, _)| *found == seq);
                let Some((_, entry)) = found else { continue };
                // A client that has a QoS 2 message keeps its Packet Identifier until PUBREL.
                let may_be_sent =
                    record.holder.is_some() && seq < record.window_end() || seq <= record.sent_to;
                if may_be_sent && entry.qos() == QoS::ExactlyOnce {
                    record.on_pubrec(seq, ledger);
                } else {
                    record.complete_message(seq, ledger);
                }
            }
        });
        OperationOutcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::*;
    use crate::state::{AttachForm, DelayForm, DelayLimits, MessageForm, SessionBatch};

    fn ann() -> PersonRequest {
        PersonRequest {
            username: "ann".into(),
            topics: ["ann/#".into()].into(),
            ..Default::default()
        }
    }

    /// The number of messages found, and the batch that removes them.
    fn search(machine: &mut Machine) -> (usize, SessionBatch) {
        let (mut count, mut operations) = (0, Vec::new());
        let mut next = Some(PersonStep::Queues(0, String::new(), 0));
        while let Some(PersonStep::Queues(shard, key, seq)) = next {
            let step = machine.store.search_queues(&ann(), shard, &key, seq).unwrap();
            assert!(step.found.len() <= STEP_WORK);
            (count, next) = (count + step.found.len(), step.next);
            operations.extend(step.removals);
        }
        (count, SessionBatch { operations: operations.into(), ..machine.batch(&[]) })
    }

    #[test]
    fn a_long_queue_in_a_file_loses_only_the_users_messages_and_a_sent_one_is_released() {
        let mut machine = Machine::new();
        let reader = session("reader", machine.attach("reader"));
        machine.subscribe(reader, "#", QoS::ExactlyOnce);
        for number in 0..2_500 {
            let topic = if number == 1_500 { "anna/a" } else { "ann/a" };
            machine.publish(topic, topic, QoS::ExactlyOnce);
        }
        machine.run_one(detach(reader, 1));
        machine.restore();
        let (count, withdrawals) = search(&mut machine);
        machine.apply(&withdrawals);
        assert_eq!((count, machine.store.totals().messages), (2_499, 2));
        machine.restore();
        assert_eq!(machine.payloads("reader"), ["-", "anna/a"]);
    }

    #[test]
    fn a_session_that_began_after_the_search_keeps_its_messages() {
        let mut machine = Machine::new();
        let [late, _] = ["ann/a", "bob/a"].map(|topic| {
            let reader = session("reader", machine.attach_with("reader", true, None).0);
            machine.subscribe(reader, "#", QoS::AtLeastOnce);
            machine.publish(topic, topic, QoS::AtLeastOnce);
            search(&mut machine).1.operations
        });
        let batch = SessionBatch { operations: late, ..machine.batch(&[]) };
        assert_eq!(machine.apply(&batch).outcomes, [OperationOutcome::Stale]);
        assert_eq!(machine.payloads("reader"), ["bob/a"]);
    }

    #[test]
    fn erasure_removes_only_the_users_sessions_and_delayed_messages() {
        let mut machine = Machine::new();
        for (name, topic) in [("ann", "news"), ("bob", "ann/a"), ("bob", "news")] {
            let (username, message) = (Some(name), message(topic, "x", QoS::AtLeastOnce));
            machine.run_one(Operation::Attach(AttachForm { username, ..attach_form(name) }));
            machine.run_one(Operation::Delay(DelayForm {
                publisher: None,
                client_id: name,
                username,
                seconds: 60,
                limits: DelayLimits { messages_max: 9, bytes_max: 999 },
                message: MessageForm::of(&message),
            }));
        }
        assert_eq!(machine.store.deferred_messages_of(&ann()).len(), 2);
        machine.run_one(Operation::Forget { username: "ann", topics: vec!["ann/#"] });
        assert_eq!(["ann", "bob"].map(|id| machine.store.sessions().contains(id)), [false, true]);
        assert!(machine.store.deferred_messages_of(&ann()).is_empty());
        assert_eq!(machine.store.totals().delayed_messages, 1);
    }
}
