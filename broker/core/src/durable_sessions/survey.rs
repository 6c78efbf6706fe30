//! Subscriptions, receivers and delayed messages of the replicated state, for an administrator. A lock
//! is held for one short step at a time. Pure.

use broker_policy::{Action, Policy};

use super::SHARDS;
use super::record::SessionRecord;
use super::store::SessionStore;
use crate::codec::packet::SubscriptionOptions;
use crate::survey::{
    DELAYED_STEP, DelayedKey, HeldMessage, Holder, STEP_WORK, SubscriptionVisitor, show,
};
use crate::types::{Millis, QoS};
use crate::way::{Fate, Probe, Reception};

impl SessionStore {
    /// Shows the Subscriptions of all sessions from this Client Identifier on.
    pub fn show_subscriptions(&self, first: &str, visitor: &mut impl SubscriptionVisitor) {
        self.walk(first, |record| {
            let shares = record.queue.iter().map(|entry| entry.share().map(|share| &**share));
            (!visitor.is_done_at(record.client_id.as_str()))
                .then(|| show(record.as_holder(), record.filters(), shares, visitor))
        });
    }

    /// Whether the client that has this Subscription is connected; `None` if there is no such one.
    #[must_use]
    pub fn is_subscriber_connected(&self, client_id: &str, filter: &str) -> Option<bool> {
        let shard = self.shard(client_id);
        let record = shard.get(client_id)?;
        record.subscriptions.position(filter).map(|_| record.holder.is_some())
    }

    /// Shows what the sessions whose clients are away would do with a message.
    pub fn show_absent_receivers(
        &self,
        now: Millis,
        probe: &Probe,
        policy: &Policy,
        visit: &mut impl FnMut(Reception<'_>),
    ) {
        let topic = probe.message.topic();
        self.walk("", |record| {
            let holder = record.as_holder();
            if holder.is_connected {
                return Some(0);
            }
            let decide = |filter: &str, subscribed: QoS| {
                let qos = probe.message.qos().min(subscribed);
                // The state queues whatever the rights say. They are asked when the client returns.
                let client = policy.authorizer(holder.username, holder.client_id);
                let denial = Fate::unless_allowed(&client, Action::Receive, topic).or_else(|| {
                    Fate::unless_allowed(&client, Action::Subscribe, filter)
                        .filter(|_| !client.allows(Action::Subscribe, topic))
                });
                let fate = denial.unwrap_or_else(|| match qos {
                    QoS::AtMostOnce => Fate::AwayAtQoS0,
                    _ => self.refusal_of(now, record, probe).unwrap_or(Fate::Away),
                });
                (qos, fate)
            };
            // A full queue is searched for expired messages.
            let is_full =
                !record.has_room(probe.message.bytes() as u64, &self.in_force(probe.limits));
            let searched = if is_full { record.queue.len() } else { 0 };
            Some(searched + probe.show(topic, holder, record.filters(), decide, visit))
        });
    }

    /// Why a session would not keep a message of QoS 1 or 2.
    pub(crate) fn refusal(&self, now: Millis, client_id: &str, probe: &Probe) -> Option<Fate> {
        self.refusal_of(now, self.shard(client_id).get(client_id)?, probe)
    }

    fn refusal_of(&self, now: Millis, record: &SessionRecord, probe: &Probe) -> Option<Fate> {
        let (bytes, limits) = (probe.message.bytes() as u64, &self.in_force(probe.limits));
        if probe.is_state_full || self.queued_bytes().saturating_add(bytes) > limits.bytes_total_max
        {
            return Some(Fate::StateFull);
        }
        let has_room = record.has_room(bytes, limits)
            || record.holder.is_none() && record.expired(now).next().is_some();
        (!has_room).then_some(Fate::QueueFull)
    }

    /// Shows some delayed messages from `first` on, and returns the key of the next one.
    pub fn show_delayed(
        &self,
        first: DelayedKey,
        visit: &mut impl FnMut(HeldMessage<'_>),
    ) -> Option<DelayedKey> {
        let step = self.control().delayed.starting_at(first, DELAYED_STEP + 1);
        for (key, held) in step.iter().take(DELAYED_STEP) {
            let (client_id, username) = (held.client_id.as_str(), held.username.as_deref());
            visit(HeldMessage { key: *key, message: &held.message, client_id, username });
        }
        step.get(DELAYED_STEP).map(|(key, _)| *key)
    }

    /// Visits each shard's sessions in order. `visit` returns its work, or `None` to leave the shard.
    /// The shards take turns, because a lock that is taken again at once starves those who wait.
    fn walk(&self, first: &str, mut visit: impl FnMut(&SessionRecord) -> Option<usize>) {
        let mut cursors = vec![Some(first.to_owned()); SHARDS];
        while cursors.iter().any(Option::is_some) {
            for (number, cursor) in cursors.iter_mut().enumerate() {
                let Some(first) = cursor.take() else { continue };
                let (shard, mut work) = (self.shard_at(number), 0);
                for record in shard.get(&first).into_iter().chain(shard.iter_after(Some(&first))) {
                    if work >= STEP_WORK {
                        *cursor = Some(record.client_id.as_str().to_owned());
                        break;
                    }
                    let Some(done) = visit(record) else { break };
                    work += 1 + done;
                }
            }
        }
    }
}

impl SessionRecord {
    fn as_holder(&self) -> Holder<'_> {
        Holder {
            client_id: self.client_id.as_str(),
            username: self.username.as_deref(),
            is_connected: self.holder.is_some(),
            is_durable: true,
            node: self.holder.map(|holder| holder.node),
        }
    }

    fn filters(&self) -> impl Iterator<Item = (&str, SubscriptionOptions)> + Clone {
        self.subscriptions.iter().map(|one| (&*one.filter, one.options))
    }
}
