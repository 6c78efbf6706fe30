//! Slows publishers down or refuses their messages, instead of dropping them.

mod full_queues;
mod keep_alive;
mod log_backlog;
mod log_window;
mod memory;
mod queue_use;

pub(super) use full_queues::FullQueues;
pub(super) use log_backlog::LogBacklog;
pub(super) use memory::PressureState;

use super::durable::RaftAccess;
use super::receive::{Handled, Interrupt};
use super::timers::{TimerKey, Timers};
use super::{Engine, Profile};
use crate::budget::Load;
use crate::codec::packet::Publish;
use crate::connection::{Connections, PauseReason};
use crate::engine::split_borrows::Backpressure;
use crate::router::hash_topic;
use crate::state::ReplicatedState;
use crate::types::{ConnectionId, Millis, QoS};

/// The retry interval of a PUBLISH that waits for a change of the replicated state.
const RETRY_MILLIS: u64 = 50;
/// An upper bound for the rest of a stored MQTT 3 message.
const HEADER_BYTES: u64 = 16;

const fn stored_bytes(publish: &Publish<'_>) -> u64 {
    (publish.topic.len() + publish.payload.len()) as u64 + HEADER_BYTES
}

impl RaftAccess {
    /// The replicated state, if a connected session's queue was recently more than half full.
    #[inline]
    fn congested_store(&self, now: Millis) -> Option<&ReplicatedState> {
        self.session_store().filter(|it| it.is_congested(now))
    }
}

impl Engine {
    /// Blocks a PUBLISH until order and backpressure allow it.
    #[inline(never)]
    pub(super) fn check_flow_control(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        let Some(connection) = self.connections.get_mut(id).filter(|_| !self.validation.has_waited)
        else {
            return Ok(());
        };
        self.listener_limits.admit(now, connection);
        let (admit_at, is_v5) =
            (connection.flow.as_ref().map(|it| it.admit_at), connection.version.is_v5());
        if let Some(at) = admit_at.filter(|at| *at > now) {
            return Err(self.timers.retry_at(&mut self.connections, at, id, PauseReason::Timer));
        }
        // MQTT 3 has no reason code for a full queue.
        if !is_v5 && self.backpressure().would_overflow_subscribers(now, id, publish) {
            return Err(self.timers.retry_soon(
                &mut self.connections,
                now,
                id,
                PauseReason::Subscribers,
            ));
        }
        if admit_at.is_some() {
            self.sequencing().enforce_publish_order(now, id, publish)?;
        }
        if self.durable.backlog.is_full() {
            self.backpressure().wait_for_log_capacity(now, id, publish)?;
        }
        if publish.qos != QoS::AtMostOnce
            && self.backpressure().nears_subscriber_limit(now, publish)
        {
            return Err(self.timers.retry_soon(
                &mut self.connections,
                now,
                id,
                PauseReason::Subscribers,
            ));
        }
        // It comes last, so that a message that the other checks block again needs no second barrier.
        if publish.retain {
            self.sequencing().await_previous_value(id, publish)?;
        }
        Ok(())
    }
}

impl Backpressure<'_> {
    /// Whether a QoS 1 or 2 message may have to wait for a subscriber.
    #[inline(always)]
    pub(super) fn may_await_subscribers(&self, now: Millis, is_v5: bool) -> bool {
        self.may_have_full_queue()
            || self
                .durable
                .session_store()
                .is_some_and(|it| it.is_crowded() || !is_v5 && it.is_congested(now))
    }

    /// Whether a subscriber keeps up, but is near its allowance of a shared limit. If not, the message
    /// counts as pending for its durable subscribers.
    fn nears_subscriber_limit(&mut self, now: Millis, publish: &Publish<'_>) -> bool {
        if self.config.sessions.rejects_when_full() {
            return false;
        }
        if self.may_have_full_queue() && self.has_full_subscriber(publish.topic) {
            return true;
        }
        let Some(store) = self.durable.session_store().filter(|it| it.is_crowded()) else {
            return false;
        };
        let (limits, mut subscribers) = (&self.config.sessions, Vec::new());
        let limit =
            Load { count: limits.queued_messages_total_max, bytes: limits.durable_bytes_max };
        let is_crowded = store.awaits_broadcasts(publish.topic)
            || store.has_awaited_subscriber(now, publish.topic, limit, |client_id| {
                subscribers.push(client_id.clone());
                // Every other engine may have as much.
                self.durable
                    .backlog
                    .pending(client_id)
                    .times(self.config.budgets.queues.account_count())
            });
        if !is_crowded {
            self.durable.backlog.add_pending(subscribers, stored_bytes(publish));
        }
        is_crowded
    }

    /// Whether all connected durable subscribers are about to drop the message.
    fn would_overflow_subscribers(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> bool {
        let Some(store) = self.durable.congested_store(now) else {
            return false;
        };
        let Some((client_id, _)) = self.connections.get(id).and_then(|it| it.client(self.sessions))
        else {
            return false;
        };
        let limits = &self.config.sessions;
        let messages = u64::from(limits.queued_messages_max) + u64::from(limits.inflight_max) / 2;
        // Uncommitted messages may be for the same queue. An empty one admits one at a time.
        let pending = self.durable.backlog.bytes() + 2 * stored_bytes(publish);
        let bytes = limits.queued_bytes_max.saturating_sub(pending);
        let capacity =
            if bytes == 0 { 0 } else { messages.saturating_sub(self.proposals.len() as u64) };
        let topic_hash = hash_topic(publish.topic);
        let skips_turn = capacity == 0
            && self.durable.backlog.may_skip_turn(topic_hash)
            && self.connections.get(id).is_some_and(|it| it.pending_acks.is_none());
        let messages = capacity.max(skips_turn.into());
        let outruns = publish.qos != QoS::AtMostOnce
            && self.config.mqtt.profile != Profile::Mosquitto
            && store.sessions().are_all_behind(now, publish.topic, client_id, messages, bytes);
        if skips_turn && !outruns {
            self.durable.backlog.skip_turn(topic_hash);
        }
        outruns
    }
}

impl Timers {
    /// Blocks the current packet until the replicated state may have changed.
    pub(super) fn retry_soon(
        &mut self,
        connections: &mut Connections,
        now: Millis,
        id: ConnectionId,
        reason: PauseReason,
    ) -> Interrupt {
        self.retry_at(connections, now.plus(RETRY_MILLIS), id, reason)
    }

    fn retry_at(
        &mut self,
        connections: &mut Connections,
        at: Millis,
        id: ConnectionId,
        reason: PauseReason,
    ) -> Interrupt {
        if let Some(connection) = connections.get_mut(id) {
            self.arm(TimerKey::Connection(id), at, &mut connection.timer_at);
        }
        Interrupt::Blocked(reason)
    }
}
