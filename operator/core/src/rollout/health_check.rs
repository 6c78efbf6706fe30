//! Detects whether a new release is failing on the updated brokers. Pure.

use std::collections::BTreeMap;

use broker_admin_api::Connects;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::input::{Observed, Readiness};
use super::persisted_state::History;
use super::planner::{HaltReason, RestartReason, Roll};

/// The grace period for a definite fault. The kubelet retries a pull or start within it.
const FAULT_GRACE: SignedDuration = SignedDuration::from_secs(30);
/// The minimum number of failed connections at an updated broker that is significant.
const FAILED_MIN: u64 = 10;
/// The minimum number of connections that the old brokers must have accepted meanwhile.
const ACCEPTED_ELSEWHERE_MIN: u64 = 5;
/// A faulty broker's failures exceed both its accepted connections and an old broker's failures by
/// this factor.
const FAILED_FACTOR: u64 = 4;

/// The kubelet's reasons for a container without an image. Such a broker has touched no data.
pub const PULL_FAILURES: [&str; 4] =
    ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];
/// The scheduler's reasons for a pod without a node. An autoscaler may still bring one.
const NO_NODE: [&str; 3] = ["Unschedulable", "SchedulingGated", "SchedulerError"];

/// An updated broker that is unhealthy, and since when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Suspect {
    broker: String,
    reason: HaltReason,
    since: Timestamp,
    /// The time of its first definite fault. The kubelet hides the fault during each retry.
    fault: Option<Timestamp>,
}

/// The failure of an updated broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) broker: String,
    pub(super) reason: HaltReason,
    pub(super) message: String,
}

/// The result of a health check that found an unhealthy broker.
pub(super) struct FailedCheck {
    pub(super) failure: Failure,
    /// Whether the grace period has expired.
    pub(super) is_final: bool,
    /// Whether the image may be the cause.
    pub(super) blames_image: bool,
}

impl Observed {
    fn failure(&self) -> Option<&str> {
        self.instance.as_ref()?.failure.as_deref()
    }

    fn fails_with(&self, reasons: &[&str]) -> bool {
        self.failure().is_some_and(|text| reasons.iter().any(|reason| text.starts_with(reason)))
    }

    fn cannot_start(&self) -> bool {
        self.failure().is_some() && !self.fails_with(&NO_NODE)
    }

    /// Whether the platform reports why it cannot start. A new pod may be unschedulable briefly
    /// while its volume is provisioned.
    pub(crate) fn is_start_blocked(&self, now: Timestamp) -> bool {
        let lasts = |since| now.duration_since(since) >= FAULT_GRACE;
        let readiness = self.instance.as_ref().map(|instance| instance.readiness);
        let waits_long = matches!(readiness, Some(Readiness::Unready(since)) if lasts(since));
        self.cannot_start() || self.failure().is_some() && waits_long
    }

    fn connect_counts(&self) -> Option<Connects> {
        self.status.as_ref().ok()?.connects
    }
}

