//! Publish rate limits per client and per listener. A client over its limit is paused, and no
//! messages are dropped.

use std::sync::{Arc, Mutex, MutexGuard};

use broker_policy::{Policy, Quotas};

use super::EngineConfig;
use super::split_borrows::RateLimits;
use super::timers::TimerKey;
use crate::codec::packet::Packet;
use crate::connection::{Connection, PauseReason, RateLimit, min_quotas};
use crate::session::SessionSlot;
use crate::state::lock;
use crate::types::{ClientId, ConnectionId, Millis};

/// A PUBLISH that is read this soon after a pause has been waiting for its end.
const WAITED_MILLIS: u64 = 100;

/// A listener's publish rate limits. Unset values are unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListenerRates {
    /// The per-client limit, unless the user's quotas are lower.
    pub client: Quotas,
    /// The combined limit for the listener's clients.
    pub all: Quotas,
}

impl RateLimits<'_> {
    /// Charges a PUBLISH to the client's quotas, and pauses its input if one is exhausted. Returns
    /// the session if the packet has also waited for the previous pause.
    #[inline(always)]
    pub(super) fn charge_quota(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Packet<'_>,
        bytes: usize,
    ) -> Option<SessionSlot> {
        if !matches!(packet, Packet::Publish(_)) {
            self.counters.other_packets_received += 1;
            return None;
        }
        let connection = self.connections.get_mut(id)?;
        let own = connection.rate_limit.as_mut().map_or(now, |limit| limit.charge(now, bytes));
        let at = own.max(self.listener_limits.charge(now, connection, bytes as u32));
        if at > now {
            connection.pauses.insert(PauseReason::RateLimit);
            let flow = connection.flow.get_or_insert_default();
            let earlier = std::mem::replace(&mut flow.rate_limited_until, at);
            self.counters.quota_pauses += 1;
            self.timers.arm(TimerKey::Connection(id), at, &mut connection.timer_at);
            return connection.session.filter(|_| now <= earlier.plus(WAITED_MILLIS));
        }
        None
    }

    /// Continues the rate limit of the client's previous connection, if that left a debt.
    pub(super) fn inherit_quota(&mut self, now: Millis, id: ConnectionId, client_id: &ClientId) {
        if let Some(connection) = self.connections.get_mut(id)
            && let Some(limit) = &mut connection.rate_limit
            && let Some(until) = self.durable.store().and_then(|it| it.quota_debt(client_id))
            && until > now
        {
            connection.flow.get_or_insert_default().admit_at = limit.drain_until(until);
        }
    }

    /// Applies the user and listener quotas to the session's connection. Each client ID has its
    /// own allowance. The driver limits HTTP callers.
    pub(super) fn set_rate_limit(&mut self, slot: SessionSlot) {
        let Some(session) = self.sessions.get(slot).filter(|it| !it.client_id.is_http()) else {
            return;
        };
        let Some(connection) = session.connection.and_then(|slot| self.connections.at_mut(slot))
        else {
            return;
        };
        let username = session.identity.username.as_deref();
        connection.rate_limit = self.config.rate_limit(self.policy, username, connection.listener);
    }
}

impl EngineConfig {
    /// The quotas of a user's connection to a listener.
    pub(super) fn rate_limit(
        &self,
        policy: &Policy,
        username: Option<&str>,
        listener: u8,
    ) -> Option<Box<RateLimit>> {
        let quotas = username.and_then(|name| policy.quotas_of(name));
        match (quotas, self.listener_rates.get(usize::from(listener))) {
            (None, None) => None,
            (Some(quotas), None) => RateLimit::new(&quotas),
            (None, Some(rates)) => RateLimit::new(&rates.client),
            (Some(quotas), Some(rates)) => RateLimit::new(&min_quotas(&quotas, &rates.client)),
        }
    }

    /// The largest packet accepted from a client: the broker's limit, or less if the client's byte
    /// rate limit would take too long to admit it.
    pub(super) fn packet_bytes_max(&self, connection: &Connection) -> u32 {
        let by_quota =
            connection.rate_limit.as_ref().map_or(u32::MAX, |limit| limit.packet_bytes_max());
        self.mqtt.packet_bytes_max.min(by_quota)
    }
}

/// The rate limiters of the listeners that have a combined quota.
#[derive(Debug, Clone)]
pub(super) struct ListenerLimits(Arc<[Option<Mutex<ListenerLimit>>]>);

#[derive(Debug)]
struct ListenerLimit {
    /// Gives each waiting PUBLISH its turn. After a refund, two can have the same one.
    schedule: Box<RateLimit>,
    /// Enforces the limit.
    enforced: Box<RateLimit>,
}

impl ListenerLimits {
    pub(super) fn new(rates: &[ListenerRates]) -> Self {
        let new = |limit: Box<_>| {
            Mutex::new(ListenerLimit { schedule: Box::clone(&limit), enforced: limit })
        };
        Self(rates.iter().map(|rates| RateLimit::new(&rates.all).map(new)).collect())
    }

    #[inline]
    fn for_connection(&self, connection: &Connection) -> Option<MutexGuard<'_, ListenerLimit>> {
        self.0.get(usize::from(connection.listener))?.as_ref().map(lock)
    }

    /// Schedules a PUBLISH behind those of other clients. Returns when the next one may be read.
    #[inline]
    fn charge(&self, now: Millis, connection: &mut Connection, bytes: u32) -> Millis {
        let Some(mut limit) = self.for_connection(connection) else { return now };
        let ListenerLimit { schedule, enforced } = &mut *limit;
        let turn = schedule.next_allowed_at().max(now);
        if turn.max(enforced.next_allowed_at()) > now {
            let flow = connection.flow.get_or_insert_default();
            (flow.admit_at, flow.scheduled_bytes) = (flow.admit_at.max(turn), Some(bytes));
        } else {
            enforced.charge(now, bytes as usize);
        }
        schedule.charge(turn, bytes as usize)
    }

    /// Admits a scheduled PUBLISH whose turn has come, or gives it a later, final turn.
    pub(super) fn admit(&self, now: Millis, connection: &mut Connection) {
        if let Some(ListenerLimit { enforced, .. }) = self.for_connection(connection).as_deref_mut()
            && let Some(flow) = connection.flow.as_mut().filter(|it| it.admit_at <= now)
            && let Some(bytes) = flow.scheduled_bytes.take()
        {
            flow.admit_at = enforced.next_allowed_at().max(now);
            enforced.charge(flow.admit_at, bytes as usize);
        }
    }

    /// Refunds the PUBLISH that a closing connection has waited for, so that debts end with them.
    pub(super) fn refund(&self, connection: &mut Connection) {
        if let Some(bytes) = connection.flow.as_mut().and_then(|it| it.scheduled_bytes.take())
            && let Some(mut limit) = self.for_connection(connection)
        {
            limit.schedule.refund(bytes as usize);
        }
    }
}
