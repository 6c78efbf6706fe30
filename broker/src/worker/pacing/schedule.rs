//! Decides how long a worker pauses between two iterations. Pure.

use std::time::{Duration, Instant};

/// The shortest interval between two wake-ups for sockets, and so the longest added delay.
const PERIOD: Duration = Duration::from_micros(900);
/// Pacing lasts while about this many different connections send within each [`WINDOW`]. Fewer are
/// never delayed, whatever their rate, because each may wait for a response before it sends again.
const CONNECTIONS_MIN: u32 = 128;
const WINDOW: Duration = Duration::from_millis(100);
/// The connections of a window are counted in a bitmap of this many words.
const WORDS: usize = 16;

#[derive(Debug)]
pub(super) struct Schedule {
    seen: [u64; WORDS],
    window_began: Instant,
    is_paced: bool,
    woke_at: Instant,
}

impl Schedule {
    pub(super) const fn new(now: Instant) -> Self {
        Self { seen: [0; WORDS], window_began: now, is_paced: false, woke_at: now }
    }

    /// Notes input from the connection in this slot.
    pub(super) const fn note_input(&mut self, slot: usize) {
        self.seen[slot / 64 % WORDS] |= 1 << (slot % 64);
    }

    pub(super) fn woke(&mut self, now: Instant) {
        self.woke_at = now;
        let length = now.duration_since(self.window_began);
        if length >= WINDOW {
            let count: u32 = std::mem::take(&mut self.seen).iter().map(|it| it.count_ones()).sum();
            self.is_paced = count >= CONNECTIONS_MIN && length < 2 * WINDOW;
            self.window_began = now;
        }
    }

    /// How long a worker that has run out of work ignores its sockets.
    pub(super) fn pause(&self, now: Instant) -> Option<Duration> {
        (self.woke_at + PERIOD).checked_duration_since(now).filter(|_| self.is_paced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The schedule after 1,000 inputs from this many connections, and the time at its end.
    fn after(connections: usize, length: Duration) -> (Schedule, Instant) {
        let began = Instant::now();
        let mut schedule = Schedule::new(began);
        (0..1_000).for_each(|number| schedule.note_input(number % connections));
        schedule.woke(began + length);
        (schedule, began + length)
    }

    #[test]
    fn only_a_worker_with_many_active_connections_pauses() {
        for (connections, length, pause) in
            [(500, WINDOW, Some(PERIOD)), (50, WINDOW, None), (500, 10 * WINDOW, None)]
        {
            let (schedule, now) = after(connections, length);
            assert_eq!(schedule.pause(now), pause, "{connections} in {length:?}");
        }
    }

    #[test]
    fn work_shortens_the_pause_and_a_quiet_window_ends_it() {
        let (mut schedule, now) = after(500, WINDOW);
        assert_eq!(schedule.pause(now + PERIOD / 3), Some(PERIOD * 2 / 3));
        assert_eq!(schedule.pause(now + 2 * PERIOD), None);
        schedule.woke(now + WINDOW);
        assert_eq!(schedule.pause(now + WINDOW), None);
    }
}
