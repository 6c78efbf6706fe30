//! Successors of released types. They are `#[non_exhaustive]`, so later versions can add fields.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    BrokerHealth, BrokerState, CertificateStatus, Connects, DrainStatus, NodeId, PeerLink,
    PolicyStatus, RaftStatus,
};

/// Response to `GET /v1/status`: this broker's current view.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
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
    /// The feature level at which the cluster's brokers write; 0 from older brokers.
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
    /// Connection attempts by outcome. Older brokers omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connects: Option<Connects>,
    /// Sessions on this broker, connected or offline.
    pub sessions: u64,
    /// Drain progress.
    #[serde(default)]
    pub drain: DrainStatus,
    /// Rebalancing activity. Omitted by older brokers, which do not support it.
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
    /// Resource usage against limits; `null` from older brokers.
    #[serde(default)]
    pub usage: Option<crate::Usage>,
    /// The identity providers whose last request failed, each with the cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_sources: BTreeMap<String, String>,
    /// Rules, sinks and bridges, ordered by kind and name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integrations: Vec<crate::IntegrationStatus>,
    /// Repairs, disk pressure and the clock offset. Older brokers omit it.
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

impl BrokerStatus {
    /// Whether this broker predates feature levels. Such a broker cannot demote a voter, and does
    /// not report who requested a drain.
    #[must_use]
    pub const fn is_of_first_version(&self) -> bool {
        self.cluster_feature_level == 0
    }
}

impl From<crate::BrokerStatus> for BrokerStatus {
    fn from(released: crate::BrokerStatus) -> Self {
        Self {
            name: released.name,
            node_id: released.node_id,
            cluster_id: released.cluster_id,
            version: released.version,
            feature_level: released.feature_level,
            cluster_feature_level: released.cluster_feature_level,
            state: released.state,
            ready: released.ready,
            ready_message: released.ready_message,
            raft: released.raft,
            policy: released.policy,
            connections: released.connections,
            connects: released.connects,
            sessions: released.sessions,
            drain: released.drain,
            moves: released.moves,
            config_digest: released.config_digest,
            certificates: released.certificates,
            peers: released.peers,
            unstable_links: released.unstable_links,
            started_at: released.started_at,
            uptime_seconds: released.uptime_seconds,
            usage: released.usage,
            failing_sources: released.failing_sources,
            integrations: released.integrations,
            health: BrokerHealth::default(),
            orphans: Vec::new(),
            near_limits: Vec::new(),
            dormant_subscriptions: None,
        }
    }
}

/// A read-only authorisation check against the active policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AccessRequest {
    /// The user; `null` for an anonymous client.
    pub username: Option<String>,
    /// The client ID, substituted for `%c`.
    pub client_id: String,
    /// The action.
    pub action: crate::AccessAction,
    /// The Topic Name or Topic Filter.
    pub topic: String,
    /// Assumes that this identity provider accepts the user with these groups. If omitted, the
    /// broker looks the user up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assume: Option<crate::OutsideIdentity>,
    /// The QoS of the message or subscription. If omitted, any QoS that is allowed counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos: Option<u8>,
    /// The RETAIN flag of the message. If omitted, either value counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
}

impl From<crate::AccessRequest> for AccessRequest {
    fn from(released: crate::AccessRequest) -> Self {
        let crate::AccessRequest { username, client_id, action, topic, assume } = released;
        Self { username, client_id, action, topic, assume, qos: None, retain: None }
    }
}
