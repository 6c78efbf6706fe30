//! Bytes from clients: cutting them into packets, each to its handler.

use super::close::WillFate;
use super::reason::{self, Fault};
use super::{Engine, EngineConfig, Intake, Profile};
use crate::codec::packet::{Disconnect, Packet};
use crate::codec::{DecodeLimits, Decoded, Decoder, ReasonCode, Sender, decode};
use crate::connection::{Connection, Connections, ExchangeStep, Stage, slot_of};
use crate::types::{ConnectionId, Millis};

/// Acknowledgements that may wait for a commit before the client's input is paused. In 5.0 the
/// Receive Maximum is the limit; 3.1.1 has none.
const PENDING_ACKS_MAX: usize = 1024;

impl Engine {
    /// Bytes have arrived. A partial packet at their end is kept.
    pub fn receive(&mut self, now: Millis, connection: ConnectionId, bytes: &[u8]) -> Intake {
        let Some(state) = self.connections.get_mut(connection) else { return Intake::Open };
        if state.is_closing() {
            return Intake::Open;
        }
        state.last_received = now;
        self.counters.bytes_received += bytes.len() as u64;
        if state.input.is_empty() && !state.is_paused {
            let used = self.process(now, connection, bytes);
            self.connections.keep(connection, &bytes[used..]);
        } else {
            state.input.extend_from_slice(bytes);
            self.process_kept(now, connection);
        }
        match self.connections.get(connection) {
            Some(state) if state.is_paused && !state.is_closing() => Intake::Paused,
            _ => Intake::Open,
        }
    }

    /// Goes on with a paused connection if nothing holds it up any more.
    pub(super) fn resume(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get(id) else { return };
        if !connection.is_paused || self.config.is_held_up(connection) || self.holds_packet(id) {
            return;
        }
        if let Some(connection) = self.connections.get_mut(id) {
            connection.is_paused = false;
        }
        self.process_kept(now, id);
        if let Some(connection) = self.connections.get(id)
            && !connection.is_paused
            && !connection.is_closing()
        {
            self.effects.push(super::Effect::Resume { connection: id });
        }
    }

    /// Handles the packet that has waited for an answer or a turn, and goes on. Its quota is paid already.
    pub(super) fn handle_held(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let (mut input, version) = (std::mem::take(&mut connection.input), connection.version);
        connection.is_paused = false;
        let limits = self.config.decode_limits(connection);
        let mut used = 0;
        if let Ok(Decoded::Packet { packet, consumed }) = decode(&input, Some(version), &limits) {
            self.gating.has_waited = true;
            let handled = self.handle(now, id, &packet);
            self.gating.has_waited = false;
            match handled {
                Ok(()) => {
                    used = consumed;
                    self.forget_rulings(id);
                }
                Err(_) if self.holds_packet(id) => {}
                Err(fault) => self.fail(now, id, fault),
            }
        }
        input.drain(..used);
        if let Some(connection) = self.connections.get_mut(id).filter(|state| state.is_open()) {
            connection.input = input;
            connection.is_paused = true;
            self.resume(now, id);
        }
    }

    /// Processes what is kept, as far as it goes.
    fn process_kept(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.is_paused {
            return;
        }
        let mut input = std::mem::take(&mut connection.input);
        let used = self.process(now, id, &input);
        input.drain(..used);
        if let Some(connection) = self.connections.get_mut(id)
            && !connection.is_closing()
            && !input.is_empty()
        {
            connection.input = input;
        }
    }

    /// Handles whole packets from the front of `bytes` until they end or something holds the
    /// connection up. Gives how many bytes are done with.
    fn process(&mut self, now: Millis, id: ConnectionId, bytes: &[u8]) -> usize {
        let (mut at, mut decoder) = (0, Decoder::default());
        while let Some(connection) = self.connections.get(id) {
            if connection.is_closing() || at == bytes.len() {
                break;
            }
            if self.config.is_held_up(connection) {
                self.connections.pause(id);
                return at;
            }
            let is_connected = !matches!(connection.stage, Stage::AwaitConnect);
            let version = is_connected.then_some(connection.version);
            match decoder.decode(&bytes[at..], version, &self.config.decode_limits(connection)) {
                Ok(Decoded::Incomplete { .. }) => return at,
                Ok(Decoded::Packet { ref packet, consumed }) => {
                    at += consumed;
                    self.outputs().tap(|tap| tap.received(id, packet));
                    self.charge_quota(now, id, packet, consumed);
                    self.press(id, packet, consumed);
                    if let Err(fault) = self.handle(now, id, packet) {
                        if self.holds_packet(id) {
                            self.connections.pause(id);
                            return at - consumed;
                        }
                        self.fail(now, id, fault);
                    }
                }
                Err(error) if is_connected => {
                    let fault = self.config.fault_of_packet(bytes[at], error);
                    self.fail(now, id, fault);
                }
                Err(error) => self.refuse_connect_bytes(now, id, &bytes[at..], &error),
            }
        }
        if let Some(connection) = self.connections.get(id)
            && self.config.is_held_up(connection)
        {
            self.connections.pause(id);
        }
        bytes.len()
    }

