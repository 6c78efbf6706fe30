//! Passes peer addresses from a discovery watch task to the dialler.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_backoff::Backoff;
use tokio::sync::watch;

/// Initial backoff after a failed watch; doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_secs(1);

const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default)]
struct State {
    /// `host:port` of brokers.
    targets: BTreeSet<String>,
    /// Why the addresses may be stale; `None` if they are current.
    problem: Option<String>,
}

/// The peer addresses found by a watch. Clones receive the same updates.
#[derive(Debug, Clone)]
pub struct DiscoveredPeers(watch::Receiver<State>);

impl DiscoveredPeers {
    /// Returns the current addresses, and why they may be stale.
    #[must_use]
    pub fn current(&mut self) -> (BTreeSet<String>, Option<String>) {
        let State { targets, problem } = self.0.borrow_and_update().clone();
        (targets, problem)
    }

    pub(super) async fn changed(&mut self) {
        // The watch ends with the process.
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// The sending half, owned by the watch task.
#[derive(Debug)]
pub(super) struct DiscoveryReporter {
    /// Name of the discovery source, for log messages.
    source_name: &'static str,
    state: watch::Sender<State>,
    backoff: Backoff,
}

impl DiscoveryReporter {
    /// Creates both halves, with no addresses.
    pub(super) fn new(source_name: &'static str) -> (Self, DiscoveredPeers) {
        let problem = Some(format!("{source_name} has not responded yet"));
        let (state, receiver) = watch::channel(State { problem, ..State::default() });
        (
            Self { source_name, state, backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX) },
            DiscoveredPeers(receiver),
        )
    }

    /// Publishes the result of a list. Keeps any error, because the watch may still fail.
    pub(super) fn report_listed(&self, targets: BTreeSet<String>) {
        self.state.send_if_modified(|state| {
            let is_new = state.targets != targets;
            state.targets = targets;
            is_new
        });
    }

    /// Publishes the addresses once the watch is established.
    pub(super) fn report_watched(&mut self, targets: BTreeSet<String>) {
        self.backoff.failures = 0;
        self.state.send_if_modified(|state| {
            if state.problem.take().is_some() {
                tracing::info!(
                    brokers = targets.len(),
                    "discovered brokers through {}",
                    self.source_name
                );
            } else if state.targets == targets {
                return false;
            }
            state.targets = targets;
            true
        });
    }

    /// Reports a failed watch and keeps the known addresses. Logs each reason once.
    pub(super) async fn report_failure(&mut self, problem: String) {
        self.state.send_if_modified(|state| {
            let is_new = state.problem.as_ref() != Some(&problem);
            if is_new {
                tracing::warn!(
                    problem,
                    known = state.targets.len(),
                    "cannot discover brokers through {}: keeping the known addresses",
                    self.source_name
                );
                state.problem = Some(problem);
            }
            is_new
        });
        tokio::time::sleep(self.backoff.next_delay()).await;
    }

    /// Delays a relist, to avoid a busy loop if the server ends each watch immediately.
    pub(super) async fn pause() {
        tokio::time::sleep(BACKOFF_MIN).await;
    }

    /// Whether all receivers have been dropped.
    pub(super) fn is_closed(&self) -> bool {
        self.state.receiver_count() == 0
    }
}
