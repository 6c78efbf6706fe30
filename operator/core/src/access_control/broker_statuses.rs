//! The polled status of each broker, and the policy revision that it enforces. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker_admin_api::{BrokerState, BrokerStatus, Role};
use broker_policy::Revision;

/// Whether the brokers are in sync with the compiled policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// Every serving broker enforces it.
    Enforced {
        /// How long the brokers were behind; `None` unless they have just caught up.
        took: Option<Duration>,
    },
    /// Brokers are reachable, but not all enforce it.
    Behind,
    /// No broker is reachable, or nothing is compiled.
    Unknown,
}

/// The result of polling every broker's status.
#[derive(Clone, Debug, Default)]
pub struct BrokerStatuses {
    /// The statuses, by broker name.
    pub by_broker: BTreeMap<String, BrokerStatus>,
    /// Unreachable brokers, which may still have clients.
    pub unreachable: Vec<String>,
}

impl BrokerStatuses {
    /// Groups the serving brokers by whether they enforce `revision`.
    #[must_use]
    pub fn coverage(&self, revision: Revision) -> Coverage {
        let revision = revision.to_string();
        let mut coverage =
            Coverage { unreachable: self.unreachable.clone(), ..Coverage::default() };
        for (name, status) in self.by_broker.iter().filter(|(_, status)| is_serving(status)) {
            if status.policy.enforced_revision == revision {
                coverage.enforced.push(name.clone());
            } else {
                coverage.pending.push(name.clone());
            }
        }
        coverage
    }

    /// The names of the reachable brokers. The leader is first, because pushing to it saves a hop.
    #[must_use]
    pub fn names_leader_first(&self) -> Vec<&str> {
        let mut answers: Vec<_> = self.by_broker.iter().collect();
        answers.sort_by_key(|(_, status)| (!is_leader(status), Reverse(status.raft.term)));
        answers.into_iter().map(|(name, _)| name.as_str()).collect()
    }

    /// The revision that the leader has applied; `None` without a leader.
    #[must_use]
    pub fn applied_revision(&self) -> Option<Revision> {
        self.leader()?.1.policy.applied_revision.parse().ok()
    }

    /// The name and status of the leader with the highest term.
    pub(super) fn leader(&self) -> Option<(&str, &BrokerStatus)> {
        let leaders = self.by_broker.iter().filter(|(_, status)| is_leader(status));
        leaders.max_by_key(|(_, status)| status.raft.term).map(|(name, status)| (&**name, status))
    }
}

/// The serving brokers, grouped by whether they enforce a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Brokers that enforce it.
    pub enforced: Vec<String>,
    /// Brokers that enforce another one.
    pub pending: Vec<String>,
    /// Unreachable brokers, which may still have clients.
    pub unreachable: Vec<String>,
}

impl Coverage {
    /// Whether at least one broker serves, and all serving brokers enforce the revision.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.unreachable.is_empty() && !self.enforced.is_empty()
    }

    /// Whether no broker serves.
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.unreachable.is_empty() && self.enforced.is_empty()
    }
}

/// Whether a broker admits new clients, or still has old ones.
#[must_use]
pub fn is_serving(status: &BrokerStatus) -> bool {
    match status.state {
        BrokerState::Uninitialised => false,
        BrokerState::Serving | BrokerState::Draining => true,
        BrokerState::Joining | BrokerState::Unknown => status.ready || status.connections > 0,
    }
}

fn is_leader(status: &BrokerStatus) -> bool {
    status.raft.role == Role::Leader
}
