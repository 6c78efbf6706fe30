//! Memory backpressure: pauses the heaviest publishers while memory is low.

use crate::codec::packet::Packet;
use crate::connection::PauseReason;
use crate::engine::Engine;
use crate::engine::split_borrows::Backpressure;
use crate::memory_budget::Pressure;
use crate::types::{ConnectionId, Millis};

/// The bytes per interval below which pausing the remaining publishers would free nothing.
const LIGHT_BYTES_MAX: u64 = 16 << 10;

/// Tracks publishers while memory is low.
#[derive(Debug, Default)]
pub(in crate::engine) struct PressureState {
    level: Pressure,
    /// Connections that have published in this interval.
    publishers: Vec<ConnectionId>,
    /// Paused connections.
    paused: Vec<ConnectionId>,
}

impl Engine {
    /// Sets the memory pressure level. The driver calls it on each change, and after each interval
    /// while memory is low. Publishers at or above the average volume are then paused until memory
    /// recovers. Every call, at any level, updates [`Counters::buffered_bytes`](crate::engine::Counters).
    pub fn set_pressure(&mut self, now: Millis, pressure: Pressure) {
        self.pressure.level = pressure;
        self.counters.buffered_bytes = self.connections.buffered_bytes();
        if pressure == Pressure::None {
            self.resume_paused_publishers(now);
        } else {
            self.backpressure().pause_heaviest_publishers();
        }
        let pressed = self.pressure.paused.iter().filter_map(|id| self.connections.get(*id));
        self.counters.paused_input_bytes = pressed.map(|waits| waits.input.capacity() as u64).sum();
    }

    fn resume_paused_publishers(&mut self, now: Millis) {
        for id in std::mem::take(&mut self.pressure.publishers) {
            if let Some(connection) = self.connections.get_mut(id) {
                connection.pressure_bytes = 0;
            }
        }
        for id in std::mem::take(&mut self.pressure.paused) {
            self.resume_input(now, id, PauseReason::MemoryPressure);
        }
    }
}

impl Backpressure<'_> {
    /// Charges a PUBLISH to its sender while memory is low.
    #[inline]
    pub(in crate::engine) fn apply_pressure(
        &mut self,
        id: ConnectionId,
        packet: &Packet<'_>,
        bytes: usize,
    ) {
        if self.pressure.level != Pressure::None && matches!(packet, Packet::Publish(_)) {
            self.count_publisher(id, bytes);
        }
    }

    fn count_publisher(&mut self, id: ConnectionId, bytes: usize) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.pressure_bytes == 0 {
            self.pressure.publishers.push(id);
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        connection.pressure_bytes = connection.pressure_bytes.saturating_add(bytes);
    }

    fn pause_heaviest_publishers(&mut self) {
        let publishers = std::mem::take(&mut self.pressure.publishers);
        let bytes =
            |id: &ConnectionId| self.connections.get(*id).map_or(0, |c| c.pressure_bytes.into());
        let total: u64 = publishers.iter().map(bytes).sum();
        let average = total / publishers.len().max(1) as u64;
        let are_light = total < LIGHT_BYTES_MAX && self.pressure.level == Pressure::Slow;
        for id in publishers {
            let Some(connection) = self.connections.get_mut(id) else { continue };
            let published = std::mem::take(&mut connection.pressure_bytes);
            if !are_light && u64::from(published) >= average && !connection.is_closing() {
                connection.pauses.insert(PauseReason::MemoryPressure);
                self.pressure.paused.push(id);
                self.counters.pressure_pauses += 1;
            }
        }
    }
}
