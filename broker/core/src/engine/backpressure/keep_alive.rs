//! Answers the pings of a client whose input stays paused, so that it does not reconnect.

use crate::codec::packet::Packet;
use crate::connection::{packet_ends, slot_of};
use crate::engine::{Effect, Engine};
use crate::types::{ConnectionId, Millis};

/// The interval between searches of paused input.
const SEARCH_MILLIS: u64 = 500;
/// A paused connection is read while less input is buffered.
const READ_AHEAD_BYTES: usize = 16 * 1024;
/// Spec: MQTT 5.0 section 3.12.
const PINGREQ: [u8; 2] = [0xC0, 0];

/// Removes the PINGREQ packets, except a first one that is blocked. Returns their count.
fn take_pings(input: &mut Vec<u8>, is_blocked: bool) -> usize {
    let starts = [0].into_iter().chain(packet_ends(input)).skip(is_blocked.into());
    let pings = Vec::from_iter(starts.filter(|at| input.get(*at..at + 2) == Some(&PINGREQ)));
    for (count, at) in pings.iter().enumerate() {
        let end = pings.get(count + 1).copied().unwrap_or(input.len());
        input.copy_within(at + 2..end, at - 2 * count);
    }
    input.truncate(input.len() - 2 * pings.len());
    pings.len()
}

impl Engine {
    /// Call it when a connection pauses, and when its timer fires.
    #[cold]
    pub(in crate::engine) fn keep_paused_alive(&mut self, now: Millis, id: ConnectionId) {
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
        let mut pings = 0;
        if now.since(*searched_at) >= SEARCH_MILLIS {
            (pings, *searched_at) =
                (take_pings(&mut connection.input, connection.pauses.blocks_packet()), now);
            self.counters.other_packets_received += pings as u64;
            if connection.input.len() < READ_AHEAD_BYTES {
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
        self.arm_connection(id, next);
        for _ in 0..pings {
            self.outputs().send(slot_of(id), &Packet::PingResp);
        }
    }
}
