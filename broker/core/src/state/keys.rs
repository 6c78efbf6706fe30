//! Idempotency keys: a message with a key is published once, whichever brokers propose it. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::{Applying, next_of};
use super::publish::Receivers;
use super::{DurableRoute, GroupForm, LiveAudience, MessageForm, OperationOutcome};
use crate::feed::{EVENTS_PREFIX, Stamp};
use crate::sorted::Sorted;
use crate::types::{ClientId, Millis, QoS};

/// How long a key is remembered.
const KEY_SECONDS: u32 = 600;

/// The keys of all users. A user gets another one while it has fewer than there are free places, so
/// a busy user always leaves room for others. No key ends early.
const KEYS_MAX: usize = if cfg!(test) { 8 } else { 500_000 };

/// Ended keys that a new key removes, and that one `Expire` removes.
const REMOVED_BY_KEY: usize = 2;
pub(super) const REMOVED_BY_EXPIRE: usize = 4_096;

/// How long ended keys wait for an `Expire`, so that one entry of the log removes many.
const GATHER_SECONDS: u32 = 10;

/// A key, as hashes. The state holds no name and no text of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// Of the user.
    pub user: u64,
    /// Of the user and the key's text.
    pub id: [u64; 2],
    /// Of the message as it was sent.
    pub message: u64,
}

/// A message that nobody has got yet, with its key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct KeyedForm<'a> {
    /// The key.
    pub key: IdempotencyKey,
    /// Whether anybody wants the message. A repeat is told the same.
    pub is_wanted: bool,
    /// The matching groups that have connected members outside the state.
    #[serde(borrow)]
    pub live: Vec<&'a str>,
    /// Where it comes from.
    pub stamp: Stamp,
    /// The message.
    pub message: MessageForm<'a>,
    /// What the gate publishes after it.
    pub others: Vec<MessageForm<'a>>,
}

/// Why a key keeps its message from being published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOutcome {
    /// The message was published before.
    Repeated {
        /// Whether anybody wanted it then.
        is_wanted: bool,
    },
    /// Another message has the key.
    OtherMessage,
    /// The user has used up its share of the table.
    TooMany,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Known {
    user: u64,
    message: u64,
    ends_at: Millis,
    is_wanted: bool,
}

/// The keys of the last ten minutes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Keys {
    by_id: Sorted<([u64; 2], Known)>,
    by_end: Sorted<((Millis, [u64; 2]), ())>,
    /// How many each user has.
    counts: Sorted<(u64, usize)>,
}

impl Keys {
    pub(super) const fn len(&self) -> usize {
        self.by_id.len()
    }

    /// When ended keys are to be removed.
    pub(super) fn next_due(&self) -> Option<Millis> {
        self.by_end.first().map(|((ends_at, _), ())| ends_at.plus_seconds(GATHER_SECONDS))
    }

    pub(super) fn expire(&mut self, now: Millis, count_max: usize) {
        for _ in 0..count_max {
            match self.by_end.first() {
                Some(&((ends_at, id), ())) if ends_at <= now => self.remove(id),
                _ => break,
            }
        }
    }

    fn obstacle(&self, now: Millis, key: IdempotencyKey) -> Option<KeyOutcome> {
        match self.by_id.value(&key.id).filter(|known| known.ends_at > now) {
            Some(known) if known.message != key.message => Some(KeyOutcome::OtherMessage),
            Some(known) => Some(KeyOutcome::Repeated { is_wanted: known.is_wanted }),
            None => (self.count(key.user) + self.len() >= KEYS_MAX).then_some(KeyOutcome::TooMany),
        }
    }

    fn count(&self, user: u64) -> usize {
        self.counts.value(&user).copied().unwrap_or(0)
    }

    fn insert(&mut self, now: Millis, key: IdempotencyKey, is_wanted: bool) {
        let (IdempotencyKey { user, id, message }, ends_at) = (key, now.plus_seconds(KEY_SECONDS));
        self.remove(id);
        self.by_id.set(&id, Known { user, message, ends_at, is_wanted });
        self.by_end.set(&(ends_at, id), ());
        self.counts.set(&user, self.count(user) + 1);
    }

    fn remove(&mut self, id: [u64; 2]) {
        let Some(Known { user, ends_at, .. }) = self.by_id.take(&id) else { return };
        self.by_end.take(&(ends_at, id));
        match self.count(user) {
            0 | 1 => _ = self.counts.take(&user),
            count => self.counts.set(&user, count - 1),
        }
    }
}

