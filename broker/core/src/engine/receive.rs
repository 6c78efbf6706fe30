//! Decodes client input into packets, and dispatches them to their handlers.
//!
//! Input is buffered while a connection has any [`PauseReason`]. A packet whose handler is
//! [blocked](Interrupt::Blocked) stays at the front of that buffer, so packets take effect in
//! order.

use super::close::WillAction;
use super::reason::{self, Fault};
use super::{Engine, EngineConfig, Profile, ReadState};
use crate::codec::packet::{Disconnect, Packet};
use crate::codec::{DecodeLimits, Decoded, Decoder, ReasonCode, Sender, decode};
use crate::connection::{Connection, Connections, ExchangeStep, PauseReason, Stage, slot_of};
use crate::engine::losses::Lost;
use crate::loss_reason::LossReason;
use crate::types::{ConnectionId, Millis};

/// Acknowledgements that may wait for a commit before the client's input is paused. In 5.0 the
/// Receive Maximum is the limit; 3.1.1 has none.
const PENDING_ACKS_MAX: usize = 1024;

/// How long the input of a client that has left may wait for a rate limit.
const ABANDONED_MILLIS_MAX: u64 = 31_000;

/// The result of a packet handler. `Ok` means that the handler is done.
pub(super) type Handled<T = ()> = Result<T, Interrupt>;

/// Why a packet handler did not finish.
#[derive(Debug, Clone, Copy)]
pub(super) enum Interrupt {
    /// The connection is paused, and [`Engine::resume_input`] with this reason retries the packet.
    Blocked(PauseReason),
    /// The connection is closed.
    Fault(Fault),
}

impl<F: Into<Fault>> From<F> for Interrupt {
    fn from(fault: F) -> Self {
        Self::Fault(fault.into())
    }
}

impl Engine {
    /// Processes bytes from a client, and buffers a trailing partial packet.
    pub fn receive(&mut self, now: Millis, connection: ConnectionId, bytes: &[u8]) -> ReadState {
        let Some(state) = self.connections.get_mut(connection) else { return ReadState::Open };
        if state.is_closing() {
            return ReadState::Open;
        }
        state.last_received = now;
        self.counters.bytes_received += bytes.len() as u64;
        if state.input.is_empty() && !state.is_paused {
            let used = self.process_packets(now, connection, bytes);
            if used < bytes.len() {
                // An exact allocation: a client that stalls in mid-packet must not hold more memory.
                self.connections.buffer_input(connection, bytes[used..].to_vec());
            }
        } else {
            state.input.extend_from_slice(bytes);
            self.process_buffered(now, connection);
        }
        match self.connections.get(connection) {
            Some(state) if state.is_paused && !state.is_closing() => {
                self.service_paused_keep_alive(now, connection);
                ReadState::Paused
            }
            _ => ReadState::Open,
        }
    }

    /// Whether closing the connection now would discard packets that wait for the broker.
    #[must_use]
    pub fn has_paused_input(&self, id: ConnectionId) -> bool {
        self.connections.get(id).is_some_and(|it| {
            it.is_open()
                && it.is_paused
                && !it.input.is_empty()
                && it.flow.as_ref().is_none_or(|flow| {
                    flow.admit_at.since(it.last_received) <= ABANDONED_MILLIS_MAX
                })
                && !self.config.is_output_full(it.output.len())
        })
    }

    /// Removes one pause reason and retries the packet that it blocked. Other reasons stay in effect.
    pub(super) fn resume_input(&mut self, now: Millis, id: ConnectionId, reason: PauseReason) {
        let was_blocked = self.connections.is_blocked(id);
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.pauses.remove(reason);
        // The pause does not count towards the Keep Alive.
        connection.last_received = now;
        if was_blocked && !connection.pauses.blocks_packet() {
            self.retry_blocked_packet(now, id, reason);
        }
        self.try_resume(now, id);
    }

    /// Processes a paused connection's input, unless it [must stay paused](EngineConfig::must_pause).
    pub(super) fn try_resume(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.is_paused && !self.config.must_pause(connection) {
            connection.is_paused = false;
            self.process_buffered(now, id);
            if self.connections.get(id).is_some_and(|it| !it.is_paused && !it.is_closing()) {
                self.effects.push(super::Effect::Resume { connection: id });
            } else {
                self.service_paused_keep_alive(now, id);
            }
        }
    }

