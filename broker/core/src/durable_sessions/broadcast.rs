//! A message to very many sessions is queued once, and given to them in slices. Pure.
//!
//! The entry that publishes it only adds it to a list. Later entries of the leader walk all sessions
//! in the order of shards and Client Identifiers; one walk is a *round*. A session that is about to
//! get another message, or to change its Subscriptions, first gets what it is owed. So each queue
//! ends up as if the message had come at once. Every step follows from the log alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::Applying;
use super::record::{Entry, SessionRecord};
use super::sessions::{Incoming, KeepCount, entry};
use super::store::is_indexed;
use super::{SHARDS, SessionKey, shard_of};
use crate::cluster_state::Feature;
use crate::router::Message;
use crate::stored::StoredMessage;
use crate::topic::matches;
use crate::types::ClientId;

/// The most sessions that get a message in one step. All brokers must agree on it.
pub(super) const SESSIONS_AT_ONCE: u64 = 10_000;

/// The most broadcasts that wait. A further one is refused, as by a full queue.
pub(super) const BROADCASTS_MAX: usize = 1_024;

/// The messages that some sessions are still owed. A snapshot holds this form.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Broadcasts {
    /// The oldest first.
    waiting: Vec<Broadcast>,
    /// The number of the newest.
    last: u64,
    round: Option<Round>,
    /// Sessions that were served out of turn, with the number of the last broadcast that they had.
    served: BTreeMap<SessionKey, u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Broadcast {
    number: u64,
    message: Arc<Message>,
    /// The durable session that published it.
    publisher: Option<ClientId>,
    /// At most so many sessions are still owed it.
    owed: u64,
}

/// A walk over all sessions.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Round {
    /// It gives the broadcasts up to this number.
    last: u64,
    shard: usize,
    /// The last session of that shard that it has passed.
    passed: Option<SessionKey>,
}

impl Broadcasts {
    pub(super) const fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The bytes that they will add to all queues.
    pub(super) fn owed_bytes(&self) -> u64 {
        self.waiting.iter().map(|one| one.owed * one.message.bytes() as u64).sum()
    }

    /// Gives no further session the messages of these topics.
    pub(super) fn forget(&mut self, is_meant: impl Fn(&str) -> bool) {
        self.remove(|one| is_meant(one.message.topic()));
    }

    fn remove(&mut self, is_meant: impl Fn(&Broadcast) -> bool) {
        self.waiting.retain(|one| !is_meant(one));
        match self.waiting.first() {
            Some(first) => self.served.retain(|_, had| *had >= first.number),
            None => *self = Self::default(),
        }
    }

    /// The number of the last broadcast that a session has had.
    fn had(&self, client_id: &str) -> u64 {
        let has_passed = |round: &&Round| {
            let passed = round.passed.as_ref().map(SessionKey::as_str);
            (shard_of(client_id), Some(client_id)) <= (round.shard, passed)
        };
        let by_round = self.round.as_ref().filter(has_passed).map_or(0, |round| round.last);
        by_round.max(self.served.get(client_id).copied().unwrap_or(0))
    }
}

impl Applying<'_> {
    /// Takes over a message whose receivers are too many for one step. `None` leaves it to the
    /// caller, and its receivers are then owed nothing older.
    pub(super) fn broadcast(&mut self, incoming: &Incoming<'_>, shards: u16) -> Option<KeepCount> {
        let (at_once, waiting) = (self.store.at_once, self.control.broadcasts.waiting.len());
        let is_small = waiting == 0 && self.control.totals.sessions <= at_once;
        if is_small || !self.store.has_feature(Feature::Broadcasts) {
            return None;
        }
        let shards = (0..SHARDS).filter(|number| shards & 1 << number != 0);
        let count = |number| self.store.shard_at(number).count_matches(incoming.topic);
        let owed: u64 = shards.clone().map(count).sum();
        // Each receiver may first have to get all that wait.
        let is_large = owed.saturating_mul(1 + waiting as u64) > at_once;
        let Some(message) = incoming.message.in_memory().filter(|_| is_large) else {
            for number in shards.filter(|_| waiting > 0) {
                let receivers = self.store.shard_at(number).matching(incoming.topic);
                receivers.iter().for_each(|key| self.catch_up(key.as_str()));
            }
            return None;
        };
        if waiting >= BROADCASTS_MAX {
            return Some(KeepCount { full: owed, ..KeepCount::default() });
        }
        let all = &mut self.control.broadcasts;
        all.last += 1;
        let publisher = incoming.publisher.map(ClientId::new);
        all.waiting.push(Broadcast { number: all.last, message, publisher, owed });
        Some(KeepCount { sessions: owed, ..KeepCount::default() })
    }

    /// Gives a session all that it is owed.
    pub(super) fn catch_up(&mut self, client_id: &str) {
        let all = &self.control.broadcasts;
        if all.is_empty() || all.had(client_id) == all.last {
            return;
        }
        let (key, last) = ([ClientId::new(client_id)], all.last);
        self.serve(&key, last);
        let [key] = key;
        self.control.broadcasts.served.insert(key, last);
    }

    /// Takes the round one slice further.
    pub(super) fn spread(&mut self) {
        let all = &self.control.broadcasts;
        if all.is_empty() {
            return;
        }
        let new = Round { last: all.last, shard: 0, passed: None };
        let mut round = all.round.clone().unwrap_or(new);
        let messages = all.waiting.partition_point(|one| one.number <= round.last);
        let mut left = (self.store.at_once as usize).div_ceil(messages.max(1));
        while left > 0 && round.shard < SHARDS {
            let keys: Vec<SessionKey> = {
                let shard = self.store.shard_at(round.shard);
                let records = shard.iter_after(round.passed.as_ref().map(SessionKey::as_str));
                records.take(left).map(|record| record.client_id.clone()).collect()
            };
            self.serve(&keys, round.last);
            left -= keys.len();
            match left {
                0 => round.passed = keys.last().cloned(),
                _ => (round.shard, round.passed) = (round.shard + 1, None),
            }
        }
        let (all, last) = (&mut self.control.broadcasts, round.last);
        all.round = (round.shard < SHARDS).then_some(round);
        if all.round.is_none() {
            all.remove(|one| one.number <= last);
        }
    }

    /// Gives these sessions what they are owed of the broadcasts up to `last`.
    fn serve(&mut self, keys: &[SessionKey], last: u64) {
        let mut all = std::mem::take(&mut self.control.broadcasts);
        let had: Vec<u64> = keys.iter().map(|key| all.had(key.as_str())).collect();
        let (limits, log_index, now) = (self.limits, self.context.log_index, self.now);
        for one in all.waiting.iter_mut().take_while(|one| one.number <= last) {
            let message = StoredMessage::new(Arc::clone(&one.message));
            let incoming = Incoming {
                topic: one.message.topic(),
                publisher: one.publisher.as_ref().map(ClientId::as_str),
                ..Incoming::addressed(&message, &limits, log_index, now)
            };
            let mut kept = KeepCount::default();
            for (key, _) in keys.iter().zip(&had).filter(|(_, had)| **had < one.number) {
                let mut shard = self.store.shard(key.as_str());
                if let Some(entry) = shard.get(key.as_str()).and_then(|it| owed(it, &incoming)) {
                    kept.add(shard.give(key.as_str(), entry, &incoming, &mut self.applied));
                }
            }
            one.owed = one.owed.saturating_sub(kept.sessions + kept.full);
            self.count_kept(kept, message.bytes() as u64);
            self.count_full(kept.full);
            if kept.sessions > 0 {
                self.store.messages().kept(&message);
            }
        }
        self.control.broadcasts = all;
    }
}

