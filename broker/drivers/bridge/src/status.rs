//! Bridge status and counters, shared with other threads.

use std::sync::{Mutex, PoisonError};

/// The state of a bridge, and its counters on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Whether the remote broker has accepted the connection and responded to the subscriptions.
    pub connected: bool,
    /// Connections that the remote broker accepted.
    pub connections: u64,
    /// Messages that the remote broker accepted.
    pub sent: u64,
    /// Remote messages that were published locally.
    pub received: u64,
    /// Messages that looped, expired, matched a removed subscription, or were dropped during an
    /// outage. Includes inbound QoS 0 messages that overflow while this cluster accepts none.
    pub skipped: u64,
    /// Messages that either broker permanently rejected.
    pub dead_letters: u64,
    /// Failed connections and publications that were retried.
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