    /// Handles the first buffered packet again. It is already traced and charged to the rate limits.
    fn retry_blocked_packet(&mut self, now: Millis, id: ConnectionId, reason: PauseReason) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let (mut input, version) = (std::mem::take(&mut connection.input), connection.version);
        // The handler must not resume the connection while its buffer is taken out.
        connection.is_paused = false;
        let limits = self.config.decode_limits(connection);
        if let Ok(Decoded::Packet { packet, consumed }) = decode(&input, Some(version), &limits) {
            self.validation.has_waited = !reason.precedes_admission();
            let handled = self.handle_packet(now, id, &packet);
            self.validation.has_waited = false;
            if let Err(interrupt) = handled {
                self.handle_interrupt(now, id, interrupt);
            } else {
                input.drain(..consumed);
                self.connections.clear_hook_results(id);
            }
        }
        if let Some(connection) = self.connections.get_mut(id).filter(|state| state.is_open()) {
            (connection.input, connection.is_paused) = (input, true);
        }
    }

    /// Handles an acknowledgement that was taken from behind a blocked packet.
    pub(super) fn handle_out_of_order(&mut self, now: Millis, id: ConnectionId, bytes: &[u8]) {
        let Some(connection) = self.connections.get(id).filter(|it| it.is_open()) else { return };
        match decode(bytes, Some(connection.version), &self.config.decode_limits(connection)) {
            Ok(Decoded::Packet { packet, .. }) => {
                self.outputs().tap(|tap| tap.trace_received(id, &packet));
                if let Err(interrupt) = self.handle_packet(now, id, &packet) {
                    self.handle_interrupt(now, id, interrupt);
                }
            }
            _ => self.fail(now, id, ReasonCode::MalformedPacket),
        }
    }

    #[cold]
    fn handle_interrupt(&mut self, now: Millis, id: ConnectionId, interrupt: Interrupt) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        match interrupt {
            Interrupt::Blocked(reason) => connection.pauses.insert(reason),
            Interrupt::Fault(fault) => self.fail(now, id, fault),
        }
    }

    fn process_buffered(&mut self, now: Millis, id: ConnectionId) {
        let Some(state) = self.connections.get_mut(id).filter(|it| !it.is_paused) else { return };
        let mut input = std::mem::take(&mut state.input);
        input.drain(..self.process_packets(now, id, &input));
        if !input.is_empty() {
            self.connections.buffer_input(id, input);
        }
    }

    /// Handles complete packets until the connection pauses or closes. Returns the bytes consumed.
    fn process_packets(&mut self, now: Millis, id: ConnectionId, bytes: &[u8]) -> usize {
        let (mut at, mut decoder) = (0, Decoder::default());
        while let Some(connection) = self.connections.get_mut(id)
            && !connection.is_closing()
        {
            if self.config.must_pause(connection) {
                connection.is_paused = true;
                return at;
            }
            if at == bytes.len() {
                break;
            }
            let is_connected = !matches!(connection.stage, Stage::AwaitConnect);
            let version = is_connected.then_some(connection.version);
            match decoder.decode(&bytes[at..], version, &self.config.decode_limits(connection)) {
                Ok(Decoded::Incomplete { .. }) => return at,
                Ok(Decoded::Packet { ref packet, consumed }) => {
                    self.outputs().tap(|tap| tap.trace_received(id, packet));
                    if let Some(slot) = self.rate_limits().charge_quota(now, id, packet, consumed) {
                        self.deliveries().record_loss(
                            now,
                            slot,
                            LossReason::RateLimited,
                            Lost::Other(None),
                            "",
                        );
                    }
                    self.backpressure().apply_pressure(id, packet, consumed);
                    match self.handle_packet(now, id, packet) {
                        Ok(()) => at += consumed,
                        Err(interrupt) => self.handle_interrupt(now, id, interrupt),
                    }
                }
                Err(error) if is_connected => {
                    let fault = self.config.decode_fault(bytes[at], error);
                    self.fail(now, id, fault);
                }
                Err(error) => self.reject_malformed_connect(now, id, &bytes[at..], &error),
            }
        }
        bytes.len()
    }

    #[inline(always)]
    fn handle_packet(&mut self, now: Millis, id: ConnectionId, packet: &Packet<'_>) -> Handled {
        match packet {
            // The handler rejects a PUBLISH without a session.
            Packet::Publish(publish) => return self.handle_publish(now, id, publish),
            _ if self.connections.is_in_auth_exchange(id) => {
                self.handle_during_auth(now, id, packet)
            }
            Packet::PubAck(ack) => self.handle_puback(now, slot_of(id), ack)?,
            Packet::PubRec(ack) => self.handle_pubrec(now, slot_of(id), ack)?,
            Packet::PubRel(ack) => self.proposals().handle_pubrel(slot_of(id), ack),
            Packet::PubComp(ack) => self.handle_pubcomp(now, slot_of(id), ack)?,
            _ => self.handle_infrequent_packet(now, id, packet)?,
        }
        Ok(())
    }

    /// Handles the less frequent packet types, out of line to keep the packet loop fast.
    #[inline(never)]
    fn handle_infrequent_packet(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Packet<'_>,
    ) -> Handled {
        self.sequencing().enforce_packet_order(id, packet)?;
        match packet {
            Packet::Connect(connect) => self.handle_connect(now, id, connect),
            Packet::Subscribe(subscribe) => self.receive_subscribe(now, id, subscribe)?,
            Packet::Unsubscribe(unsubscribe) => self.receive_unsubscribe(now, id, unsubscribe)?,
            Packet::PingReq => {
                self.outputs().send(slot_of(id), &Packet::PingResp);
            }
            Packet::Disconnect(disconnect) => self.handle_disconnect(now, id, disconnect)?,
            Packet::Auth(auth) => self.auth_exchanges().handle_auth(id, auth)?,
            // The decoder already rejects server-to-client packets.
            _ => return Err(ReasonCode::ProtocolError.into()),
        }
        Ok(())
    }

    /// Spec: MQTT 5.0 section 3.14.
    fn handle_disconnect(
        &mut self,
        now: Millis,
        id: ConnectionId,
        disconnect: &Disconnect<'_>,
    ) -> Result<(), Fault> {
        let slot = self.connections.get(id).and_then(|connection| connection.session);
        if let Some(session) = slot.and_then(|slot| self.sessions.get_mut(slot))
            && let Some(seconds) = disconnect.session_expiry_seconds
        {
            // DISCONNECT must not raise a Session Expiry Interval of 0.
            if session.expiry_seconds == 0 && seconds > 0 {
                return Err(Fault::State(reason::SESSION_ENDS));
            }
            session.expiry_seconds = seconds.min(self.config.sessions.expiry_max_seconds);
        }
        let is_normal = disconnect.reason_code == ReasonCode::Success;
        let will = if is_normal { WillAction::Dropped } else { WillAction::Published };
        self.events().record_disconnect(now, id, disconnect.reason_code);
        self.events().record_disconnect_fields(id, disconnect);
        self.report_disconnect(now, id, || "normal".to_owned());
        self.close_silently(now, id, will);
        Ok(())
    }
}

