//! Brokers with simulated clocks, which decide once a second.

use broker_config::stream_address::Start;

use super::agreement::{DRIFT_MILLIS_MAX, UNCONFIRMED_GAP_MILLIS_MAX};
use super::*;
use crate::engine::random::Random;

const BEGIN: Millis = Millis(1_800_000_000_000);
const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const ERRORS: [i64; 9] =
    [0, 4_000, -4_000, 120_000, -120_000, 8 * DAY, -8 * DAY, 3_650 * DAY, -20_833 * DAY];
const LATENCY_MAX: u32 = 50;
const TOLERANCE: u64 = DRIFT_MILLIS_MAX + 2 * LATENCY_MAX as u64;

#[derive(Default)]
struct Broker {
    time: ClusterTime,
    is_up: bool,
    is_known: bool,
    /// The errors of the system clock and the monotonic clock.
    error: i64,
    origin: i64,
}

struct World {
    truth: Millis,
    /// The true time of the last boot.
    boot: u64,
    brokers: Vec<Broker>,
    random: Random,
}

impl World {
    fn new(errors: &[i64], seed: u64) -> Self {
        let brokers = errors.iter().map(|&error| Broker { error, ..Broker::default() }).collect();
        let mut world = Self { truth: BEGIN, boot: 0, brokers, random: Random::new(seed) };
        world.restart_all(0);
        world.run(2);
        world
    }

    fn pick(&mut self, count: usize) -> usize {
        self.random.below(count as u32) as usize
    }

    fn restart(&mut self, at: usize) {
        let (error, time) = (self.brokers[at].error, ClusterTime::default());
        time.install(self.brokers[at].time.calendar());
        self.brokers[at] = Broker { time, is_up: true, is_known: false, error, origin: error };
    }

    fn restart_all(&mut self, downtime: u64) {
        self.truth = self.truth.plus(downtime);
        (0..self.brokers.len()).for_each(|at| self.restart(at));
    }

    /// Boots a single broker's machine with this clock error.
    fn reboot(&mut self, downtime: i64, error: i64) {
        self.brokers[0].error = error;
        self.restart_all(downtime.unsigned_abs());
        self.boot = self.truth.0;
    }

    /// Runs with one round per minute.
    fn idle(&mut self, millis: i64) {
        for _ in 0..millis / 60_000 {
            self.truth = self.truth.plus(59_000);
            self.run(1);
        }
    }

    /// The true time and the ID of a new stream message.
    fn publish(&mut self) -> (Millis, u64) {
        self.run(1);
        self.brokers[0].time.record_applied(self.now(0));
        (self.truth, self.brokers[0].time.first_id(self.now(0)))
    }

    /// Whether a retention period of the message's true age plus `margin` includes it.
    fn retains(&self, (sent, id): (Millis, u64), margin: i64) -> bool {
        let (time, now) = (&self.brokers[0].time, self.now(0));
        let age = self.truth.since(sent).saturating_add_signed(margin);
        let is_stored = time.retention_end(id, age) > now;
        assert_eq!(is_stored, time.first_id_within(age, now) <= id);
        is_stored
    }

    fn up(&self) -> Vec<usize> {
        (0..self.brokers.len()).filter(|at| self.brokers[*at].is_up).collect()
    }

    fn now(&self, at: usize) -> Millis {
        self.brokers[at].time.at(shifted(self.truth, self.brokers[at].origin))
    }

    fn date_error(&self, at: usize) -> i64 {
        difference(self.brokers[at].time.date(self.now(at)), self.truth)
    }

    fn read(&mut self, at: usize) -> Reading {
        let [out, back] = [(); 2].map(|()| u64::from(self.random.below(LATENCY_MAX)));
        let end = Millis(out + back);
        let measured = |now: Millis| Interval::measured(Millis(now.0 - back), Millis(0), end, end);
        let system = measured(shifted(self.truth, self.brokers[at].error));
        Reading { system, time: self.brokers[at].is_known.then(|| measured(self.now(at))) }
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.truth = self.truth.plus(1_000);
            let up = self.up();
            let leader = up[self.pick(up.len())];
            up.into_iter().for_each(|at| self.decide(at, at == leader));
        }
    }

    fn decide(&mut self, at: usize, is_leader: bool) {
        let others = self.up().into_iter().filter(|other| *other != at);
        let peers: Vec<_> = others.map(|other| self.read(other)).collect();
        let (broker, now) = (&self.brokers[at], self.now(at));
        let calendar = broker.time.calendar();
        let round = Round {
            now,
            is_known: broker.is_known,
            system: Interval::measured(shifted(self.truth, broker.error), now, now, now),
            uptime: Some(Uptime { boot: self.boot, millis: self.truth.0 - self.boot }),
            peers: &peers,
            unresponsive: self.brokers.len() - 1 - peers.len(),
            is_leader,
            has_deadlines: true,
            calendar: &calendar,
        };
        let Some(adjustment) = round.decide() else { return };
        broker.time.adjust(shifted(self.truth, broker.origin), &adjustment);
        assert!(!broker.is_known || self.now(at) >= now, "time went backwards");
        self.brokers[at].is_known = true;
        if let Some(mark) = adjustment.mark {
            self.brokers.iter().for_each(|broker| broker.time.apply_mark(mark));
        }
    }
}

