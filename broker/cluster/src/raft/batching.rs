//! Decides how long the proposer gathers proposals before its next round. Pure.
//!
//! A round costs a network round trip and an `fsync` on each broker, however little it carries. A
//! round with few commands causes no delay, because their clients may be waiting for each result.

use std::time::Duration;

use broker_core::cluster_state::Outcome;
use broker_core::state::OperationOutcome;

/// Rounds with at most this many commands cause no delay. That covers one synchronous publisher and
/// its subscriber.
const FEW_COMMANDS_MAX: usize = 2;

/// The delay per additional command, up to [`PERIOD_MAX`].
const COMMAND_STEP: Duration = Duration::from_millis(1);

/// The longest time from the start of one round to the next that batching causes.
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

/// A completed round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Completed<'a> {
    pub(super) outcomes: &'a [Outcome],
    pub(super) duration: Duration,
    /// Whether it had messages of a fleet, whose devices do not wait for each other.
    pub(super) has_fleet: bool,
    pub(super) is_forwarded: bool,
    /// On the leader: the followers that took part.
    pub(super) followers: usize,
}

/// The delay before the next round, counted from the end of the last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BatchDelay {
    minimum: Duration,
    followers: usize,
}

impl BatchDelay {
    pub(super) fn after_round(round: Completed<'_>) -> Self {
        let steps =
            |count: usize, few| u32::try_from(count.saturating_sub(few)).unwrap_or(u32::MAX);
        let connects = steps(round.outcomes.iter().map(count_attachments).sum(), FEW_CONNECTS_MAX);
        let period = match round.has_fleet {
            true => PERIOD_MAX,
            false => COMMAND_STEP.saturating_mul(steps(round.outcomes.len(), FEW_COMMANDS_MAX)),
        };
        let period = period.max(CONNECT_STEP.saturating_mul(connects).min(CONNECT_PERIOD_MAX));
        match round.is_forwarded || round.followers > 0 {
            _ if period.is_zero() => Self::default(),
            true => Self { minimum: period.min(SHARED_DELAY), followers: round.followers },
            false => Self {
                minimum: period.min(PERIOD_MAX).saturating_sub(round.duration),
                followers: 0,
            },
        }
    }

    /// The delay, once this many followers have forwarded their proposals.
    pub(super) fn with_followers(self, followers: usize) -> Duration {
        self.minimum + if followers < self.followers { FOLLOWER_DELAY } else { Duration::ZERO }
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
        for (millis, left) in [(2, 3), (20, 0)] {
            let duration = Duration::from_millis(millis);
            let round = Completed { has_fleet: true, duration, ..Completed::default() };
            assert_eq!(after(1, round).with_followers(0).as_millis(), left);
        }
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