impl Connections {
    /// Whether a packet of this connection waits for authorisation, validation or the Raft log.
    pub(super) fn is_blocked(&self, id: ConnectionId) -> bool {
        self.get(id).is_some_and(|it| it.is_open() && it.pauses.blocks_packet())
    }

    fn buffer_input(&mut self, id: ConnectionId, input: Vec<u8>) {
        if let Some(connection) = self.get_mut(id).filter(|it| !it.is_closing()) {
            connection.input = input;
        }
    }
}

impl EngineConfig {
    fn decode_limits(&self, connection: &Connection) -> DecodeLimits {
        DecodeLimits {
            packet_bytes_max: self.packet_bytes_max(connection) as usize,
            topic_levels_max: self.mqtt.topic_levels_max as usize,
            as_mosquitto: self.mqtt.profile == Profile::Mosquitto,
            sender: Sender::Client,
            ..DecodeLimits::default()
        }
    }

    /// Whether input must wait: for a pause reason, for the handshake, or for a full queue to drain.
    /// Queue lengths are read here, so that delivering a message never has to update the reasons.
    fn must_pause(&self, connection: &Connection) -> bool {
        match connection.stage {
            _ if !connection.pauses.is_empty() => true,
            // Enhanced authentication may be waiting for the client's next AUTH.
            Stage::Authenticating(_) => {
                let exchange = connection.exchange.as_deref();
                exchange.is_none_or(|exchange| exchange.step != ExchangeStep::Client)
            }
            Stage::Claiming(_) | Stage::Attaching(_) | Stage::Settling(_) => true,
            Stage::AwaitConnect | Stage::Open | Stage::Closing => {
                let acks = connection.pending_acks.as_ref().map_or(0, |acks| acks.len());
                acks > PENDING_ACKS_MAX || self.is_output_full(connection.output.len())
            }
        }
    }
}