    /// An error is the reason to disconnect the client.
    #[inline(always)]
    fn handle(&mut self, now: Millis, id: ConnectionId, packet: &Packet<'_>) -> Result<(), Fault> {
        match packet {
            // It is refused where it finds no session.
            Packet::Publish(publish) => self.handle_publish(now, id, publish),
            _ if self.connections.is_exchanging(id) => {
                self.handle_in_exchange(now, id, packet);
                Ok(())
            }
            Packet::PubAck(ack) => self.handle_puback(now, slot_of(id), ack),
            Packet::PubRec(ack) => self.handle_pubrec(now, slot_of(id), ack),
            Packet::PubRel(ack) => {
                self.proposals().handle_pubrel(slot_of(id), ack);
                Ok(())
            }
            Packet::PubComp(ack) => self.handle_pubcomp(now, slot_of(id), ack),
            _ => self.handle_rarer(now, id, packet),
        }
    }

    /// The packets that carry no message. They stay out of the loop over packets, which they would slow down.
    #[inline(never)]
    fn handle_rarer(
        &mut self,
        now: Millis,
        id: ConnectionId,
        packet: &Packet<'_>,
    ) -> Result<(), Fault> {
        match packet {
            Packet::Connect(connect) => self.handle_connect(now, id, connect),
            Packet::Subscribe(subscribe) => self.handle_subscribe(now, id, subscribe)?,
            Packet::Unsubscribe(unsubscribe) => self.handle_unsubscribe(now, id, unsubscribe)?,
            Packet::PingReq => {
                self.outputs().send(slot_of(id), &Packet::PingResp);
            }
            Packet::Disconnect(disconnect) => self.handle_disconnect(now, id, disconnect)?,
            Packet::Auth(auth) => self.handle_auth(id, auth)?,
            // The decoder lets no server's packet through.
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
            // A session that was to end with its connection cannot be kept after all.
            if session.expiry_seconds == 0 && seconds > 0 {
                return Err(Fault::State(reason::SESSION_ENDS));
            }
            session.expiry_seconds = seconds.min(self.config.sessions.expiry_max_seconds);
        }
        let is_normal = disconnect.reason_code == ReasonCode::Success;
        let will = if is_normal { WillFate::Dropped } else { WillFate::Published };
        self.note_goodbye(now, id, disconnect.reason_code);
        self.emit_disconnected(now, id, || "normal".to_owned());
        self.hang_up(now, id, will);
        Ok(())
    }
}

impl Connections {
    /// Keeps bytes for later, in a buffer of their size: whoever sends half a packet and falls
    /// silent is to hold no more than that.
    fn keep(&mut self, id: ConnectionId, bytes: &[u8]) {
        if let Some(connection) = self.get_mut(id)
            && !connection.is_closing()
            && !bytes.is_empty()
        {
            connection.input = bytes.to_vec();
        }
    }

    fn pause(&mut self, id: ConnectionId) {
        if let Some(connection) = self.get_mut(id) {
            connection.is_paused = true;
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

    /// Whether further packets must wait: for an answer of the driver, or for the client to read.
    fn is_held_up(&self, connection: &Connection) -> bool {
        match connection.stage {
            // In an exchange the client may be the one who is waited for.
            Stage::Authenticating(_) => {
                let exchange = connection.exchange.as_deref();
                exchange.is_none_or(|exchange| exchange.step != ExchangeStep::Client)
            }
            Stage::Claiming(_) | Stage::Attaching(_) | Stage::Settling(_) => true,
            Stage::AwaitConnect | Stage::Open | Stage::Closing => {
                let acks = connection.pending_acks.as_ref().map_or(0, |acks| acks.len());
                acks > PENDING_ACKS_MAX
                    || connection.quota_at.is_some()
                    || connection.is_pressed
                    || self.is_output_full(connection.output.len())
            }
        }
    }
}
