//! Decides how long the proposer gathers proposals before its next round. Pure.
//!
//! A round costs a network round trip and an `fsync` on each broker, however little it carries. A
//! round with few commands causes no delay, because their clients may be waiting for each result.

use std::time::Duration;

use broker_core::cluster_state::Outcome;
use broker_core::engine::CommitLevel;
use broker_core::state::OperationOutcome;

use crate::inter_thread::Traffic;

/// Rounds with at most this many commands cause no delay. That covers one synchronous publisher and
/// its subscriber.
const FEW_COMMANDS_MAX: usize = 2;

/// The delay per additional command, up to [`PERIOD_MAX`].
const COMMAND_STEP: Duration = Duration::from_millis(1);

/// The longest time from the start of one round to the next that a client may be waiting for.
const PERIOD_MAX: Duration = Duration::from_millis(5);

/// Rounds that attach at most this many clients cause no delay.
const FEW_CONNECTS_MAX: usize = 1;

/// Like [`COMMAND_STEP`], per attached client. It batches the operations of a reconnect storm.
const CONNECT_STEP: Duration = Duration::from_micros(250);

/// Maximum of that delay, which bounds the added latency for connected publishers.
const CONNECT_PERIOD_MAX: Duration = Duration::from_millis(2);

/// The delay after a round that several brokers share. They all receive its result at about the
/// same time, so their next proposals share a round too.
const SHARED_DELAY: Duration = Duration::from_millis(1);

/// How much longer the leader waits for the followers that took part in the last round.
const FOLLOWER_DELAY: Duration = Duration::from_millis(2);

/// The period of a fleet's rounds, if no client waits for each result.
const FLEET_PERIOD: Duration = Duration::from_millis(10);

/// Like [`SHARED_DELAY`], for such a fleet. The round itself takes the rest of the period.
const FLEET_DELAY: Duration = Duration::from_millis(7);

/// The proposals of a round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Gathered {
    /// Their highest level.
    level: Option<CommitLevel>,
    /// Those that followers have forwarded.
    followers: usize,
    /// Those that may have waited for long, and so are no sign of load.
    lingering: usize,
}

impl Gathered {
    pub(super) fn add(&mut self, level: CommitLevel, is_forwarded: bool) {
        self.level = self.level.max(Some(level));
        self.followers += usize::from(is_forwarded);
        self.lingering += usize::from(level == CommitLevel::Eventually);
    }

    /// How long the proposals wait for one that needs a round of its own.
    pub(super) const fn linger(self) -> Duration {
        match self.level {
            Some(CommitLevel::Eventually) => Duration::from_millis(200),
            Some(CommitLevel::Later) => Duration::from_millis(10),
            _ => Duration::ZERO,
        }
    }
}

/// A completed round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Completed<'a> {
    pub(super) outcomes: &'a [Outcome],
    pub(super) duration: Duration,
    pub(super) traffic: Traffic,
    pub(super) is_forwarded: bool,
    pub(super) gathered: Gathered,
    /// The other brokers that are connected.
    pub(super) peers: usize,
}

/// The delay before the next round, counted from the end of the last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BatchDelay {
    minimum: Duration,
    /// The followers that the leader waits for.
    followers: usize,
    /// The longer delay and its followers, which apply until a more urgent proposal arrives.
    for_fleet: Option<(Duration, usize)>,
}

impl BatchDelay {
    pub(super) fn after_round(round: Completed<'_>) -> Self {
        let steps =
            |count: usize, few| u32::try_from(count.saturating_sub(few)).unwrap_or(u32::MAX);
        let connects = steps(round.outcomes.iter().map(count_attachments).sum(), FEW_CONNECTS_MAX);
        let Traffic { has_fleet, has_waiting_client } = round.traffic;
        let period = match has_fleet {
            true => PERIOD_MAX,
            false => COMMAND_STEP.saturating_mul(steps(
                round.outcomes.len(),
                FEW_COMMANDS_MAX + round.gathered.lingering,
            )),
        };
        let period = period.max(CONNECT_STEP.saturating_mul(connects).min(CONNECT_PERIOD_MAX));
        let left = |period: Duration| period.saturating_sub(round.duration);
        let minimum = match round.is_forwarded || round.gathered.followers > 0 {
            _ if period.is_zero() => return Self::default(),
            true => period.min(SHARED_DELAY),
            false => left(period.min(PERIOD_MAX)),
        };
        // Waiting for every follower brings one that has missed a round back in step.
        let for_fleet = match round.peers {
            0 => (left(FLEET_PERIOD), 0),
            peers => (FLEET_DELAY, if round.is_forwarded { 0 } else { peers }),
        };
        // Followers with a fleet do not return within the short delay.
        let followers = if has_fleet { 0 } else { round.gathered.followers };
        Self {
            minimum,
            followers,
            for_fleet: (has_fleet && !has_waiting_client).then_some(for_fleet),
        }
    }