impl Applying<'_> {
    /// Publishes the message and remembers its key, or does neither.
    pub(super) fn publish_keyed(&mut self, form: &KeyedForm<'_>) -> OperationOutcome {
        self.control.keys.expire(self.now, REMOVED_BY_KEY);
        if let Some(obstacle) = self.control.keys.obstacle(self.now, form.key) {
            return OperationOutcome::Key(obstacle);
        }
        let outcome = self.publish_to_all(form.message, &form.stamp, &form.live);
        if outcome == OperationOutcome::Done {
            self.control.keys.insert(self.now, form.key, form.is_wanted);
            for other in &form.others {
                self.publish_to_all(*other, &form.stamp, &[]);
            }
        }
        outcome
    }

    /// Gives a message to the state's receivers, and by way of this batch's node to all others.
    /// Nobody gets one that is refused.
    fn publish_to_all(
        &mut self,
        form: MessageForm<'_>,
        stamp: &Stamp,
        live: &[&str],
    ) -> OperationOutcome {
        let Some(topic) = form.topic() else { return OperationOutcome::Malformed };
        let message = Arc::new(form.message());
        let for_feeds = (!topic.starts_with(EVENTS_PREFIX)).then(|| stamp.clone());
        // `publish` would give the message to feeds before it knows whether it can be retained.
        if message.retain()
            && (self.is_refused_by_stream(topic, form, stamp) || !self.retain(&message))
        {
            return OperationOutcome::Full;
        }
        let mut route = DurableRoute::default();
        if message.qos() != QoS::AtMostOnce {
            self.store.sessions().route(topic, &mut route);
        }
        let served: Vec<_> = route.groups.iter().map(|group| Arc::clone(&group.key)).collect();
        let groups =
            served.iter().map(|key| GroupForm { has_live: live.contains(&&**key), ..next_of(key) });
        let receivers = Receivers { shards: route.shards, groups: groups.collect(), served: None };
        let outcome = self.publish(None, receivers, false, form, for_feeds);
        if outcome != OperationOutcome::Done && !message.retain() {
            return outcome;
        }
        let (client_id, message) =
            (ClientId::new(ClientId::HTTP), self.store.messages().keep(message));
        self.send_live(LiveAudience::Others { client_id, served }, &message);
        OperationOutcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::OperationOutcome::{Done, Full, Key};
    use super::*;
    use crate::cluster_state::FEATURE_LEVEL_MAX;
    use crate::state::Operation;
    use crate::state::testing::{Machine, message, session};

    const REPEATED: OperationOutcome = Key(KeyOutcome::Repeated { is_wanted: true });

    fn machine() -> Machine {
        let mut machine = Machine::new();
        machine.store.set_feature_level(FEATURE_LEVEL_MAX);
        let attachment = machine.attach("valve");
        machine.subscribe(session("valve", attachment), "t", QoS::AtLeastOnce);
        machine
    }

    /// Also checks that those outside the state get the message only if it is published.
    fn send(machine: &mut Machine, user: u64, id: u64, payload: u64) -> OperationOutcome {
        let message = message("t", &payload.to_string(), QoS::AtLeastOnce);
        let form = KeyedForm {
            key: IdempotencyKey { user, id: [user, id], message: payload },
            is_wanted: true,
            live: Vec::new(),
            stamp: Stamp::of(machine.now, ClientId::HTTP, None),
            message: MessageForm::of(&message),
            others: Vec::new(),
        };
        let applied = machine.run(&[Operation::PublishKeyed(form)]);
        assert_eq!(applied.live.len(), usize::from(applied.outcomes == [Done]));
        applied.outcomes[0]
    }

    #[test]
    fn a_key_holds_for_ten_minutes_also_through_a_snapshot() {
        let mut machine = machine();
        assert_eq!(send(&mut machine, 1, 1, 7), Done);
        machine.restore();
        machine.now = machine.now.plus(599_999);
        assert_eq!(send(&mut machine, 1, 1, 7), REPEATED);
        assert_eq!(send(&mut machine, 1, 1, 8), Key(KeyOutcome::OtherMessage));
        machine.now = machine.now.plus(1);
        assert_eq!(send(&mut machine, 1, 1, 8), Done);
        assert_eq!(machine.payloads("valve"), ["7", "8"]);
        machine.now = machine.store.next_due().unwrap();
        machine.one(Operation::Expire { sessions_max: 1 });
        assert_eq!((machine.store.totals().idempotency_keys, machine.store.next_due()), (0, None));
        assert!(machine.store.control().keys.counts.is_empty());
    }

    #[test]
    fn a_refused_message_does_not_use_up_its_key() {
        let mut machine = machine();
        let room = std::mem::take(&mut machine.limits.bytes_total_max);
        assert_eq!(send(&mut machine, 1, 1, 7), Full);
        machine.limits.bytes_total_max = room;
        assert_eq!(send(&mut machine, 1, 1, 7), Done);
    }

    #[test]
    fn a_busy_user_neither_pushes_out_nor_locks_out_the_keys_of_others() {
        let mut machine = machine();
        assert_eq!(send(&mut machine, 1, 0, 7), Done);
        let taken = (0..20).filter(|id| send(&mut machine, 2, *id, 7) == Done).count();
        assert_eq!((taken, send(&mut machine, 2, 20, 7)), (KEYS_MAX / 2, Key(KeyOutcome::TooMany)));
        assert_eq!([0, 1].map(|id| send(&mut machine, 1, id, 7)), [REPEATED, Done]);
    }
}
