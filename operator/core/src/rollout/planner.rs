//! Derives the next rollout step from the desired and observed state. Pure.

use broker_admin_api::{NodeId, Role};
use jiff::{SignedDuration, Timestamp};

use super::input::{Observed, Readiness, RolloutTarget, Settings};
use crate::membership::majority;

/// How long a broker must have been unready before it is replaced ahead of the others: longer than
/// an election, in which healthy brokers are unready too.
const UNREADY_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// The next rollout step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextStep {
    /// Every broker is up to date and settled.
    Done,
    /// Nothing can be done now.
    Wait {
        /// The condition reason.
        reason: WaitReason,
        /// The condition message.
        message: String,
    },
    /// Drain the broker that restarts next.
    Drain {
        /// The broker.
        broker: String,
    },
    /// Cancel a drain, because the broker is no longer due for a restart.
    EndDrain {
        /// The broker.
        broker: String,
    },
    /// Transfer leadership, because the leader restarts next.
    TransferLeadership {
        /// The leader.
        broker: String,
        /// The new leader.
        to: NodeId,
    },
    /// Restart this broker.
    Restart {
        /// The broker.
        broker: String,
        /// Why it is restarted.
        reason: RestartReason,
    },
    /// The rollout is halted until the desired state or the broker changes.
    Halt {
        /// The broker that halts the rollout.
        broker: String,
        /// The condition reason.
        reason: HaltReason,
        /// The condition message, with the remedy.
        message: String,
    },
}

impl NextStep {
    /// The step's name in Events and metrics. For a restart, this is its reason.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Done => "Done",
            Self::Wait { .. } => "Wait",
            Self::Drain { .. } => "Drain",
            Self::EndDrain { .. } => "EndDrain",
            Self::TransferLeadership { .. } => "TransferLeadership",
            Self::Restart { reason, .. } => reason.as_str(),
            Self::Halt { .. } => "Halt",
        }
    }
}

/// Why a broker is restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RestartReason {
    /// It does not run the desired version.
    VersionChanged,
    /// It was started from another pod template or configuration.
    TemplateChanged,
}

/// Why the planner waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WaitReason {
    /// `rollout.paused` is set.
    Paused,
    /// A broker is not settled.
    BrokerNotSettled,
    /// The membership is being changed.
    MembershipChanging,
    /// Restarting the next broker would break the quorum.
    QuorumNeedsBroker,
    /// There is no leader.
    NoLeader,
    /// The next broker still has clients.
    Draining,
    /// The plan is published before its first step.
    Planned,
    /// No maintenance window is open.
    WindowClosed,
    /// Other clusters occupy all rollout slots.
    OtherClustersFirst,
    /// The image failed in another cluster.
    ImageFailedElsewhere,
}

/// Why a rollout halts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum HaltReason {
    /// An updated broker does not become ready.
    BrokerNotReady,
    /// An updated broker rejects clients.
    ClientsRefused,
    /// The desired version is not available on the platform.
    VersionNotAvailable,
}

impl RestartReason {
    /// The reason for conditions, Events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::VersionChanged => "VersionChanged",
            Self::TemplateChanged => "TemplateChanged",
        }
    }
}

impl WaitReason {
    /// The reason for conditions, Events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "Paused",
            Self::BrokerNotSettled => "BrokerNotSettled",
            Self::MembershipChanging => "MembershipChanging",
            Self::QuorumNeedsBroker => "QuorumNeedsBroker",
            Self::NoLeader => "NoLeader",
            Self::Draining => "Draining",
            Self::Planned => "RollingOut",
            Self::WindowClosed => "WindowClosed",
            Self::OtherClustersFirst => "OtherClustersFirst",
            Self::ImageFailedElsewhere => "ImageFailedElsewhere",
        }
    }
}

impl HaltReason {
    /// The reason for conditions, Events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BrokerNotReady => "BrokerNotReady",
            Self::ClientsRefused => "ClientsRefused",
            Self::VersionNotAvailable => "VersionNotAvailable",
        }
    }
}

