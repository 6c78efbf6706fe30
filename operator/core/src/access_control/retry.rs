//! Policy push failures and their retry backoff. Pure.

use std::time::Duration;

use broker_backoff::{delay, jittered};

/// Why a push failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// No broker is reachable, or there is no leader.
    NoBroker,
    /// The brokers refused the change itself.
    Refused,
    /// Another writer kept changing the policy.
    Contended,
}

/// A failed push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushFailure {
    /// The cause.
    pub kind: FailureKind,
    /// The reason in a condition.
    pub reason: &'static str,
    /// The message for each waiting object. It must be the same at every try, or all their statuses are written again.
    pub summary: String,
    /// The message for the cluster, with all causes.
    pub detail: String,
}

/// A platform's backoff between failed pushes. The delay doubles with each failure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetrySchedule {
    /// The delay after the first failure.
    pub first: Duration,
    /// The longest delay after a refusal, which usually needs an edit.
    pub refused_max: Duration,
    /// The longest delay after any other failure: a leader may appear at any moment.
    pub transient_max: Duration,
    /// The share, from 0 to 1, by which a delay varies in each direction.
    pub jitter: f64,
}

impl RetrySchedule {
    /// The delay after a failure that follows `earlier` others. `random` is from 0 to 1.
    pub(super) fn delay(&self, kind: FailureKind, earlier: u32, random: f64) -> Duration {
        let longest = match kind {
            FailureKind::Refused => self.refused_max,
            FailureKind::NoBroker | FailureKind::Contended => self.transient_max,
        };
        jittered(delay(self.first, longest, earlier), self.jitter, random)
    }
}
