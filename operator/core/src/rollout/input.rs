//! The input types of the rollout planner. Pure data.

use broker_admin_api::{BrokerState, BrokerStatus, Role};
use jiff::{SignedDuration, Timestamp};

use crate::cluster::ValidatedCluster;
use crate::membership::ObservedBroker;

/// The desired state of every broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutTarget {
    /// The desired broker count. Higher ordinals are being removed, but may still be voters.
    pub brokers: usize,
    /// The broker's version.
    pub version: String,
    /// Identifies the pod template and configuration. A broker with another value is outdated. If
    /// empty, it is not known yet and only versions are compared.
    pub template: String,
    /// The policy revision that a settled broker must enforce, if any.
    pub policy_revision: Option<String>,
    /// Whether the membership matches the spec. Until it does, only failed brokers are restarted.
    pub is_membership_aligned: bool,
}

/// The rollout settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Whether restarts are paused.
    pub is_paused: bool,
    /// How long a broker must be ready before the next one is restarted.
    pub minimum_stable: SignedDuration,
    /// How long a broker may take to become ready before the rollout halts.
    pub ready_within: SignedDuration,
    /// How many clients a drain moves each second; 0: the default [rate](super::drain_rate).
    pub clients_per_second: u32,
}

impl Settings {
    /// The settings in a cluster's spec.
    #[must_use]
    pub fn of(cluster: &ValidatedCluster) -> Self {
        let default = Self::default();
        let minimum_stable = SignedDuration::try_from(cluster.rollout.minimum_stable);
        Self {
            is_paused: cluster.rollout.paused,
            minimum_stable: minimum_stable.unwrap_or(default.minimum_stable),
            ready_within: SignedDuration::try_from(cluster.rollout.progress_deadline)
                .unwrap_or(default.ready_within),
            clients_per_second: cluster.rollout.clients_moved_per_second,
        }
    }

    /// The time needed to drain `clients`.
    pub(super) fn drain_time(&self, clients: u64) -> SignedDuration {
        let seconds = clients.div_ceil(super::drain_rate(self.clients_per_second, clients).into());
        SignedDuration::from_secs(seconds.try_into().unwrap_or(i64::MAX))
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_paused: false,
            minimum_stable: SignedDuration::from_secs(10),
            ready_within: SignedDuration::from_mins(5),
            clients_per_second: 200,
        }
    }
}

/// The observed state of one broker.
#[derive(Debug, Clone, PartialEq)]
pub struct Observed {
    /// Its name.
    pub name: String,
    /// Its pod or process, if any.
    pub instance: Option<Instance>,
    /// Its reported status, or the request error.
    pub status: Result<BrokerStatus, String>,
}

/// The pod or process of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// The version it was started with.
    pub version: String,
    /// The template it was started from.
    pub template: String,
    /// Its readiness.
    pub readiness: Readiness,
    /// Whether it is being stopped.
    pub is_terminating: bool,
    /// Why it can't start, when the platform knows: `ErrImagePull: …`.
    pub failure: Option<String>,
}

/// A broker's readiness, with the time of the last transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// Ready since this time.
    Ready(Timestamp),
    /// Unready since this time, when it started or lost readiness.
    Unready(Timestamp),
}

impl Observed {
    /// Converts it to the membership planner's input.
    #[must_use]
    pub fn for_membership(&self, now: Timestamp) -> ObservedBroker {
        let readiness = self.instance.as_ref().map(|instance| instance.readiness);
        ObservedBroker {
            name: self.name.clone(),
            status: self.status.clone(),
            unready_for: match readiness {
                Some(Readiness::Unready(since)) => now.duration_since(since),
                Some(Readiness::Ready(_)) | None => SignedDuration::ZERO,
            },
        }
    }

    /// Whether the operator is draining it.
    pub(super) fn is_drained_by_operator(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.drain.is_by_operator())
            && self.instance.as_ref().is_some_and(|instance| !instance.is_terminating)
    }

    /// Whether it is draining, regardless of who requested that.
    pub(super) fn is_draining(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.state == BrokerState::Draining)
    }

    /// Its client count; 0 if unknown.
    pub(super) fn clients(&self) -> u64 {
        self.status.as_ref().map_or(0, |status| status.connections)
    }

    pub(super) fn is_serving(&self) -> bool {
        self.status
            .as_ref()
            .is_ok_and(|status| status.state == BrokerState::Serving && status.ready)
    }

    /// Why it is out of date, if it is.
    pub(crate) fn restart_reason(&self, wanted: &RolloutTarget) -> Option<super::RestartReason> {
        let instance = self.instance.as_ref()?;
        if instance.version != wanted.version {
            return Some(super::RestartReason::VersionChanged);
        }
        let is_known = !wanted.template.is_empty();
        let differs = is_known && instance.template != wanted.template;
        differs.then_some(super::RestartReason::TemplateChanged)
    }

    /// Whether the platform reports it ready. This may lag behind the broker's own status.
    pub(crate) fn is_ready_for_platform(&self) -> bool {
        let readiness = self.instance.as_ref().map(|instance| instance.readiness);
        matches!(readiness, Some(Readiness::Ready(_)))
    }

    /// Whether its disk is nearly full. It may then be unready with any release.
    pub(super) fn has_disk_pressure(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.health.disk_pressure)
    }

    pub(super) fn is_leader(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.raft.role == Role::Leader)
    }

    /// Why it is not settled; `None` if it is.
    pub(super) fn unsettled_reason(
        &self,
        wanted: &RolloutTarget,
        settings: &Settings,
        now: Timestamp,
    ) -> Option<String> {
        let Some(instance) = &self.instance else { return Some("is not running".to_owned()) };
        if instance.is_terminating {
            return Some("is being stopped".to_owned());
        }
        if let Some(failure) = &instance.failure {
            return Some(format!("can't start: {failure}"));
        }
        let since = match instance.readiness {
            Readiness::Unready(_) => return Some("is not ready".to_owned()),
            Readiness::Ready(since) => since,
        };
        let status = match &self.status {
            Err(problem) => return Some(format!("is unreachable: {problem}")),
            Ok(status) => status,
        };
        if let Some(what) = unsettled_status_reason(status, wanted) {
            return Some(what);
        }
        let stable = now.duration_since(since);
        (stable < settings.minimum_stable).then(|| {
            format!(
                "has been ready for {} s of {} s",
                stable.as_secs().max(0),
                settings.minimum_stable.as_secs()
            )
        })
    }
}

fn unsettled_status_reason(status: &BrokerStatus, wanted: &RolloutTarget) -> Option<String> {
    if status.state != BrokerState::Serving {
        return Some(format!("is {}, not serving", status.state.as_str()));
    }
    if !status.ready {
        return Some(format!("is not ready: {}", status.ready_message));
    }
    if !status.raft.caught_up {
        return Some("has not caught up".to_owned());
    }
    let enforced = &status.policy.enforced_revision;
    wanted
        .policy_revision
        .as_ref()
        .filter(|revision| *revision != enforced)
        .map(|_| "does not enforce the policy yet".to_owned())
}
