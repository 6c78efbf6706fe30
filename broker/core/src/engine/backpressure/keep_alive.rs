//! Serves a client whose input stays paused. Its pings are answered, so that it does not reconnect.
//! While it waits for subscribers, its acknowledgements count, because they may be waiting for it.

use crate::codec::packet::Packet;
use crate::connection::{PauseReason, packet_ends, slot_of};
use crate::engine::{Effect, Engine};
use crate::types::{ConnectionId, Millis};

/// The interval between searches of paused input.
const SEARCH_MILLIS: u64 = 500;
/// A paused connection is read while less input is buffered.
const READ_AHEAD_BYTES: usize = 16 * 1024;
/// The same, while the buffer may end before an acknowledgement.
const ACKS_AHEAD_BYTES: usize = 1 << 20;

/// Removes the wanted packets, except a first one that is blocked.
fn extract_packets(
    input: &mut Vec<u8>,
    is_blocked: bool,
    is_wanted: fn(&[u8]) -> bool,
) -> Vec<Vec<u8>> {
    let starts = [0].into_iter().chain(packet_ends(input));
    let all = starts.zip(packet_ends(input)).skip(is_blocked.into()).map(|(start, end)| start..end);
    let wanted = Vec::from_iter(all.filter(|it| input.get(it.clone()).is_some_and(is_wanted)));
    let (mut packets, mut removed) = (Vec::new(), 0);
    for (count, packet) in wanted.iter().enumerate() {
        packets.push(input[packet.clone()].to_vec());
        let next = wanted.get(count + 1).map_or(input.len(), |it| it.start);
        input.copy_within(packet.end..next, packet.start - removed);
        removed += packet.len();
    }
    input.truncate(input.len() - removed);
    packets
}

/// Spec: MQTT 5.0 section 3.12.
const fn is_ping(packet: &[u8]) -> bool {
    matches!(packet, [0xC0, 0])
}

/// PUBACK, PUBREC or PUBCOMP. Spec: MQTT 5.0 sections 3.4 to 3.7.
const fn is_acknowledgement(packet: &[u8]) -> bool {
    matches!(packet, [0x40 | 0x50 | 0x70, ..])
}

impl Engine {
    /// Call it when a connection pauses, and when its timer fires.
    #[cold]
    pub(in crate::engine) fn service_paused_keep_alive(&mut self, now: Millis, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(id).filter(|it| it.is_open()) else {
            return;
        };
        if !connection.is_paused
            || self.callers.contains_key(&id)
            || self.config.is_output_full(connection.output.len())
        {
            return;
        }
        let throttled = &mut connection.flow.get_or_insert_default().throttled;
        throttled.take_if(|(searched_at, _)| now.since(*searched_at) > 4 * SEARCH_MILLIS);
        let (searched_at, answered_at) = throttled.get_or_insert((now, now));
        let (mut pings, mut acks, mut read_ahead) = (0, Vec::new(), READ_AHEAD_BYTES);
        if now.since(*searched_at) >= SEARCH_MILLIS {
            let is_blocked = connection.pauses.blocks_packet();
            (pings, *searched_at) =
                (extract_packets(&mut connection.input, is_blocked, is_ping).len(), now);
            let session = connection.session.and_then(|slot| self.sessions.get(slot));
            if connection.pauses.contains(PauseReason::Subscribers)
                && session.is_some_and(|it| it.in_flight.unacknowledged() > 0)
            {
                acks = extract_packets(&mut connection.input, is_blocked, is_acknowledgement);
                read_ahead = ACKS_AHEAD_BYTES;
            }
            self.counters.other_packets_received += (pings + acks.len()) as u64;
            if connection.input.len() < read_ahead {
                self.effects.push(Effect::Resume { connection: id });
            } else if (1..=now.since(*answered_at))
                .contains(&u64::from(connection.keep_alive_millis / 3))
            {
                // A ping may be waiting behind input that must not be read yet.
                pings = pings.max(1);
            }
            if pings > 0 {
                *answered_at = now;
            }
        }
        let next = searched_at.plus(SEARCH_MILLIS);
        self.arm_connection_timer(id, next);
        for _ in 0..pings {
            self.outputs().send(slot_of(id), &Packet::PingResp);
        }
        acks.iter().for_each(|ack| self.handle_out_of_order(now, id, ack));
    }
}