/// What a session's Subscriptions make of a broadcast.
fn owed(record: &SessionRecord, incoming: &Incoming<'_>) -> Option<Entry> {
    let all = record.subscriptions.iter();
    let matching = all.filter(|one| is_indexed(one) && matches(&one.filter, incoming.topic));
    entry(&record.client_id, incoming, matching.map(|one| (one.options, one.id)))
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::super::{Operation, OperationOutcome};
    use super::*;
    use crate::cluster_state::FEATURE_LEVEL_MAX;
    use crate::types::QoS;

    const QOS: QoS = QoS::AtLeastOnce;

    /// Thirty devices with one common filter and one of their own. A step may serve four.
    fn fleet(level: u16) -> Machine {
        let mut machine = Machine::new();
        machine.store.at_once = 4;
        machine.store.set_feature_level(level);
        for id in (0..30).map(|number| format!("d{number}")) {
            let session = session(&id, machine.attach(&id));
            machine.subscribe(session, "all/#", QOS);
            machine.subscribe(session, &id, QOS);
        }
        machine
    }

    /// The messages that each step queues, until nothing is due.
    fn steps(machine: &mut Machine) -> Vec<u64> {
        let mut steps = Vec::new();
        while machine.store.next_due().is_some() {
            let before = machine.store.totals().messages;
            machine.one(Operation::Expire { sessions_max: 1 });
            steps.push(machine.store.totals().messages - before);
            machine.restore();
        }
        steps
    }

    #[test]
    fn a_message_to_all_is_given_in_slices_and_ahead_of_later_messages() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        assert_eq!(machine.publish("all/x", "first", QOS), OperationOutcome::Done);
        assert_eq!(machine.store.totals().messages, 0);
        machine.publish("d7", "second", QOS);
        assert_eq!(machine.payloads("d7"), ["first", "second"]);
        let steps = steps(&mut machine);
        assert_eq!((steps.iter().max(), steps.iter().sum()), (Some(&4), 29));
        assert_eq!(machine.payloads("d7"), ["first", "second"]);
        assert_eq!(machine.payloads("d8"), ["first"]);
    }

    #[test]
    fn all_get_a_message_at_once_while_older_brokers_apply_the_log() {
        let mut machine = fleet(6);
        machine.publish("all/x", "first", QOS);
        assert_eq!((machine.store.totals().messages, machine.store.next_due()), (30, None));
    }

    #[test]
    fn what_waits_counts_towards_the_bytes_of_all_queues_and_is_limited_in_number() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        for _ in 0..BROADCASTS_MAX {
            assert_eq!(machine.publish("all/x", "x", QOS), OperationOutcome::Done);
        }
        assert_eq!(machine.publish("all/x", "x", QOS), OperationOutcome::Full);
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        machine.limits.bytes_total_max = 30 * message("all/x", "x", QOS).bytes() as u64;
        let outcomes = [(); 2].map(|()| machine.publish("all/x", "x", QOS));
        assert_eq!(outcomes, [OperationOutcome::Done, OperationOutcome::Full]);
    }

    #[test]
    fn an_erased_message_goes_to_no_further_session() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        machine.publish("all/ann", "hers", QOS);
        machine.publish("all/bob", "his", QOS);
        machine.one(Operation::Forget { username: "ann", topics: vec!["all/ann"] });
        steps(&mut machine);
        assert_eq!(machine.payloads("d1"), ["his"]);
    }
}
