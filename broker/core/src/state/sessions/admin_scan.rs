//! Admin API scans of durable subscriptions, recipients and delayed messages. Locks are held for
//! one short batch at a time. Pure.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};

use broker_policy::{Action, Policy};

use super::SessionStore;
use super::dormancy::Access;
use super::record::SessionRecord;
use super::shard::Shard;
use super::table::Slot;
use crate::admin_scan::{
    DELAYED_STEP, DelayedKey, DelayedMessageInfo, STEP_WORK, SessionInfo, SubscriptionVisitor,
    visit_subscriptions,
};
use crate::budget::{Budget, Holding, Load, Owners, SessionLoad};
use crate::codec::packet::SubscriptionOptions;
use crate::connection::Identity;
use crate::policy_preview::{ReaderCopy, SessionCopy};
use crate::routing_dry_run::{DeliveryOutcome, Probe, RouteReceiver};
use crate::state::{ReplicatedState, SHARDS, lock};
use crate::types::{Millis, QoS};

impl ReplicatedState {
    /// Visits the subscriptions of all sessions, starting at client ID `first`.
    pub fn visit_subscriptions(&self, first: &str, visitor: &mut impl SubscriptionVisitor) {
        self.sessions.visit_in_order(first, |record| {
            let readers = self.consumers.readers_of(record.client_id.as_str());
            let filters =
                record.filters().chain(readers.iter().map(|reader| reader.as_subscription()));
            let shares = record.queue.iter().map(|entry| entry.share().map(|share| &**share));
            (!visitor.is_done_at(record.client_id.as_str()))
                .then(|| visit_subscriptions(record.session_info(), filters, shares, visitor))
        });
    }

    /// Visits copies of the offline sessions that are not orphaned, in batches and without a lock.
    pub fn copy_offline_sessions(&self, mut visit: impl FnMut(&[SessionCopy])) {
        self.sessions.interleave_shards(0..SHARDS, 0, |_, shard, first: Slot| {
            let count = shard.table.slot_count();
            let end = count.min(first as usize + STEP_WORK);
            let records = (first..end as Slot).filter_map(|slot| shard.table.at(slot));
            let offline = records.filter(|it| it.holder.is_none() && !it.is_remnant());
            let copies = Vec::from_iter(
                offline
                    .filter(|it| {
                        !lock(&self.orphans)
                            .users
                            .has_session(it.username.as_deref(), it.attachment)
                    })
                    .map(|it| SessionCopy {
                        client_id: it.client_id.clone(),
                        identity: Identity::unproved(it.username.clone()),
                        is_connected: false,
                        is_persistent: true,
                        subscriptions: it
                            .subscriptions
                            .iter()
                            .map(|it| (Arc::clone(&it.filter), it.options.qos))
                            .collect(),
                        readers: self
                            .consumers
                            .readers_of(it.client_id.as_str())
                            .iter()
                            .map(ReaderCopy::of)
                            .collect(),
                    }),
            );
            drop(shard);
            visit(&copies);
            (end < count).then_some(end as Slot)
        });
    }

    /// Whether the subscriber is connected; `None` if the subscription does not exist.
    #[must_use]
    pub fn is_subscriber_connected(&self, client_id: &str, filter: &str) -> Option<bool> {
        let shard = self.sessions.shard(client_id);
        let record = shard.get(client_id)?;
        let has_it = record.subscriptions.position(filter).is_some()
            || self.consumers.position_of(client_id, filter).is_some();
        has_it.then_some(record.holder.is_some())
    }