/// The next step towards the desired state on every broker.
///
/// `observed` lists all brokers by ordinal, including departing ones. Execute the step and call
/// this again.
#[must_use]
pub fn next_step(
    wanted: &RolloutTarget,
    observed: &[Observed],
    settings: &Settings,
    now: Timestamp,
) -> NextStep {
    let roll = Roll::new(wanted, observed, settings, now);
    if let Some(step) = roll.cancel_unneeded_drain() {
        return step;
    }
    if roll.is_complete() {
        return NextStep::Done;
    }
    if settings.is_paused && roll.outdated_brokers().next().is_some() {
        let message = "spec.rollout.paused is set".to_owned();
        return NextStep::Wait { reason: WaitReason::Paused, message };
    }
    roll.replace_broken()
        .or_else(|| roll.halt_if_stuck())
        .or_else(|| roll.wait_for_unsettled())
        .unwrap_or_else(|| roll.next_restart_step())
}

pub(super) struct Roll<'a> {
    pub(super) wanted: &'a RolloutTarget,
    /// All brokers, including departing ones, which may still be voters.
    all: &'a [Observed],
    /// The desired brokers.
    pub(super) observed: &'a [Observed],
    pub(super) settings: &'a Settings,
    pub(super) now: Timestamp,
}

impl<'a> Roll<'a> {
    pub(super) fn new(
        wanted: &'a RolloutTarget,
        all: &'a [Observed],
        settings: &'a Settings,
        now: Timestamp,
    ) -> Self {
        let observed = all.get(..wanted.brokers).unwrap_or(all);
        Self { wanted, all, observed, settings, now }
    }

    fn is_complete(&self) -> bool {
        self.outdated_brokers().next().is_none() && self.first_unsettled().is_none()
    }

    pub(super) fn outdated_brokers(&self) -> impl Iterator<Item = (&'a Observed, RestartReason)> {
        let wanted = self.wanted;
        self.observed
            .iter()
            .filter_map(|broker| broker.restart_reason(wanted).map(|reason| (broker, reason)))
    }

    /// The first broker that is not settled, and why.
    pub(super) fn first_unsettled(&self) -> Option<(&'a Observed, String)> {
        self.observed.iter().filter(|broker| !self.is_draining_for_restart(broker)).find_map(
            |broker| {
                broker
                    .unsettled_reason(self.wanted, self.settings, self.now)
                    .map(|what| (broker, what))
            },
        )
    }

    /// Replaces an outdated, failed broker immediately, unless the quorum needs it.
    pub(super) fn replace_broken(&self) -> Option<NextStep> {
        let (broker, reason) =
            self.broken_brokers().find(|(broker, _)| self.can_stop_safely(broker))?;
        Some(NextStep::Restart { broker: broker.name.clone(), reason })
    }

    /// The outdated brokers that have failed, unreachable ones first.
    pub(super) fn broken_brokers(&self) -> impl Iterator<Item = (&'a Observed, RestartReason)> {
        let mut broken: Vec<_> =
            self.outdated_brokers().filter(|(broker, _)| self.is_broken(broker)).collect();
        broken.sort_by_key(|(broker, _)| broker.status.is_ok());
        broken.into_iter()
    }

    fn is_broken(&self, broker: &Observed) -> bool {
        let Some(instance) = &broker.instance else { return false };
        if instance.is_terminating || broker.is_draining() {
            return false;
        }
        match instance.readiness {
            Readiness::Ready(_) => false,
            Readiness::Unready(since) => {
                instance.failure.is_some() || self.now.duration_since(since) >= UNREADY_GRACE
            }
        }
    }

    /// Whether the quorum survives without this broker, or is already lost.
    pub(super) fn can_stop_safely(&self, broker: &Observed) -> bool {
        let Some((voters, alive)) = self.voters() else { return true };
        let is_alive = alive.contains(&broker.name.as_str());
        if !is_alive || alive.len() < majority(voters) {
            return true;
        }
        voters == 1 || alive.len() > majority(voters)
    }

    /// The leader's voter count, and the names of the voters that are reachable and not
    /// terminating; `None` without a leader.
    fn voters(&self) -> Option<(usize, Vec<&'a str>)> {
        let leader = self
            .all
            .iter()
            .filter_map(|broker| broker.status.as_ref().ok())
            .filter(|status| status.raft.role == Role::Leader)
            .max_by_key(|status| status.raft.term)?;
        let voters: Vec<_> = leader.raft.members.iter().filter(|member| member.voter).collect();
        let alive =
            self.all
                .iter()
                .filter(|broker| {
                    broker.instance.as_ref().is_some_and(|instance| !instance.is_terminating)
                })
                .filter(|broker| {
                    broker.status.as_ref().is_ok_and(|status| {
                        voters.iter().any(|voter| voter.node_id == status.node_id)
                    })
                })
                .map(|broker| broker.name.as_str())
                .collect();
        Some((voters.len(), alive))
    }