fn is_close(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= TOLERANCE
}

#[test]
fn one_wrong_clock_changes_neither_the_time_nor_the_date() {
    for seed in 0..100 {
        let mut errors = vec![0; if seed % 4 == 0 { 5 } else { 3 }];
        errors[0] = ERRORS[seed as usize % ERRORS.len()];
        let (mut world, mut lag) = (World::new(&errors, seed), 0);
        for _ in 0..40 {
            let (at, is_whole) = (world.pick(errors.len()), world.up().len() == errors.len());
            match world.pick(5) {
                0 | 1 => world.brokers[0].error = ERRORS[world.pick(ERRORS.len())],
                2 if is_whole => world.brokers[at].is_up = false,
                2 | 3 => world.restart(at),
                _ => {
                    let downtime = [0, 30_000, 30 * DAY][world.pick(3)];
                    world.restart_all(downtime.unsigned_abs());
                    world.brokers[at].is_up = world.pick(2) == 0;
                    world.run(2);
                    let after = difference(world.truth, world.now(world.up()[0]));
                    // Two clocks cannot tell a slow one from a short downtime.
                    let is_ambiguous = !world.brokers[at].is_up && world.brokers[0].error < 0;
                    let most = lag + if is_ambiguous { downtime + 65_000 } else { 0 };
                    assert!(is_close(after, after.clamp(0, most.max(0))), "seed {seed}: {after}");
                    lag = after;
                }
            }
            world.run(2);
            let knows_date = world.up().len() == errors.len() || lag.abs() < 200;
            for at in world.up() {
                assert!(is_close(difference(world.truth, world.now(at)), lag), "seed {seed}");
                assert!(!knows_date || is_close(world.date_error(at), 0), "seed {seed}");
            }
        }
    }
}

#[test]
fn when_all_clocks_jump_dates_follow_and_messages_keep_their_age() {
    for seed in 0..50 {
        let size = if seed % 2 == 0 { 1 } else { 3 };
        let mut world = World::new(&vec![ERRORS[seed as usize % ERRORS.len()]; size], seed);
        let mut messages: Vec<(Millis, u64)> = Vec::new();
        for _ in 0..10 {
            messages.push((world.truth, world.brokers[0].time.first_id(world.now(0))));
            let error = ERRORS[world.pick(ERRORS.len())];
            world.brokers.iter_mut().for_each(|broker| broker.error = error);
            if world.pick(2) == 0 {
                world.restart(0);
            }
            world.run(3);
            assert!(is_close(world.date_error(0), error), "seed {seed}");
            let (time, now) = (&world.brokers[0].time, world.now(0));
            assert!(time.id_millis(now) >= time.date(now), "a restored copy reuses no ID");
            for &(sent, id) in &messages {
                let (age, date) = (difference(now, time.time_of_id(id)), time.date_of_id(id));
                assert!(is_close(age, difference(world.truth, sent)), "seed {seed}");
                assert!(is_close(difference(date, sent), error), "seed {seed}");
                assert_eq!(time.start_id(Start::At(date.0 * 1_000), now), Some(id));
                assert_eq!(time.start_id(Start::Ago(age.unsigned_abs()), now), Some(id));
            }
        }
        assert!(messages.is_sorted_by(|a, b| a.1 < b.1), "seed {seed}");
    }
}

#[test]
fn a_single_broker_counts_overnight_and_weekend_downtime_and_the_full_age_of_a_backup() {
    for (downtime, is_restore) in [(DAY / 2, false), (3 * DAY, false), (400 * DAY, true)] {
        let mut world = World::new(&[0], 1);
        if is_restore {
            let mut calendar = world.brokers[0].time.calendar();
            calendar.clear_mark();
            world.brokers[0].time.install(calendar);
        }
        world.boot = 1;
        world.restart_all(downtime.unsigned_abs());
        world.run(1);
        assert!(is_close(difference(world.now(0), world.truth), 0), "{downtime}");
        assert!(is_close(world.date_error(0), 0), "{downtime}");
    }
}

