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
        self.validation.reset_budget(now, &mut self.connections);
        while let Some(id) = self.validation.next_waiting() {
            self.resume_input(now, id, PauseReason::ValidationBudget);
        }
        for _ in 0..TIMERS_PER_CALL_MAX {
            let Some((at, key)) = self.timers.pop_due(now) else { break };
            match key {
                TimerKey::Connection(id) => self.on_connection_timeout(now, id, at),
                TimerKey::Session(slot, serial) => self.on_session_timeout(now, slot, serial, at),
            }
        }
        if self.timers.next_deadline().is_some_and(|at| at <= now) {
            self.timers.paused_until = now.plus(1);
        }
        self.continue_retained_lookups(now);
        self.resolve_retained_conflicts(now);
        self.run_departure_timers(now);
        self.run_backlog_timers(now);
        self.balance_groups(now);
        self.check_full_queues(now);
        self.publish_delayed(now);
        if self.durable.next_retry_at().is_some_and(|at| at <= now) {
            self.retry_proposals(now);
        }
        self.streams().run_reader_timers(now);
        self.run_device_report_timers(now);
        self.continue_session_scan(now);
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
            self.retained_lookups.next_resume_at(),
            self.validation.next_budget_reset(&self.connections),
            self.order.conflicts.next_check(),
            self.order.departures.next_timeout(),
            self.order.next_backlog_timeout(),
            self.balancer.next_check_at(&self.router, &self.connections),
            self.full_queues.next_check(),
            self.delayed.next_due_at().filter(|_| self.validation.has_deferred_capacity()),
            self.durable.next_retry_at(),
            self.readers.next_timeout(),
            self.durable.next_session_scan_at(),
            self.durable.devices.next_timeout(),
        ];
        let timer = self.timers.next_deadline().map(|at| at.max(self.timers.paused_until));
        timer.into_iter().chain(others.into_iter().flatten()).min()
    }

    pub(super) fn arm_connection_timer(&mut self, id: ConnectionId, at: Millis) {
        if let Some(connection) = self.connections.get_mut(id) {
            self.timers.arm(TimerKey::Connection(id), at, &mut connection.timer_at);
        }
    }

    fn on_connection_timeout(&mut self, now: Millis, id: ConnectionId, at: Millis) {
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
                self.events().add_to_timeline(
                    now,
                    id,
                    ClientEventKind::Refused,
                    "CONNECT timed out",
                );
                self.close(now, id, None, WillAction::Dropped);
            }
            Stage::Authenticating(_)
            | Stage::Claiming(_)
            | Stage::Attaching(_)
            | Stage::Settling(_) => {
                self.reject_and_log(now, id, Fault::Unavailable);
            }
            Stage::Open => self.check_open_connection(now, id),
        }
    }

    /// Ends an elapsed rate limit pause, and enforces the keep alive.
    fn check_open_connection(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id) else { return };
        if connection.pauses.contains(PauseReason::RateLimit) {
            match connection.flow.as_ref().map_or(now, |flow| flow.rate_limited_until) {
                at if at > now => self.arm_connection_timer(id, at),
                _ => self.resume_input(now, id, PauseReason::RateLimit),
            }
        }
        let pauses = self.connections.get(id).map(|it| it.pauses).unwrap_or_default();
        for reason in [PauseReason::Timer, PauseReason::Subscribers] {
            if pauses.contains(reason) {
                self.resume_input(now, id, reason);
            }
        }
        self.service_paused_keep_alive(now, id);
        let Some(connection) = self.connections.get(id).filter(|it| it.is_open()) else { return };
        let timeout = u64::from(connection.keep_alive_millis);
        if timeout == 0 {
            return;
        }
        let deadline = connection.last_received.plus(timeout);
        if deadline > now {
            self.arm_connection_timer(id, deadline);
        } else if connection.is_paused && !self.config.is_output_full(connection.output.len()) {
            // Input is paused, so silence does not mean that the client is gone.
            self.arm_connection_timer(id, now.plus(timeout));
        } else {
            // [MQTT-3.1.2-22]
            self.fail(now, id, ReasonCode::KeepAliveTimeout);
        }
    }

    fn on_session_timeout(&mut self, now: Millis, slot: SessionSlot, serial: u32, at: Millis) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if session.serial != serial || session.timer_at != at {
            return;
        }
        session.timer_at = Millis::NEVER;
        match session.connection {
            None => self.check_offline_session(now, slot),
            Some(_) => self.sharing().reassign_dormant_queue(now, slot),
        }
    }

    /// Disconnects every client with 0x8B, or 0x9C if a Server Reference is set. Sessions remain
    /// available for handover.
    pub fn drain(&mut self, now: Millis) {
        self.drain_batch(now, usize::MAX);
    }

    /// Like [`drain`](Self::drain) for up to `clients_max` clients, so that the driver can spread
    /// out reconnects. Returns the number disconnected; fewer than `clients_max` means done.
    pub fn drain_batch(&mut self, now: Millis, clients_max: usize) -> usize {
        let ids = self.connections.next_to_drain(clients_max);
        ids.iter().for_each(|&id| self.disconnect_for_drain(now, id));
        ids.len()
    }

    /// Closes one connection as a drain does.
    pub fn disconnect_for_drain(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id).filter(|one| !one.is_closing()) else {
            return;
        };
        if matches!(connection.stage, Stage::Open | Stage::AwaitConnect) {
            self.fail(now, id, self.redirect.code_or(&self.config, ReasonCode::ServerShuttingDown));
        } else {
            match self.redirect.code_or(&self.config, ReasonCode::ServerUnavailable) {
                ReasonCode::ServerUnavailable => self.reject_and_log(now, id, Fault::Unavailable),
                redirect => self.reject_and_log(now, id, redirect),
            }
        }
    }
}
