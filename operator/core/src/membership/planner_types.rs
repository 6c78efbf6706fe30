//! The input and output types of the membership planner. Pure.

use broker_admin_api::{BrokerStatus, NodeId};
use jiff::SignedDuration;

/// The desired membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Desired {
    /// The cluster ID.
    pub cluster_id: String,
    /// The names of the desired members, by ordinal.
    pub brokers: Vec<String>,
    /// The desired number of voters, which is odd.
    pub voters: u16,
    /// Whether the bootstrap has been recorded.
    pub is_bootstrapped: bool,
    /// Whether the cluster is to be bootstrapped from a backup rather than empty.
    pub awaits_backup: bool,
}

/// A broker and its reported status.
#[derive(Debug, Clone, PartialEq)]
pub struct ObservedBroker {
    /// The name under which it was queried.
    pub name: String,
    /// Its status, or the request error.
    pub status: Result<BrokerStatus, String>,
    /// How long the platform has reported it unready; zero if it is ready or this is unknown.
    pub unready_for: SignedDuration,
}

/// The next membership step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Bootstrap the cluster on this broker.
    Bootstrap {
        /// The broker to bootstrap.
        broker: String,
        /// Its node ID.
        node_id: NodeId,
    },
    /// Record the bootstrap, because brokers already report a membership.
    RecordFounded,
    /// Add a broker as a learner.
    AddLearner {
        /// The leader, which receives the request.
        leader: String,
        /// The broker to add.
        broker: String,
        /// Its node ID.
        node_id: NodeId,
        /// The log index of the membership that the step is based on.
        expected_membership_log_index: Option<u64>,
    },
    /// Promote a learner to voter.
    Promote {
        /// The leader, which receives the request.
        leader: String,
        /// The learner.
        broker: String,
        /// Its node ID.
        node_id: NodeId,
        /// The log index of the membership that the step is based on.
        expected_membership_log_index: Option<u64>,
    },
    /// Demote a voter to learner.
    Demote {
        /// The leader, which receives the request.
        leader: String,
        /// The voter.
        broker: String,
        /// Its node ID.
        node_id: NodeId,
        /// The cause: too many voters, or this one has been down for too long.
        reason: &'static str,
        /// The log index of the membership that the step is based on.
        expected_membership_log_index: Option<u64>,
    },
    /// Drain the clients of a departing broker.
    Drain {
        /// The broker.
        broker: String,
    },
    /// Transfer leadership, so that the leader can be removed.
    TransferLeadership {
        /// The leader, which receives the request.
        leader: String,
        /// The new leader.
        to: NodeId,
    },
    /// Remove a member.
    Remove {
        /// The leader, which receives the request.
        leader: String,
        /// The member's name.
        broker: String,
        /// Its node ID.
        node_id: NodeId,
        /// The cause: a lost disk or a scale-down.
        reason: &'static str,
        /// The log index of the membership that the step is based on.
        expected_membership_log_index: Option<u64>,
    },
    /// Nothing can be done now.
    Wait {
        /// The condition reason.
        reason: WaitReason,
        /// The condition message.
        message: String,
    },
    /// The members and the voter count match the desired state.
    Aligned,
    /// Manual intervention is required.
    Refuse {
        /// The condition reason.
        reason: RefuseReason,
        /// The condition message, with the remedy.
        message: String,
    },
}

/// Why the planner waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WaitReason {
    /// Too few brokers are reachable to bootstrap.
    BrokersStarting,
    /// There is no leader.
    NoLeader,
    /// A membership change is not committed yet.
    MembershipUnsettled,
    /// A learner has not caught up.
    LearnerCatchingUp,
    /// A joining broker is unreachable, or has no link to the leader.
    BrokerUnreachable,
    /// The change would leave no quorum.
    QuorumAtRisk,
    /// A departing broker still has clients.
    Draining,
    /// No learner can replace a departing voter yet.
    NoSuccessor,
    /// The cluster is to be bootstrapped from a backup.
    BackupAwaited,
    /// The bootstrap waits until the PersistentVolumeClaims retain the cluster ID and the CAs.
    VolumesPending,
    /// `spec.hibernated` is set.
    Hibernated,
}

impl WaitReason {
    /// The reason for conditions, Events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BrokersStarting => "BrokersStarting",
            Self::NoLeader => "NoLeader",
            Self::MembershipUnsettled => "MembershipUnsettled",
            Self::LearnerCatchingUp => "LearnerCatchingUp",
            Self::BrokerUnreachable => "BrokerUnreachable",
            Self::QuorumAtRisk => "QuorumAtRisk",
            Self::Draining => "Draining",
            Self::NoSuccessor => "NoSuccessor",
            Self::BackupAwaited => "BackupAwaited",
            Self::Hibernated => "Hibernated",
            Self::VolumesPending => "VolumesPending",
        }
    }
}

/// Why the planner cannot continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RefuseReason {
    /// A broker belongs to another cluster.
    ClusterIdMismatch,
    /// Most voters have lost their disks.
    QuorumLost,
}

impl RefuseReason {
    /// The reason for conditions, Events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIdMismatch => "ClusterIDMismatch",
            Self::QuorumLost => "QuorumLost",
        }
    }
}

impl Step {
    /// The step's name in plans, Events and metrics.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Bootstrap { .. } => "Bootstrap",
            Self::RecordFounded => "RecordFounded",
            Self::AddLearner { .. } => "AddLearner",
            Self::Promote { .. } => "Promote",
            Self::Demote { .. } => "Demote",
            Self::Drain { .. } => "Drain",
            Self::TransferLeadership { .. } => "TransferLeadership",
            Self::Remove { .. } => "Remove",
            Self::Wait { .. } => "Wait",
            Self::Aligned => "Aligned",
            Self::Refuse { .. } => "Refuse",
        }
    }

    /// Whether the step sends a request to a broker.
    #[must_use]
    pub fn is_action(&self) -> bool {
        matches!(
            self,
            Self::Bootstrap { .. }
                | Self::AddLearner { .. }
                | Self::Promote { .. }
                | Self::Demote { .. }
                | Self::Drain { .. }
                | Self::TransferLeadership { .. }
                | Self::Remove { .. }
        )
    }
}