    /// A broker that is up to date and did not become ready in time.
    pub(super) fn halt_if_stuck(&self) -> Option<NextStep> {
        self.outdated_brokers().next()?;
        let broker = self.observed.iter().find(|broker| self.is_stuck(broker))?;
        let instance = broker.instance.as_ref()?;
        let problem = match (&instance.failure, &broker.status) {
            (Some(failure), _) => failure.clone(),
            (None, Err(problem)) => problem.clone(),
            (None, Ok(status)) => status.ready_message.clone(),
        };
        Some(NextStep::Halt {
            broker: broker.name.clone(),
            reason: HaltReason::BrokerNotReady,
            message: format!(
                "broker {} does not become ready with version {}: {problem}; set spec.version (or \
                 any other changed field) to a working value",
                broker.name, instance.version
            ),
        })
    }

    fn is_stuck(&self, broker: &Observed) -> bool {
        if broker.restart_reason(self.wanted).is_some()
            || broker.is_draining()
            || broker.has_disk_pressure()
        {
            return false;
        }
        broker.instance.as_ref().is_some_and(|instance| match instance.readiness {
            Readiness::Ready(_) => false,
            Readiness::Unready(since) => {
                instance.failure.is_some()
                    || self.now.duration_since(since) >= self.settings.ready_within
            }
        })
    }

    fn wait_for_unsettled(&self) -> Option<NextStep> {
        let (broker, what) = self.first_unsettled()?;
        let message = format!("broker {} {what}", broker.name);
        Some(NextStep::Wait { reason: WaitReason::BrokerNotSettled, message })
    }

    /// The step for the next outdated broker, once all are settled.
    fn next_restart_step(&self) -> NextStep {
        if !self.wanted.is_membership_aligned {
            let message = "the membership is being changed".to_owned();
            return NextStep::Wait { reason: WaitReason::MembershipChanging, message };
        }
        let Some((broker, reason)) = self.restart_order().into_iter().next() else {
            return NextStep::Done;
        };
        let Some((voters, _)) = self.voters() else {
            let message = "there is no Raft leader".to_owned();
            return NextStep::Wait { reason: WaitReason::NoLeader, message };
        };
        if !self.can_stop_safely(broker) {
            let message = format!("without {} the cluster would lose its quorum", broker.name);
            return NextStep::Wait { reason: WaitReason::QuorumNeedsBroker, message };
        }
        match self.next_leader(broker) {
            Some(to) if broker.is_leader() && voters > 1 => {
                NextStep::TransferLeadership { broker: broker.name.clone(), to }
            }
            _ => self
                .drain_step(broker)
                .unwrap_or_else(|| NextStep::Restart { broker: broker.name.clone(), reason }),
        }
    }

    /// The outdated brokers in restart order: one that is already draining, then by descending
    /// ordinal, with the leader last.
    pub(super) fn restart_order(&self) -> Vec<(&'a Observed, RestartReason)> {
        let mut outdated: Vec<_> = self.outdated_brokers().collect();
        outdated.reverse();
        outdated.sort_by_key(|(broker, _)| (!broker.is_drained_by_operator(), broker.is_leader()));
        outdated
    }

    /// The next leader: a settled voter, preferably with free disk space, updated and with the most recent log.
    pub(super) fn next_leader(&self, leader: &Observed) -> Option<NodeId> {
        let members = &leader.status.as_ref().ok()?.raft.members;
        self.observed
            .iter()
            .filter(|broker| broker.name != leader.name)
            .filter_map(|broker| {
                let id = broker.status.as_ref().ok()?.node_id;
                let member = members.iter().find(|m| m.voter && m.node_id == id)?;
                let is_updated = broker.restart_reason(self.wanted).is_none();
                Some((!broker.has_disk_pressure(), is_updated, member.matched_index, id))
            })
            .max()
            .map(|(.., id)| id)
    }
}
