//! Handles the connect timeout, keep alive, will delay, session expiry and draining.

use broker_admin_api::ClientEventKind;

use super::Engine;
use super::close::WillAction;
use super::reason::Fault;
use super::timers::TimerKey;
use crate::codec::ReasonCode;
use crate::connection::{PauseReason, Stage};
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};

/// Maximum timers handled per call, because many clients may time out together.
pub(super) const TIMERS_PER_CALL_MAX: usize = 1_024;

impl Engine {
    /// Handles one batch of the timers due at `now`. Any others are due a millisecond later.
    pub fn handle_timeout(&mut self, now: Millis) {
        self.take_turns(now);
        for _ in 0..TIMERS_PER_CALL_MAX {
            let Some((at, key)) = self.timers.pop_due(now) else { break };
            match key {
                TimerKey::Connection(id) => self.connection_timeout(now, id, at),
                TimerKey::Session(slot, serial) => self.session_timeout(now, slot, serial, at),
            }
        }
        if self.timers.next().is_some_and(|at| at <= now) {
            self.timers.paused_until = now.plus(1);
        }
        self.continue_searches(now);
        self.look_for_newcomers(now);
        self.check_conflicts(now);
        self.time_departures(now);
        self.balance_groups(now);
        self.check_full_queues(now);
        self.publish_delayed(now);
        self.propose_lost(now);
        self.time_readers(now);
        self.time_device_reports(now);
        self.look_at_unseen(now);
        if self.timers.wants_compaction() {
            let (connections, sessions) = (&self.connections, &self.sessions);
            self.timers.compact(|at, key| match key {
                TimerKey::Connection(id) => {
                    connections.get(id).is_some_and(|state| state.timer_at == at)
                }
                TimerKey::Session(slot, serial) => sessions
                    .get(slot)
                    .is_some_and(|session| session.serial == serial && session.timer_at == at),
            });
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next. It may be early, and is late
    /// only between two batches. Query it after every event-loop iteration.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Millis> {
        let others = [
            self.searches.next(),
            self.next_turn(),
            self.newcomers.next(),
            self.order.conflicts.next_check,
            self.order.departures.next_timeout(),
            self.next_balance(),
            self.full_queues.next_check(),
            self.delayed.next().filter(|_| self.takes_due()),
            self.durable.next_lost(),
            self.readers.next_timeout(),
            self.durable.next_unseen(),
            self.durable.devices.next_timeout(),
        ];
        let timer = self.timers.next().map(|at| at.max(self.timers.paused_until));
        timer.into_iter().chain(others.into_iter().flatten()).min()
    }

    pub(super) fn arm_connection(&mut self, id: ConnectionId, at: Millis) {
        if let Some(connection) = self.connections.get_mut(id) {
            self.timers.arm(TimerKey::Connection(id), at, &mut connection.timer_at);
        }
    }

    fn connection_timeout(&mut self, now: Millis, id: ConnectionId, at: Millis) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.timer_at != at {
            return;
        }
        connection.timer_at = Millis::NEVER;
        if !matches!(connection.stage, Stage::Closing | Stage::Open) {
            self.counters.limits.connect_timeout += 1;
        }
        let Some(connection) = self.connections.get(id) else { return };
        match connection.stage {
            Stage::Closing => {}
            Stage::AwaitConnect => {
                self.note(now, id, ClientEventKind::Refused, "CONNECT timed out");
                self.close(now, id, None, WillAction::Dropped);
            }
            Stage::Authenticating(_)
            | Stage::Claiming(_)
            | Stage::Attaching(_)
            | Stage::Settling(_) => {
                self.refuse_connect(now, id, Fault::Unavailable);
            }
            Stage::Open => self.check_open_connection(now, id),
        }
    }

    /// Ends an elapsed rate limit pause, and enforces the keep alive.
    fn check_open_connection(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id) else { return };
        if connection.pauses.contains(PauseReason::RateLimit) {
            match connection.flow.as_ref().map_or(now, |flow| flow.rate_limited_until) {
                at if at > now => self.arm_connection(id, at),
                _ => self.resume(now, id, PauseReason::RateLimit),
            }
        }
        let pauses = self.connections.get(id).map(|it| it.pauses).unwrap_or_default();
        for reason in [PauseReason::Timer, PauseReason::Subscribers] {
            if pauses.contains(reason) {
                self.resume(now, id, reason);
            }
        }
        self.keep_paused_alive(now, id);
        let Some(connection) = self.connections.get(id).filter(|it| it.is_open()) else { return };
        let patience = u64::from(connection.keep_alive_millis);
        if patience == 0 {
            return;
        }
        let deadline = connection.last_received.plus(patience);
        if deadline > now {
            self.arm_connection(id, deadline);
        } else if connection.is_paused && !self.config.is_output_full(connection.output.len()) {
            // Input is paused, so silence does not mean that the client is gone.
            self.arm_connection(id, now.plus(patience));
        } else {
            // [MQTT-3.1.2-22]
            self.fail(now, id, ReasonCode::KeepAliveTimeout);
        }
    }

    fn session_timeout(&mut self, now: Millis, slot: SessionSlot, serial: u32, at: Millis) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.serial != serial || session.timer_at != at {
            return;
        }
        session.timer_at = Millis::NEVER;
        match session.connection {
            None => self.check_session(now, slot),
            Some(_) => self.hand_on_dormant(now, slot),
        }
    }

    /// Disconnects every client with 0x8B, or 0x9C if a Server Reference is set. Sessions remain
    /// available for handover.
    pub fn drain(&mut self, now: Millis) {
        self.drain_some(now, usize::MAX);
    }

    /// Like [`drain`](Self::drain) for up to `clients_max` clients, so that the driver can spread
    /// out reconnects. Returns the number disconnected; fewer than `clients_max` means done.
    pub fn drain_some(&mut self, now: Millis, clients_max: usize) -> usize {
        let ids = self.connections.not_closing(clients_max);
        ids.iter().for_each(|&id| self.send_away(now, id));
        ids.len()
    }

    /// Closes one connection as a drain does.
    pub fn send_away(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id).filter(|one| !one.is_closing()) else {
            return;
        };
        if matches!(connection.stage, Stage::Open | Stage::AwaitConnect) {
            self.fail(now, id, self.departure(ReasonCode::ServerShuttingDown));
        } else {
            match self.departure(ReasonCode::ServerUnavailable) {
                ReasonCode::ServerUnavailable => self.refuse_connect(now, id, Fault::Unavailable),
                redirect => self.refuse_connect(now, id, redirect),
            }
        }
    }
}
