//! An integration's health: its state, counters and errors for status, metrics and logs.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex};

use broker_admin_api::{IntegrationCounts, IntegrationError, IntegrationState, IntegrationStatus};
use broker_bridge::Status;

use super::plan::Key;
use broker_process::poison_free_lock::lock;

/// The minimum interval between log lines for errors with the same effect.
const LOG_INTERVAL_SECONDS: i64 = 10;

/// The health of one version of an integration.
pub(super) struct Health {
    pub(super) key: Key,
    history: Arc<Mutex<History>>,
    current: Mutex<Present>,
}

/// The health data that is preserved across versions.
#[derive(Default)]
struct History {
    counts: IntegrationCounts,
    last_error: Option<IntegrationError>,
    logged_at: BTreeMap<&'static str, i64>,
}

#[derive(Default)]
struct Present {
    state: IntegrationState,
    failure: Option<String>,
    /// Whether the targets have been probed since the last state change.
    is_probed: bool,
    /// The status that a bridge writes to.
    bridge: Arc<Status>,
    /// One for each [`Problem`] that is set, oldest first.
    problems: BTreeMap<u64, String>,
}

impl Health {
    /// Continues the counters of the `previous` version.
    pub(super) fn new(key: Key, previous: Option<&Self>) -> Self {
        let history = previous.map(|previous| Arc::clone(&previous.history)).unwrap_or_default();
        Self { key, history, current: Mutex::default() }
    }

    pub(super) fn set_state(&self, state: IntegrationState) {
        let mut present = lock(&self.current);
        (present.state, present.failure, present.is_probed) = (state, None, false);
    }

    pub(super) fn set_failed(&self, reason: String) {
        self.record_error(&reason, "cannot run an integration");
        let mut present = lock(&self.current);
        (present.state, present.failure) = (IntegrationState::Failed, Some(reason));
    }

    pub(super) fn mark_probed(&self) {
        lock(&self.current).is_probed = true;
    }

    /// Creates the status for a bridge's next run.
    pub(super) fn new_bridge_status(&self) -> Arc<Status> {
        let status = Arc::default();
        lock(&self.current).bridge = Arc::clone(&status);
        status
    }

    /// The number of a bridge's connection, while it has one.
    pub(super) fn connection_number(&self) -> Option<u64> {
        let report = lock(&self.current).bridge.report();
        report.connected.then_some(report.connections)
    }

    pub(super) fn update_counts(&self, change: impl FnOnce(&mut IntegrationCounts)) {
        change(&mut lock(&self.history).counts);
    }

    /// Notes the last error. `effect` is the message of its log line.
    pub(super) fn record_error(&self, error: &str, effect: &'static str) {
        let at = broker_process::wall_clock::seconds();
        let mut history = lock(&self.history);
        history.last_error = Some(IntegrationError { message: error.to_owned(), at });
        let logged_at = history.logged_at.entry(effect).or_default();
        if (at - *logged_at).abs() >= LOG_INTERVAL_SECONDS {
            *logged_at = at;
            tracing::warn!(integration = self.key.feed(), error, "{effect}");
        }
    }

    /// Creates a problem slot for one activity. Another activity's success does not clear it.
    pub(super) const fn new_problem_slot(&self) -> Problem<'_> {
        Problem { health: self, number: None }
    }

    /// The status without version and queues.
    pub(super) fn status(&self) -> IntegrationStatus {
        let (present, history) = (lock(&self.current), lock(&self.history));
        let problem = present.failure.as_ref().or(present.problems.values().next()).cloned();
        IntegrationStatus {
            kind: self.key.kind,
            name: self.key.name.clone(),
            state: present.state,
            connected: (present.is_probed || problem.is_some()).then_some(problem.is_none()),
            problem,
            last_error: history.last_error.clone(),
            counts: history.counts,
            ..IntegrationStatus::default()
        }
    }
}

/// A reason why messages wait. The status shows it until it is cleared or dropped.
pub(super) struct Problem<'a> {
    health: &'a Health,
    number: Option<u64>,
}

impl Problem<'_> {
    pub(super) fn set(&mut self, reason: impl Display) {
        let reason = reason.to_string();
        self.health.record_error(&reason, "cannot deliver to a target; messages stay queued");
        let problems = &mut lock(&self.health.current).problems;
        let next = problems.last_key_value().map_or(0, |(last, _)| last + 1);
        problems.insert(*self.number.get_or_insert(next), reason);
    }

    pub(super) fn clear(&mut self) {
        if let Some(number) = self.number.take() {
            lock(&self.health.current).problems.remove(&number);
        }
    }
}

impl Drop for Problem<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}