impl<'a> Roll<'a> {
    /// The brokers that run the desired release.
    pub(super) fn updated_brokers(&self) -> impl Iterator<Item = &'a Observed> {
        self.observed.iter().filter(|broker| {
            broker.instance.is_some() && broker.restart_reason(self.wanted).is_none()
        })
    }

    /// Checks the updated brokers. Connection failures count only for a new image, because new
    /// settings may reject clients on purpose.
    pub(super) fn check_health(
        &self,
        history: &mut History,
        is_new_image: bool,
    ) -> Option<FailedCheck> {
        let before = history.suspect.take();
        if is_new_image && history.baseline.is_empty() {
            let counters =
                |(old, _): (&Observed, _)| Some((old.name.clone(), old.connect_counts()?));
            history.baseline = self.outdated_brokers().filter_map(counters).collect();
        }
        let troubled = self.updated_brokers().filter_map(|broker| {
            // A broker that a full disk has stopped rejects clients in any version.
            let is_full = broker.has_disk_pressure() && !broker.is_serving();
            if !is_full && self.is_rejecting_clients(broker, &history.baseline) {
                let what = "rejects clients that the old brokers accept".to_owned();
                return Some((broker, HaltReason::ClientsRefused, what));
            }
            let what =
                self.broker_specific_fault(broker).filter(|_| !broker.has_disk_pressure())?;
            Some((broker, HaltReason::BrokerNotReady, what))
        });
        // Keep the same suspect while it is unhealthy, so that its grace period can expire.
        let is_other = |name: &str| before.as_ref().is_none_or(|before| before.broker != name);
        let (broker, reason, what) = troubled.min_by_key(|(broker, reason, _)| {
            (*reason != HaltReason::ClientsRefused, is_other(&broker.name))
        })?;
        let name = broker.name.clone();
        let before = before.filter(|before| before.broker == name && before.reason == reason);
        let (since, fault) = before.map_or((self.now, None), |before| (before.since, before.fault));
        let has_fault = broker.cannot_start() || reason == HaltReason::ClientsRefused;
        let fault = fault.or(has_fault.then_some(self.now));
        history.suspect = Some(Suspect { broker: name.clone(), reason, since, fault });
        let lasts = |since, time| self.now.duration_since(since) >= time;
        let grace = FAULT_GRACE.min(self.settings.ready_within);
        // A rollout may be held for days, and a node failure then is not the release's fault.
        let is_excused = history.is_resting && !broker.is_serving();
        let is_late = !is_excused && lasts(since, self.settle_timeout(broker));
        Some(FailedCheck {
            is_final: is_late || has_fault && fault.is_some_and(|fault| lasts(fault, grace)),
            blames_image: is_new_image && !broker.fails_with(&NO_NODE),
            failure: Failure { message: format!("broker {name} {what}"), broker: name, reason },
        })
    }

    /// An outdated broker with a fault of its own, while all brokers are ready and the updated ones
    /// are settled.
    pub(super) fn faulty_outdated_broker(&self) -> Option<(&'a Observed, RestartReason)> {
        let stays = |broker: &Observed| {
            let is_stopped = broker.instance.as_ref().is_none_or(|pod| pod.is_terminating);
            broker.is_ready_for_platform() && !is_stopped
        };
        let is_settled = |broker: &Observed| {
            broker.unsettled_reason(self.wanted, self.settings, self.now).is_none()
        };
        let is_calm = self.observed.iter().all(stays) && self.updated_brokers().all(is_settled);
        self.outdated_brokers()
            .find(|(broker, _)| is_calm && self.broker_specific_fault(broker).is_some())
    }

    /// How long a broker may take to settle.
    pub(super) fn settle_timeout(&self, broker: &Observed) -> SignedDuration {
        let deadline = self.settings.ready_within;
        match broker.instance.as_ref().map(|instance| instance.readiness) {
            Some(Readiness::Ready(_)) => deadline.saturating_add(self.settings.minimum_stable),
            _ => deadline,
        }
    }

    /// Why a broker is not settled, unless the cause is cluster-wide.
    fn broker_specific_fault(&self, broker: &Observed) -> Option<String> {
        if broker.is_draining() || broker.instance.as_ref()?.is_terminating {
            return None;
        }
        let what = broker.unsettled_reason(self.wanted, self.settings, self.now)?;
        let revision = |one: &Observed| {
            one.status.as_ref().ok().map(|status| status.policy.enforced_revision.clone())
        };
        let mut serving = self.observed.iter().filter(|other| other.is_serving());
        let is_own = if broker.failure().is_some() {
            true
        } else if broker.is_serving() && self.wanted.policy_revision.is_some() {
            serving.any(|other| revision(other) == self.wanted.policy_revision)
        } else {
            self.observed.len() == 1 || serving.next().is_some()
        };
        is_own.then_some(what)
    }

    /// Whether connections fail on this broker but succeed on the old ones. Clients that stay
    /// offline are ignored. Wrong passwords and health checks fail on the old brokers too.
    fn is_rejecting_clients(
        &self,
        broker: &Observed,
        baseline: &BTreeMap<String, Connects>,
    ) -> bool {
        let Some(own) = broker.connect_counts() else { return false };
        let mut old = Connects::default();
        for (other, _) in self.outdated_brokers() {
            if let Some((now, then)) = other.connect_counts().zip(baseline.get(&other.name)) {
                let accepted = now.accepted.saturating_sub(then.accepted);
                old.accepted = old.accepted.saturating_add(accepted);
                // A counter that decreased was reset by a restart.
                let failed = now.failed.checked_sub(then.failed).unwrap_or(now.failed);
                old.failed = old.failed.max(failed);
            }
        }
        own.failed >= FAILED_MIN
            && old.accepted >= ACCEPTED_ELSEWHERE_MIN
            && own.failed > own.accepted.max(old.failed).saturating_mul(FAILED_FACTOR)
    }

    /// Whether the feature level can't have risen unseen. It rises only when all brokers have run
    /// the new image.
    pub(super) fn is_level_known(&self) -> bool {
        let tells = |broker: &Observed| broker.is_serving() || broker.fails_with(&PULL_FAILURES);
        self.outdated_brokers().next().is_some() || self.observed.iter().any(tells)
    }
}
