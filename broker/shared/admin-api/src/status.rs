//! The broker status, from which the operator plans changes and reports conditions.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{BrokerHealth, DrainStatus, NodeId};

/// Response to `GET /v1/status`: this broker's current view.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerStatus {
    /// Name of the broker, e.g. `fleet-0`; the common name of its peer certificate.
    pub name: String,
    /// The ID of the broker's data directory.
    pub node_id: NodeId,
    /// The cluster ID, issued by the operator and stored in the data directory.
    pub cluster_id: String,
    /// Version of the running binary, e.g. `0.1.0`.
    pub version: String,
    /// The highest feature level this binary can read in the Raft log, snapshots and peer links.
    pub feature_level: u32,
    /// The feature level at which the cluster's brokers write.
    #[serde(default)]
    pub cluster_feature_level: u32,
    /// The lifecycle state.
    pub state: BrokerState,
    /// Whether `/readyz` returns 200.
    pub ready: bool,
    /// Why the broker is not ready; empty if it is.
    pub ready_message: String,
    /// This broker's view of the Raft group.
    pub raft: RaftStatus,
    /// The active access policy.
    pub policy: PolicyStatus,
    /// Open MQTT client connections.
    pub connections: u64,
    /// Connection attempts by outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connects: Option<Connects>,
    /// Sessions on this broker, connected or offline.
    pub sessions: u64,
    /// Drain progress.
    #[serde(default)]
    pub drain: DrainStatus,
    /// Rebalancing activity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves: Option<crate::MoveStatus>,
    /// SHA-256 of the active configuration file, as rendered by the operator.
    pub config_digest: String,
    /// The active certificates and trusted CAs.
    pub certificates: CertificateStatus,
    /// Peer links to the other brokers.
    pub peers: Vec<PeerLink>,
    /// Peers whose link closed ten times within five minutes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unstable_links: Vec<String>,
    /// When the process started, Unix seconds.
    pub started_at: i64,
    /// Seconds since the process started.
    pub uptime_seconds: u64,
    /// Resource usage against limits.
    #[serde(default)]
    pub usage: Option<crate::Usage>,
    /// The identity providers whose last request failed, each with the cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_sources: BTreeMap<String, String>,
    /// Rules, sinks and bridges, ordered by kind and name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integrations: Vec<crate::IntegrationStatus>,
    /// Repairs, disk pressure and the clock offset.
    #[serde(default)]
    pub health: BrokerHealth,
    /// The cluster's 100 most recent orphans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphans: Vec<crate::Orphan>,
    /// The shared limits that are reached or nearly reached, with their largest users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub near_limits: Vec<crate::NearLimit>,
    /// The subscriptions that ACLs deny in this broker's sessions. The leader also counts all durable sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dormant_subscriptions: Option<std::num::NonZeroU64>,
}

/// Client connection attempts since the process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Connects {
    /// Accepted CONNECT packets.
    pub accepted: u64,
    /// Refused CONNECT packets and failed TLS handshakes.
    pub failed: u64,
}

/// A broker's lifecycle state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum BrokerState {
    /// Empty disk: waits to be bootstrapped or to be added as a learner.
    Uninitialised,
    /// Has Raft state, but is not currently a caught-up member.
    Joining,
    /// A member that has caught up and enforces a policy.
    Serving,
    /// Disconnecting its clients and rejecting new ones.
    Draining,
    /// An unrecognised state from a newer broker.
    #[serde(other)]
    Unknown,
}

impl BrokerState {
    /// The state's name, as in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Uninitialised => "Uninitialised",
            Self::Joining => "Joining",
            Self::Serving => "Serving",
            Self::Draining => "Draining",
            Self::Unknown => "Unknown",
        }
    }
}

/// A broker's role in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Role {
    /// Elected and acknowledged by a quorum.
    Leader,
    /// A follower or candidate.
    Follower,
    /// Replicates the Raft log but does not vote.
    Learner,
    /// Not a member.
    None,
    /// An unrecognised role from a newer broker.
    #[serde(other)]
    Unknown,
}

impl Role {
    /// The role's name, as in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "Leader",
            Self::Follower => "Follower",
            Self::Learner => "Learner",
            Self::None => "None",
            Self::Unknown => "Unknown",
        }
    }
}

