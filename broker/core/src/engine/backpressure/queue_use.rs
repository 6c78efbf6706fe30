//! Measures how full the in-memory queues are, without visiting every session.

use crate::engine::Engine;
use crate::engine::deliver::queue_limits;
use crate::session::{QueueLimits, SessionSlot, Sessions};

fn percent(used: u64, limit: u64) -> u64 {
    used.saturating_mul(100) / limit.max(1)
}

impl Sessions {
    fn queue_percent(&self, slot: SessionSlot, limits: QueueLimits) -> u64 {
        self.get(slot).map_or(0, |it| {
            percent(it.queue.len() as u64, limits.messages_max as u64)
                .max(percent(it.queue.bytes() as u64, limits.bytes_max as u64))
        })
    }

    /// Tracks the fullest queue. After that one drains, the next queue to grow replaces it.
    pub(in crate::engine) fn note_queue_growth(&mut self, slot: SessionSlot, limits: QueueLimits) {
        if slot != self.fullest_queue
            && self.queue_percent(slot, limits) > self.queue_percent(self.fullest_queue, limits)
        {
            self.fullest_queue = slot;
        }
    }
}

impl Engine {
    /// Updates [`Counters::queue_used_percent`](crate::engine::Counters).
    #[inline]
    pub fn measure_queues(&mut self) {
        let (config, totals) = (&self.config, &mut self.counters);
        totals.queue_used_percent = match totals.queued_messages {
            0 => [0; 2],
            messages => [
                self.sessions.queue_percent(self.sessions.fullest_queue, queue_limits(config)),
                percent(totals.queued_bytes + totals.in_flight_bytes, config.queued_bytes_share)
                    .max(percent(messages, config.queued_messages_share)),
            ],
        };
    }
}