    /// Visits a message's predicted outcome for each offline session.
    pub fn visit_offline_receivers(
        &self,
        now: Millis,
        probe: &Probe,
        policy: &Policy,
        visit: &mut impl FnMut(RouteReceiver<'_>),
    ) {
        let (topic, users) = (probe.message.topic(), self.bookkeeping().queues.users.clone());
        self.sessions.visit_in_order("", |record| {
            let holder = record.session_info();
            let is_suspended =
                |it: Access<'_>| !it.admits(holder.username, holder.client_id, record.attachment);
            if holder.is_connected || self.access(policy).is_some_and(is_suspended) {
                return Some(0);
            }
            let decide = |filter: &str, subscribed: QoS| {
                let qos = probe.message.qos().min(subscribed);
                let client = policy.authorizer(holder.username, holder.client_id);
                let denial =
                    DeliveryOutcome::denial(&client, Action::Receive, topic).or_else(|| {
                        DeliveryOutcome::denial(&client, Action::Subscribe, filter).filter(|_| {
                            self.access(policy).is_some()
                                || !client.allows(Action::Subscribe, topic)
                        })
                    });
                let fate = denial.unwrap_or_else(|| match qos {
                    QoS::AtMostOnce => DeliveryOutcome::AwayAtQoS0,
                    _ => self
                        .predict_refusal_of(now, record, probe, &users)
                        .unwrap_or(DeliveryOutcome::Away),
                });
                (qos, fate)
            };
            // A full queue is searched for expired messages.
            let is_full = !record.fits_own_limits(
                probe.message.bytes() as u64,
                &self.effective_limits(probe.limits),
            );
            let searched = if is_full { record.queue.len() } else { 0 };
            Some(searched + probe.visit_receivers(topic, holder, record.filters(), decide, visit))
        });
    }

    /// Why a connected session would not enqueue a QoS 1 or 2 message.
    pub(crate) fn predict_refusal(
        &self,
        now: Millis,
        client_id: &str,
        probe: &Probe,
    ) -> Option<DeliveryOutcome> {
        self.predict_refusal_of(
            now,
            self.sessions.shard(client_id).get(client_id)?,
            probe,
            &Owners::default(),
        )
    }

    fn predict_refusal_of(
        &self,
        now: Millis,
        record: &SessionRecord,
        probe: &Probe,
        users: &Owners,
    ) -> Option<DeliveryOutcome> {
        let (bytes, limits) = (probe.message.bytes() as u64, &self.effective_limits(probe.limits));
        let budget = Budget { used: self.queue_use_with(Load::one(bytes)), limit: limits.total() };
        let teams = self.team_uses();
        if probe.is_state_full
            || !record.fits_quota(bytes, limits, &teams)
            || !self.has_queue_capacity(limits.total(), bytes)
            || !record.fits_total(bytes, &budget, users)
        {
            return Some(DeliveryOutcome::StateFull);
        }
        let has_space = record.fits_own_limits(bytes, limits)
            || record.holder.is_none() && record.expired_seqs(now).next().is_some();
        (!has_space).then_some(DeliveryOutcome::QueueFull)
    }

    /// Visits each durable session, with what `load` derives from its queue and number of subscriptions.
    pub fn visit_session_usage(&self, load: SessionLoad, mut visit: impl FnMut(Holding<'_>)) {
        self.sessions.scan(|_, _, it| {
            if !it.is_remnant() {
                visit(Holding::of_client(
                    it.client_id.as_str(),
                    it.username.as_deref(),
                    load(it.load(), it.subscriptions.len() as u64),
                ));
            }
        });
    }

    /// Visits a batch of delayed messages starting at `first`, and returns the next key.
    pub fn visit_delayed(
        &self,
        first: DelayedKey,
        visit: &mut impl FnMut(DelayedMessageInfo<'_>),
    ) -> Option<DelayedKey> {
        let step = self.bookkeeping().delayed.starting_at(first, DELAYED_STEP + 1);
        for (key, held) in step.iter().take(DELAYED_STEP) {
            let (client_id, username) = (held.client_id.as_str(), held.username.as_deref());
            visit(DelayedMessageInfo { key: *key, message: &held.message, client_id, username });
        }
        step.get(DELAYED_STEP).map(|(key, _)| *key)
    }
}

/// The totals of one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShardTotals {
    /// Sessions.
    pub sessions: u64,
    /// Connected sessions.
    pub connected: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Queued and in-flight messages.
    pub messages: u64,
    /// Their bytes, counted in each session.
    pub bytes: u64,
}

impl SessionStore {
    /// The totals of each shard, in order. Reads every session, in batches.
    pub fn shard_totals(&self) -> impl ExactSizeIterator<Item = ShardTotals> + '_ {
        let mut all = [ShardTotals::default(); SHARDS];
        self.scan(|number, _, record| {
            let totals = &mut all[number];
            totals.sessions += 1;
            totals.connected += u64::from(record.holder.is_some());
            totals.subscriptions += record.subscriptions.len() as u64;
            totals.messages += record.messages;
            totals.bytes += record.bytes;
        });
        all.into_iter()
    }

    /// Visits each shard's sessions in order. `visit` returns its work, or `None` to leave the shard.
    pub(super) fn visit_in_order(
        &self,
        first: &str,
        mut visit: impl FnMut(&SessionRecord) -> Option<usize>,
    ) {
        self.interleave_shards(0..SHARDS, first.to_owned(), |_, shard, first| {
            let mut records = shard
                .get(&first)
                .into_iter()
                .chain(shard.iter_after(Some(&first)))
                .filter(|it| !it.is_remnant());
            let (mut work, mut long) = (0, None);
            while work < STEP_WORK && long.is_none() {
                let record = records.next()?;
                match record.queue.len() > STEP_WORK {
                    true => long = Some(Arc::clone(record)),
                    false => work += 1 + visit(record)?,
                }
            }
            let next = records.next().map(|record| record.client_id.as_str().to_owned());
            // A visitor may read a whole queue, so release the lock for a long one.
            drop(records);
            drop(shard);
            long.map_or(Some(0), |record| visit(&record)).and(next)
        });
    }

    /// Runs batches on each shard until it returns no cursor. Shards are interleaved, because
    /// immediately reacquiring a lock starves its waiters.
    pub(in crate::state) fn interleave_shards<C: Clone>(
        &self,
        shards: impl Iterator<Item = usize>,
        first: C,
        mut step: impl FnMut(usize, MutexGuard<'_, Shard>, C) -> Option<C>,
    ) {
        let mut turns: VecDeque<_> = shards.map(|number| (number, first.clone())).collect();
        while let Some((number, cursor)) = turns.pop_front() {
            turns.extend(step(number, self.shard_at(number), cursor).map(|next| (number, next)));
        }
    }

    /// Visits each session with its shard number, in memory order for speed.
    pub(super) fn scan(&self, mut visit: impl FnMut(usize, Slot, &SessionRecord)) {
        self.interleave_shards(0..SHARDS, 0, |number, shard, first: Slot| {
            let end = shard.table.slot_count().min(first as usize + STEP_WORK);
            for slot in first..end as Slot {
                if let Some(record) = shard.table.at(slot) {
                    visit(number, slot, record);
                }
            }
            (end < shard.table.slot_count()).then_some(end as Slot)
        });
    }
}

impl SessionRecord {
    fn session_info(&self) -> SessionInfo<'_> {
        SessionInfo {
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