/// One broker's view of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RaftStatus {
    /// The broker's Raft role.
    pub role: Role,
    /// Current term; 0 before the first.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// Milliseconds since a quorum last acknowledged this leader; `null` on other brokers.
    pub quorum_acknowledged_ms_ago: Option<u64>,
    /// The effective membership on this broker, sorted by node ID; empty when uninitialised.
    pub members: Vec<Member>,
    /// Log index of that membership; the precondition of the next membership request.
    pub membership_log_index: Option<u64>,
    /// Whether that membership is committed and uniform (no joint configuration).
    pub membership_settled: bool,
    /// Index of the last entry in its log.
    pub last_log_index: Option<u64>,
    /// Index of the last entry that its state machine has applied.
    pub last_applied_index: Option<u64>,
    /// Whether it has applied all entries known to be committed, and is in contact with a leader.
    pub caught_up: bool,
}

/// A member of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// The node ID.
    pub node_id: NodeId,
    /// Its name when it was added.
    pub name: String,
    /// True for a voter, false for a learner.
    pub voter: bool,
    /// On the leader: index of the last entry known to be in this member's log. Elsewhere `null`.
    pub matched_index: Option<u64>,
}

/// The active access policy on one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyStatus {
    /// The active revision, which *every* worker of this broker enforces. Empty until the first
    /// policy is enforced.
    pub enforced_revision: String,
    /// The revision that the state machine has applied. It can briefly lead the enforced one.
    pub applied_revision: String,
    /// Record counts of the applied revision.
    pub counts: PolicyCounts,
    /// Changes whenever the revocation list changes; 0 while the list is empty.
    #[serde(default)]
    pub revocation_mark: u64,
}

/// Record counts by kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyCounts {
    /// Users.
    pub clients: u64,
    /// Groups.
    pub groups: u64,
    /// Roles.
    pub roles: u64,
    /// ACLs across all roles.
    pub rules: u64,
}

/// The certificates that a broker presents and the CAs that it trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateStatus {
    /// Presented to MQTT clients and on the admin API.
    pub server: Option<ServedCertificate>,
    /// Presented to the other brokers.
    pub peer: Option<ServedCertificate>,
    /// SHA-256 of the active client CA bundle; `null` if clients need no certificate.
    pub client_trust_digest: Option<String>,
    /// SHA-256 of the active admin CA bundle.
    pub admin_trust_digest: Option<String>,
    /// SHA-256 of the active peer CA bundle.
    pub peer_trust_digest: Option<String>,
    /// The enrolment CAs; unset if enrolment is disabled or has no usable CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enrolment: Option<EnrolmentCas>,
    /// The status of external CRLs, OCSP responders and staples.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revocation_checks: Vec<crate::RevocationCheck>,
    /// Why the latest files could not be loaded; `null` if they are active.
    pub last_reload_error: Option<ReloadError>,
}

/// The active enrolment CAs, each as the SHA-256 of its DER certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EnrolmentCas {
    /// The issuing CA.
    pub issuing: String,
    /// The CAs trusted for device logins, as loaded by an identity provider from
    /// `previous_ca_file`.
    pub trusted: Vec<String>,
}

/// A certificate in use, identified by fields that a TLS handshake can confirm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServedCertificate {
    /// SHA-256 over the leaf's DER.
    pub fingerprint: String,
    /// End of validity, Unix seconds.
    pub not_after: i64,
}

/// A failed certificate reload. The previous certificates remain active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReloadError {
    /// The error and the affected file.
    pub message: String,
    /// The time of the failure, in Unix seconds.
    pub at: i64,
}

/// The links to one other broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerLink {
    /// The peer's node ID, known after the handshake.
    pub node_id: Option<NodeId>,
    /// Its name, from its certificate; or the address, before the first handshake.
    pub name: String,
    /// Whether the link that this broker dialled is up.
    pub outbound: bool,
    /// Whether the link that the peer dialled is up.
    pub inbound: bool,
    /// Why the last attempt failed; `null` after a success.
    pub last_error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_and_roles_are_named_as_in_json() {
        use BrokerState::{Draining, Joining, Serving, Uninitialised, Unknown};
        for state in [Uninitialised, Joining, Serving, Draining, Unknown] {
            assert_eq!(serde_json::to_value(state).unwrap(), state.as_str());
        }
        for role in [Role::Leader, Role::Follower, Role::Learner, Role::None, Role::Unknown] {
            assert_eq!(serde_json::to_value(role).unwrap(), role.as_str());
        }
    }
}
