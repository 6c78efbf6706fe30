//! Decides how long a worker pauses between two iterations. Pure.

use std::time::{Duration, Instant};

use broker_cluster::inter_thread::Traffic;

/// The shortest interval between two wake-ups for sockets, and so the longest added delay.
const PERIOD: Duration = Duration::from_micros(900);
/// Pacing lasts while about this many different connections send within each [`WINDOW`], or half as
/// many that were silent in the previous one. Fewer are never delayed, whatever their rate, because
/// each may wait for a response before it sends again.
const CONNECTIONS_MIN: u32 = 128;
/// This many previously silent connections with proposals in a window are a *fleet*, whose messages
/// can share commits.
const FLEET_MIN: u32 = 10;
/// A connection with this many proposals in a window may be waiting for each result.
const WAITING_MIN: u8 = 4;
const WINDOW: Duration = Duration::from_millis(100);
/// The connections of a window are counted in a bitmap of this many words.
const WORDS: usize = 16;

/// The connections that were active in this window and in the previous one.
#[derive(Debug, Default)]
struct Activity {
    current: [u64; WORDS],
    previous: [u64; WORDS],
}

impl Activity {
    const fn record(&mut self, slot: usize) {
        self.current[slot / 64 % WORDS] |= 1 << (slot % 64);
    }

    /// Ends the window. Returns its active connections, and how many of them were silent before.
    fn end_window(&mut self) -> (u32, u32) {
        let current = std::mem::take(&mut self.current);
        let previous = std::mem::replace(&mut self.previous, current);
        let new = current.iter().zip(previous).map(|(now, before)| (now & !before).count_ones());
        (current.iter().map(|it| it.count_ones()).sum(), new.sum())
    }
}

#[derive(Debug)]
pub(super) struct Schedule {
    input: Activity,
    proposals: Activity,
    /// By hash, the connection that proposed last in this window, and how often it did.
    repeats: [(u8, u8); 64 * WORDS],
    window_began: Instant,
    is_paced: bool,
    pub(super) traffic: Traffic,
    woke_at: Instant,
}

impl Schedule {
    pub(super) fn new(now: Instant) -> Self {
        let (input, proposals, is_paced, traffic) = Default::default();
        let repeats = [(0, 0); _];
        Self { input, proposals, repeats, window_began: now, is_paced, traffic, woke_at: now }
    }

    /// Notes input from the connection in this slot.
    pub(super) const fn record_input(&mut self, slot: usize) {
        self.input.record(slot);
    }

    /// Notes that its input has caused a proposal.
    pub(super) const fn record_proposal(&mut self, slot: usize) {
        self.proposals.record(slot);
        let (tag, known) = ((slot / (64 * WORDS)) as u8, &mut self.repeats[slot % (64 * WORDS)]);
        *known = (tag, if known.0 == tag { known.1.saturating_add(1) } else { 1 });
        self.traffic.has_waiting_client |= known.1 >= WAITING_MIN;
    }

    pub(super) fn on_wake(&mut self, now: Instant) {
        self.woke_at = now;
        let length = now.duration_since(self.window_began);
        if length >= WINDOW {
            let is_current = length < 2 * WINDOW;
            let (all, new) = self.input.end_window();
            self.is_paced = is_current && all.max(2 * new) >= CONNECTIONS_MIN;
            let (all, new) = self.proposals.end_window();
            self.traffic = Traffic {
                has_fleet: is_current && (new >= FLEET_MIN || all >= CONNECTIONS_MIN),
                has_waiting_client: is_current && self.repeats.iter().any(|it| it.1 >= WAITING_MIN),
            };
            self.repeats.fill((0, 0));
            self.window_began = now;
        }
    }

    /// How long a worker that has run out of work ignores its sockets.
    pub(super) fn pause_duration(&self, now: Instant) -> Option<Duration> {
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
        (0..1_000).for_each(|number| schedule.record_input(number % connections));
        schedule.on_wake(began + length);
        (schedule, began + length)
    }

    #[test]
    fn only_a_worker_with_many_active_connections_pauses() {
        for (connections, length, pause) in
            [(500, WINDOW, Some(PERIOD)), (50, WINDOW, None), (500, 10 * WINDOW, None)]
        {
            let (schedule, now) = after(connections, length);
            assert_eq!(schedule.pause_duration(now), pause, "{connections} in {length:?}");
        }
    }

    #[test]
    fn only_previously_idle_connections_with_proposals_are_detected_as_a_fleet() {
        let (mut schedule, now) = after(500, WINDOW);
        assert!(schedule.is_paced && !schedule.traffic.has_fleet);
        for (windows, first, is_fleet) in [(1, 0, true), (2, 0, false), (3, 100, true)] {
            for slot in first..first + 80 {
                schedule.record_input(slot);
                schedule.record_proposal(slot);
            }
            schedule.on_wake(now + windows * WINDOW);
            assert_eq!((schedule.traffic.has_fleet, schedule.is_paced), (is_fleet, first > 0));
        }
    }

    #[test]
    fn a_client_that_publishes_in_a_loop_is_detected_within_a_fleet_until_it_stops() {
        let began = Instant::now();
        let mut schedule = Schedule::new(began);
        for (window, has_waiting_client) in (1..).zip([false, true, false]) {
            for device in 0..5_000 {
                schedule.record_proposal(device);
                if has_waiting_client && device % 200 == 0 {
                    schedule.record_proposal(7);
                }
            }
            schedule.on_wake(began + window * WINDOW);
            assert_eq!(schedule.traffic, Traffic { has_fleet: true, has_waiting_client });
        }
    }

    #[test]
    fn work_shortens_the_pause_and_a_quiet_window_ends_it() {
        let (mut schedule, now) = after(500, WINDOW);
        assert_eq!(schedule.pause_duration(now + PERIOD / 3), Some(PERIOD * 2 / 3));
        assert_eq!(schedule.pause_duration(now + 2 * PERIOD), None);
        schedule.on_wake(now + WINDOW);
        assert_eq!(schedule.pause_duration(now + WINDOW), None);
    }
}
