//! Connection output buffers: appends packets, and tracks the bytes that the driver writes.

use super::{Engine, EngineConfig};
use crate::codec::packet::Packet;
use crate::codec::{ReasonCode, encode};
use crate::connection::{ClientOutput, ConnectionSlot, Connections};
use crate::engine::split_borrows::Outputs;
use crate::types::{ConnectionId, Millis, PacketId, ProtocolVersion};

/// Input is paused when output exceeds its soft limit by this factor, because responses to the
/// client's packets cannot be dropped.
const OUTPUT_PAUSE_FACTOR: usize = 2;

/// PUBACK, PUBREC, PUBREL or PUBCOMP, by its first byte. Spec: MQTT 5.0 section 2.1.
#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub(super) enum AckPacket {
    Ack = 0x40,
    Rec = 0x50,
    Rel = 0x62,
    Comp = 0x70,
}

impl Engine {
    /// Appends the connections that have new output to `into`, each once.
    pub fn take_pending_writers(&mut self, into: &mut Vec<ConnectionId>) {
        for index in 0..self.connections.touched.len() {
            let id = self.connections.touched[index];
            if let Some(connection) = self.connections.get_mut(id) {
                connection.is_touched = false;
                into.push(id);
            }
        }
        self.connections.touched.clear();
    }

    /// The bytes to write to a connection; empty for an unknown one.
    #[must_use]
    pub fn output(&self, connection: ConnectionId) -> &[u8] {
        self.connections.get(connection).map_or(&[], |connection| connection.output.pending())
    }

    /// Reports that the socket takes none of the remaining [`output`](Self::output) for now.
    pub fn on_output_blocked(&mut self, connection: ConnectionId) {
        self.connections.mark_blocked(connection, self.config.sessions.queued_bytes_total_max / 2);
    }

    /// Reports that the first `bytes` of [`output`](Self::output) were written. Queued messages may
    /// refill the buffer, which marks the connection as touched again.
    pub fn on_output_written(&mut self, now: Millis, connection: ConnectionId, bytes: usize) {
        self.counters.bytes_sent += bytes as u64;
        if let Some(state) = self.connections.get_mut(connection)
            && state.is_paused
        {
            // While input is paused, write progress counts as keep-alive activity.
            state.last_received = now;
        }
        let left = self.connections.consume_output(connection, bytes);
        if left > self.config.mqtt.output_bytes_max as usize / 2 {
            return;
        }
        let Some(state) = self.connections.get(connection) else { return };
        let (session, is_paused) = (state.session, state.is_paused);
        if let Some(slot) = session {
            self.send_pending(now, slot);
        }
        if is_paused {
            self.try_resume(now, connection);
        }
    }
}

impl Outputs<'_> {
    /// Appends a packet. Returns `false` if it exceeds the client's Maximum Packet Size.
    pub(super) fn send(&mut self, slot: ConnectionSlot, packet: &Packet<'_>) -> bool {
        let Some(ClientOutput { version, packet_bytes_max, out, .. }) =
            self.connections.outlet(slot)
        else {
            return false;
        };
        let start = out.len();
        let is_encoded = encode(packet, version, out).is_ok();
        debug_assert!(is_encoded, "the engine builds packets that exist in {version:?}");
        if out.len() - start > packet_bytes_max as usize {
            out.truncate(start);
        }
        let is_sent = out.len() > start;
        self.counters.other_packets_sent += u64::from(is_sent);
        if is_sent {
            self.tap(move |tap| tap.trace_sent(slot, packet));
        }
        is_sent
    }

    /// Appends a PUBACK, PUBREC, PUBREL or PUBCOMP, encoded inline because this is a hot path.
    /// Spec: MQTT 5.0 sections 3.4 to 3.7; Success is omitted. At 5 bytes or fewer it is no longer
    /// than any CONNACK, so every connected client accepts it [MQTT-3.1.2-24].
    #[inline(always)]
    pub(super) fn send_ack(
        &mut self,
        slot: ConnectionSlot,
        packet: AckPacket,
        packet_id: PacketId,
        reason_code: ReasonCode,
    ) {
        let Some(ClientOutput { version, out, .. }) = self.connections.outlet(slot) else { return };
        let [high, low] = packet_id.get().to_be_bytes();
        if version.is_v5() && reason_code != ReasonCode::Success {
            out.extend_from_slice(&[packet as u8, 3, high, low, reason_code.as_u8()]);
        } else {
            out.extend_from_slice(&[packet as u8, 2, high, low]);
        }
        self.counters.other_packets_sent += 1;
        self.tap(move |tap| tap.trace_sent_ack(slot, packet, packet_id, reason_code));
    }
}

impl EngineConfig {
    /// Whether the output backlog is large enough to pause input.
    pub(super) fn is_output_full(&self, bytes: usize) -> bool {
        bytes > (self.mqtt.output_bytes_max as usize).saturating_mul(OUTPUT_PAUSE_FACTOR)
    }
}

impl Connections {
    pub(super) fn version(&self, slot: ConnectionSlot) -> ProtocolVersion {
        self.at(slot).map_or(ProtocolVersion::V5, |connection| connection.version)
    }
}