#[test]
fn after_a_reboot_a_large_jump_of_a_single_clock_counts_as_a_short_downtime() {
    for error in ERRORS {
        let mut world = World::new(&[0], 1);
        let marked = world.brokers[0].time.calendar().latest;
        (world.boot, world.brokers[0].error) = (1, error);
        world.restart_all(60_000);
        world.run(1);
        let counted = (62_000 + error).clamp(0, UNCONFIRMED_GAP_MILLIS_MAX.cast_signed());
        assert!(is_close(difference(world.now(0), marked), counted), "{error}");
        assert!(is_close(world.date_error(0), error), "{error}");
    }
}

#[test]
fn a_broker_whose_monotonic_clock_drifts_or_pauses_catches_up() {
    for (pause, has_third) in [(300, true), (-300, true), (DAY, true), (DAY, false)] {
        let mut world = World::new(&[0; 3], 1);
        (world.brokers[0].origin, world.brokers[2].is_up) = (-pause, has_third);
        world.run(30);
        for at in world.up() {
            assert!(world.now(at).0.abs_diff(world.truth.0) < 100, "{pause}");
        }
        assert_eq!(world.brokers[0].time.calendar().offset(), 0);
    }
}

#[test]
fn a_fast_boot_clock_that_is_corrected_within_a_minute_moves_no_deadline() {
    for error in [HOUR, 3 * DAY, 3_650 * DAY] {
        for downtime in [30_000, DAY] {
            let mut world = World::new(&[0], 1);
            world.reboot(downtime, error);
            world.run(50);
            world.brokers[0].error = 0;
            world.run(if downtime < HOUR { 1 } else { 10 });
            assert!(world.brokers[0].is_known);
            assert!(is_close(difference(world.now(0), world.truth), 0), "{error}");
        }
    }
}

#[test]
fn retention_never_counts_a_corrected_boot_clock_and_eventually_counts_all_downtime() {
    for seed in 0..60 {
        let mut world = World::new(&[0], seed);
        let mut messages = vec![world.publish()];
        for _ in 0..4 {
            let downtime = [30_000, DAY / 2, 30 * DAY][world.pick(3)];
            let error = [0, HOUR, 3 * DAY, 3_650 * DAY, -downtime, -20_000 * DAY][world.pick(6)];
            world.reboot(downtime, error);
            world.idle(HOUR / 6);
            messages.push(world.publish());
            assert!(messages.iter().all(|it| world.retains(*it, 5_000)), "seed {seed}");
            world.brokers[0].error = 0;
            let running = [HOUR / 6, 2 * HOUR][world.pick(2)];
            world.idle(running);
        }
        for &(sent, id) in &messages {
            let ago = |millis| world.brokers[0].time.start_id(Start::Ago(millis), world.now(0));
            let age = world.truth.since(sent);
            assert!((ago(age + 5_000)..ago(age - 5_000)).contains(&Some(id)), "seed {seed}");
        }
        world.idle(DAY + HOUR);
        for message in messages {
            assert!(world.retains(message, 5_000), "seed {seed}");
            assert!(!world.retains(message, -5_000), "seed {seed}");
        }
    }
}

#[test]
fn retention_ignores_a_clock_that_is_wrong_until_the_next_reboot() {
    for (error, running) in [(3 * DAY, HOUR / 2), (3_650 * DAY, DAY / 2), (-20_000 * DAY, 2 * DAY)]
    {
        let mut world = World::new(&[0], 1);
        let is_confirmed = |world: &World| world.brokers[0].time.is_date_confirmed(world.now(0));
        let message = world.publish();
        world.reboot(HOUR, error);
        world.idle(running);
        assert!(error < 0 || !is_confirmed(&world), "{error}");
        world.reboot(HOUR, 0);
        world.idle(DAY + HOUR);
        assert!(world.retains(message, 5_000) && !world.retains(message, -5_000), "{error}");
        assert!(is_confirmed(&world), "{error}");
    }
}

#[test]
fn a_clock_that_lags_by_seconds_is_no_reason_to_trust_one_that_is_a_day_ahead() {
    let mut world = World::new(&[0; 3], 1);
    (world.brokers[0].error, world.brokers[1].error) = (-9_000, DAY);
    world.restart_all(0);
    world.brokers[2].is_up = false;
    world.run(2);
    let broker = &world.brokers[0];
    assert!(broker.is_known && broker.time.at(shifted(world.truth, broker.origin)) <= world.truth);
}
