//! Tests of the planner with simulated clients. [`run`] checks each round's invariants.

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::planner::next_step;
use super::{Outcome, Pace, Step, is_balanced};

/// How a disconnected client reconnects.
#[derive(Clone, Copy, Debug)]
enum Habit {
    /// A Service picks a random broker after this many seconds.
    Random(i64),
    /// The same without delay, but the Service omits the last broker until this second.
    LateService(i64),
    Returns,
    StaysAway,
    /// This percentage returns to the same broker; the rest pick one at random.
    Mixed(u64),
    /// This percentage stays offline; the rest pick a broker at random.
    Loses(u64),
}

#[derive(Debug)]
struct Run {
    outcome: Outcome,
    clients: Vec<u64>,
    moved: u64,
    seconds: i64,
}

/// SplitMix64.
fn below(state: &mut u64, bound: u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ *state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed ^ mixed >> 31) % bound
}

/// When and where a client of this broker connects again.
fn arrival(
    habit: Habit,
    from: usize,
    brokers: u64,
    at: i64,
    seed: &mut u64,
) -> Option<(i64, usize)> {
    Some(match habit {
        Habit::Random(delay) => (at + delay, below(seed, brokers) as usize),
        Habit::LateService(until) => (at, below(seed, brokers - u64::from(at < until)) as usize),
        Habit::Mixed(percent) if below(seed, 100) >= percent => (at, below(seed, brokers) as usize),
        Habit::Returns | Habit::Mixed(_) => (at, from),
        Habit::Loses(percent) if below(seed, 100) >= percent => (at, below(seed, brokers) as usize),
        Habit::StaysAway | Habit::Loses(_) => return None,
    })
}

#[test]
fn the_default_rate_balances_a_million_clients_within_minutes() {
    let run = run(&[600_000, 600_000, 0], Habit::Random(1), 0, 0, 1);
    assert!(run.outcome == Outcome::Even && run.seconds < 900, "{} s", run.seconds);
}

/// Runs the planner every second until it finishes. Meanwhile up to `churn` clients connect and
/// disconnect at each broker.
fn run(start: &[u64], habit: Habit, rate: u32, churn: u64, mut seed: u64) -> Run {
    let (mut clients, brokers) = (start.to_vec(), start.len() as u64);
    let (mut ledger, mut away, mut moved) = (None, Vec::new(), 0);
    let pace = Pace { clients_per_second: rate, retries_moves: true };
    let rate = crate::rollout::drain_rate(rate, start.iter().sum());
    for second in 0..1_000_000 {
        away.extract_if(.., |(at, _)| *at <= second)
            .for_each(|(_, to): (i64, usize)| clients[to] += 1);
        for count in &mut clients {
            *count =
                (*count + below(&mut seed, churn + 1)).saturating_sub(below(&mut seed, churn + 1));
        }
        let now = Timestamp::UNIX_EPOCH + SignedDuration::from_secs(second);
        let moves = match next_step(&clients, ledger.as_ref(), pace, now) {
            Step::Wait => continue,
            Step::End(outcome) => return Run { outcome, clients, moved, seconds: second },
            Step::Round(moves, next) => {
                ledger = Some(next);
                moves
            }
        };
        assert!(!is_balanced(&clients), "{clients:?}: {moves:?}");
        assert!(moves.iter().map(|one| one.clients_per_second).sum::<u32>() <= rate, "{moves:?}");
        assert!(moves.iter().map(|one| one.clients).sum::<u32>() <= rate * 10, "{moves:?}");
        let share = clients.iter().sum::<u64>() / brokers;
        for one in moves {
            let count = u64::from(one.clients);
            assert!(count > 0 && clients[one.broker] >= share + count, "{clients:?}: {one:?}");
            clients[one.broker] -= count;
            moved += count;
            let again = |_| arrival(habit, one.broker, brokers, second, &mut seed);
            away.extend((0..count).filter_map(again));
        }
    }
    panic!("{start:?} with {habit:?} does not end");
}

