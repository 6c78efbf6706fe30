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

/// What the next round contains so far.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gathered {
    /// The highest level of its proposals. Forwarded ones are above [`CommitLevel::Committed`].
    pub(super) level: CommitLevel,
    /// The proposals that followers have forwarded.
    pub(super) followers: usize,
}

impl Gathered {
    pub(super) const NOTHING: Self = Self { level: CommitLevel::Eventually, followers: 0 };

    /// How long the proposals wait for one that needs a round of its own.
    pub(super) const fn linger(self) -> Duration {
        match self.level {
            CommitLevel::Eventually => Duration::from_millis(200),
            CommitLevel::Later => Duration::from_millis(10),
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
    /// On the leader: the followers that took part.
    pub(super) followers: usize,
}

/// The delay before the next round, counted from the end of the last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BatchDelay {
    minimum: Duration,
    /// The longer delay that applies until a more urgent proposal arrives.
    for_fleet: Option<Duration>,
    /// The followers that took part in the last round, and whether they probably serve a fleet.
    followers: usize,
    has_fleet: bool,
}

impl BatchDelay {
    pub(super) fn after_round(round: Completed<'_>) -> Self {
        let steps =
            |count: usize, few| u32::try_from(count.saturating_sub(few)).unwrap_or(u32::MAX);
        let connects = steps(round.outcomes.iter().map(count_attachments).sum(), FEW_CONNECTS_MAX);
        let Traffic { has_fleet, has_waiting_client } = round.traffic;
        let period = match has_fleet {
            true => PERIOD_MAX,
            false => COMMAND_STEP.saturating_mul(steps(round.outcomes.len(), FEW_COMMANDS_MAX)),
        };
        let period = period.max(CONNECT_STEP.saturating_mul(connects).min(CONNECT_PERIOD_MAX));
        let (minimum, for_fleet) = match round.is_forwarded || round.followers > 0 {
            _ if period.is_zero() => return Self::default(),
            true => (period.min(SHARED_DELAY), FLEET_DELAY),
            false => [period.min(PERIOD_MAX), FLEET_PERIOD]
                .map(|it| it.saturating_sub(round.duration))
                .into(),
        };
        let for_fleet = (has_fleet && !has_waiting_client).then_some(for_fleet);
        Self { minimum, for_fleet, followers: round.followers, has_fleet }
    }

    /// The delay for the next round, once `elapsed` has passed since the last. The leader waits for
    /// followers only if they are about to arrive.
    pub(super) fn for_round(self, next: Gathered, elapsed: Duration) -> Duration {
        let for_fleet = self.for_fleet.filter(|_| next.level <= CommitLevel::Committed);
        let are_fleets_due = for_fleet.is_some() || elapsed + SHARED_DELAY >= FLEET_DELAY;
        match next.followers < self.followers {
            true if are_fleets_due => FLEET_DELAY + FOLLOWER_DELAY,
            true if !self.has_fleet => self.minimum + FOLLOWER_DELAY,
            _ => for_fleet.unwrap_or(self.minimum),
        }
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
            let level =
                if followers > 0 { CommitLevel::AppliedHere } else { CommitLevel::Committed };
            self.for_round(Gathered { level, followers }, Duration::ZERO)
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

    #[test]
    fn a_fleet_does_not_delay_a_waiting_client_a_connect_or_an_early_follower() {
        let round = Completed { traffic: FLEET, followers: 2, ..Completed::default() };
        assert!(after(9, round).with_followers(0) >= FLEET_DELAY);
        let traffic = Traffic { has_waiting_client: true, ..FLEET };
        assert_eq!(after(9, Completed { traffic, ..round }).with_followers(0), SHARED_DELAY);
        let connect = Gathered { level: CommitLevel::AppliedHere, followers: 0 };
        assert_eq!(after(9, round).for_round(connect, Duration::ZERO), SHARED_DELAY);
        assert_eq!(after(9, round).with_followers(1), SHARED_DELAY);
    }

    #[test]
    fn the_fleets_of_two_followers_share_a_round_even_if_the_leader_has_no_clients() {
        let delay = after(9, Completed { followers: 2, ..Completed::default() });
        let is_waiting = [1, 2].map(|followers| {
            delay.for_round(Gathered { level: CommitLevel::AppliedHere, followers }, FLEET_DELAY)
                > FLEET_DELAY
        });
        assert_eq!(is_waiting, [true, false]);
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
        let leader = Completed { followers: 2, ..Completed::default() };
        let follower =
            after(9, Completed { is_forwarded: true, ..Completed::default() }).with_followers(0);
        assert!(after(9, leader).with_followers(1) > follower);
        assert_eq!(after(9, leader).with_followers(2), follower);
        assert_eq!(after(2, leader).with_followers(0), Duration::ZERO);
    }
}