    /// The delay for a round with these proposals.
    pub(super) fn for_round(self, next: Gathered) -> Duration {
        let for_fleet = self.for_fleet.filter(|_| next.level <= Some(CommitLevel::Committed));
        let (delay, followers) = for_fleet.unwrap_or((self.minimum, self.followers));
        delay + if next.followers < followers { FOLLOWER_DELAY } else { Duration::ZERO }
    }
}

/// Counts the clients that attached to their sessions.
fn count_attachments(outcome: &Outcome) -> usize {
    let Outcome::Sessions { outcomes } = outcome else { return 0 };
    outcomes.iter().filter(|it| matches!(it, OperationOutcome::Attached { .. })).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLEET: Traffic = Traffic { has_fleet: true, has_waiting_client: false };

    impl BatchDelay {
        /// The delay for a publish, once this many followers have forwarded their proposals.
        fn with_followers(self, followers: usize) -> Duration {
            self.for_round(Gathered {
                level: Some(CommitLevel::Committed),
                followers,
                lingering: 0,
            })
        }
    }

    fn after(commands: usize, round: Completed<'_>) -> BatchDelay {
        BatchDelay::after_round(Completed { outcomes: &vec![Outcome::Retained; commands], ..round })
    }

    #[test]
    fn the_batch_delay_grows_with_the_commands_per_round_and_is_zero_for_few() {
        let millis = |commands| after(commands, Completed::default()).with_followers(0).as_millis();
        assert_eq!([0, 1, 2, 3, 5, 7, 800].map(millis), [0, 0, 0, 1, 3, 5, 5]);
    }

    #[test]
    fn heavy_load_uses_the_full_batch_period_including_the_commit_time() {
        for (millis, left) in [(2, 8), (20, 0)] {
            let duration = Duration::from_millis(millis);
            let round = Completed { traffic: FLEET, duration, ..Completed::default() };
            assert_eq!(after(1, round).with_followers(0).as_millis(), left);
        }
    }

    fn led(followers: usize, traffic: Traffic) -> Completed<'static> {
        let gathered = Gathered { followers, ..Gathered::default() };
        Completed { gathered, traffic, peers: 2, ..Completed::default() }
    }

    #[test]
    fn a_fleet_does_not_delay_a_waiting_client_or_a_connect() {
        let waiting = Traffic { has_waiting_client: true, ..FLEET };
        assert_eq!(after(9, led(2, waiting)).with_followers(0), SHARED_DELAY);
        let mut connect = Gathered::default();
        connect.add(CommitLevel::AppliedHere, false);
        assert_eq!(after(9, led(2, FLEET)).for_round(connect), SHARED_DELAY);
    }

    #[test]
    fn a_fleets_round_waits_for_a_follower_that_missed_the_last_one() {
        let delay = after(9, led(1, FLEET));
        assert!(delay.with_followers(1) > FLEET_DELAY);
        assert_eq!(delay.with_followers(2), FLEET_DELAY);
    }

    #[test]
    fn acknowledgements_that_share_a_lone_messages_round_cause_no_delay() {
        let mut gathered = Gathered::default();
        (0..5).for_each(|_| gathered.add(CommitLevel::Eventually, false));
        assert_eq!(after(6, Completed { gathered, ..Completed::default() }), BatchDelay::default());
    }

    #[test]
    fn concurrent_connects_are_batched_and_a_single_connect_is_not_delayed() {
        let micros = [0, 1, 2, 5, 9, 900].map(|count| {
            let attached = OperationOutcome::Attached { attachment: 1, session_present: true };
            let outcomes = [vec![attached; count], vec![OperationOutcome::Done]].concat();
            let outcomes = &[Outcome::Sessions { outcomes }];
            BatchDelay::after_round(Completed { outcomes, ..Completed::default() })
                .with_followers(0)
                .as_micros()
        });
        assert_eq!(micros, [0, 0, 250, 1000, 2000, 2000]);
    }

    #[test]
    fn a_busy_leader_waits_for_its_followers_and_no_longer_than_they_do() {
        let leader = led(2, Traffic::default());
        let follower =
            after(9, Completed { is_forwarded: true, ..Completed::default() }).with_followers(0);
        assert!(after(9, leader).with_followers(1) > follower);
        assert_eq!(after(9, leader).with_followers(2), follower);
        assert_eq!(after(2, leader).with_followers(0), Duration::ZERO);
    }
}
