//! What a bridge reports to other threads.

use std::sync::{Mutex, PoisonError};

/// The state of a bridge, and its counters on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Whether the far side has accepted the connection and answered the subscriptions.
    pub connected: bool,
    /// Connections that the far side accepted.
    pub connections: u64,
    /// Messages that the far side took.
    pub sent: u64,
    /// Messages from the far side that were published here.
    pub received: u64,
    /// Messages that came back in a loop, expired, belong to a removed subscription, or are dropped with
    /// an outage. Incoming messages of QoS 0 also count if they find no room while this cluster takes none.
    pub skipped: u64,
    /// Messages that either side refused for good.
    pub dead_letters: u64,
    /// Connections and publications that failed and were repeated.
    pub retries: u64,
    /// The current problem.
    pub error: Option<String>,
}

/// The latest [`Report`] of one run.
#[derive(Debug, Default)]
pub struct Status(Mutex<Report>);

impl Status {
    /// A copy of the report.
    pub fn report(&self) -> Report {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set(&self, report: Report) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = report;
    }
}