#[test]
fn a_broker_is_balanced_within_a_fifth_of_its_share_or_within_ten_clients() {
    for even in [&[][..], &[500], &[0, 0, 0], &[15, 0, 0], &[80, 100, 120]] {
        assert!(is_balanced(even), "{even:?}");
        assert_eq!(run(even, Habit::Returns, 200, 0, 0).moved, 0);
    }
    for uneven in [&[16, 0, 0][..], &[79, 110, 111], &[90, 89, 121], &[u64::MAX, 0]] {
        assert!(!is_balanced(uneven), "{uneven:?}");
    }
}

#[test]
fn three_hundred_clients_are_balanced_a_few_rounds_after_a_rollout_or_a_scale_out() {
    for start in [&[90, 0, 212][..], &[214, 0, 88, 0, 0], &[32, 89, 0, 81, 100]] {
        for seed in 0..50 {
            let run = run(start, Habit::Random(0), 200, 0, seed);
            assert!(
                run.outcome == Outcome::Even && run.seconds <= 20,
                "{start:?}, {seed}: {run:?}"
            );
        }
    }
}

#[test]
fn rebalancing_waits_for_a_load_balancer_that_adds_the_new_broker_late() {
    let run = run(&[500, 500, 500, 0], Habit::LateService(120), 200, 0, 1);
    assert_eq!(run.outcome, Outcome::Even, "{run:?}");
}

#[test]
fn client_churn_neither_stops_useful_moves_nor_prolongs_useless_ones() {
    for seed in 0..10 {
        let start = [12_000, 3_000, 15_000];
        assert_eq!(run(&start, Habit::Random(1), 200, 10, seed).outcome, Outcome::Even, "{seed}");
        let run = run(&start, Habit::Returns, 200, 10, seed);
        assert!(run.outcome == Outcome::Stuck && run.moved < 3_000, "{seed}: {run:?}");
    }
}

#[test]
fn rebalancing_stops_when_small_client_losses_per_round_add_up() {
    for percent in [10, 20] {
        let run = run(&[15_000, 15_000, 0], Habit::Loses(percent), 200, 0, 1);
        let lost = 30_000 - run.clients.iter().sum::<u64>();
        assert!(run.outcome == Outcome::Missing(lost as u32) && lost < 1_200, "{run:?}");
    }
}

fn fleets() -> impl Strategy<Value = Vec<u64>> {
    prop::collection::vec(prop_oneof![Just(0), 0..30_u64, 0..1_500_u64], 2..=15)
}

fn rates() -> impl Strategy<Value = u32> {
    prop_oneof![1..10_u32, Just(200), Just(100_000)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_service_that_picks_at_random_ends_even(
        start in fleets(), rate in rates(), delay in 0..40_i64, seed: u64,
    ) {
        let run = run(&start, Habit::Random(delay), rate, 0, seed);
        prop_assert!(run.outcome == Outcome::Even && is_balanced(&run.clients), "{run:?}");
    }

    #[test]
    fn clients_that_return_to_their_broker_are_tried_four_times_with_a_few(
        start in fleets(), rate in rates(),
    ) {
        let run = run(&start, Habit::Returns, rate, 0, 0);
        prop_assert_eq!(run.outcome == Outcome::Even, is_balanced(&start));
        prop_assert!(run.moved <= 40 * start.len() as u64, "{run:?}");
    }

    #[test]
    fn clients_that_stay_away_end_it_after_the_first_few(start in fleets(), rate in 200..1_000_u32) {
        let run = run(&start, Habit::StaysAway, rate, 0, 0);
        prop_assert!(is_balanced(&start) || matches!(run.outcome, Outcome::Missing(_)), "{run:?}");
        prop_assert!(run.moved <= 10 * start.len() as u64, "{run:?}");
    }

    #[test]
    fn no_fleet_is_moved_in_circles(start in fleets(), rate in rates(), percent in 0..100_u64, seed: u64) {
        let run = run(&start, Habit::Mixed(percent), rate, 0, seed);
        prop_assert!(run.moved <= 2 * start.iter().sum::<u64>() + 40 * start.len() as u64, "{run:?}");
    }
}
