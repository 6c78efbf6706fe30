//! The status types of an MqttCluster. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::meta_schema;

/// The observed state of an MqttCluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The immutable cluster ID.
    #[serde(rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the Raft group has been bootstrapped. If so, brokers with empty disks join it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub founded: bool,
    /// The version that every broker runs; unchanged while they differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The version being rolled out; unset once all brokers run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_version: Option<String>,
    /// The feature level of the cluster's data. It never decreases, and broker versions must
    /// support it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<i64>,
    /// The highest feature level that all brokers support. It is adopted unless the level is
    /// pinned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supported_feature_level: Option<i64>,
    /// The namespace of the managing operator, whose Lease shows whether it is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_namespace: Option<String>,
    /// The current number of brokers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// Serving and desired brokers, such as `3/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_brokers: Option<String>,
    /// The label selector of the brokers' pods, for autoscalers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The total number of connected MQTT clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<i64>,
    /// The fullest broker's usage in 10% steps, such as `queues 40%, disk 10%`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<String>,
    /// What would break first, and when, if the operator stopped now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_down_budget: Option<OperatorDownBudget>,
    /// Ready, Available, QuorumHealthy, MembersAligned, PolicyInSync, CertificatesValid, Upgrading,
    /// Reverted and Paused. QueuesFit, SourcesAnswer and CertificatesRenewed are warnings, and do not
    /// affect Ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
    /// The brokers, by ordinal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub brokers: Vec<BrokerReport>,
    /// The policy that every serving broker enforces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyReport>,
    /// Client endpoints: those inside Kubernetes, and then those of load balancers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<Endpoint>,
    /// Console URLs: the `spec.console` Service, or each broker in local mode.
    #[serde(rename = "consoleURLs", skip_serializing_if = "Vec::is_empty")]
    pub console_urls: Vec<String>,
    /// The Secret with the `ca.crt` that devices need to verify the brokers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret_name: Option<String>,
    /// The cluster's CAs and their rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority: Option<super::AuthorityReport>,
    /// The operator's next planned steps.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<PlannedStep>,
}

/// The status of one broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerReport {
    /// The broker name, such as `fleet-0`.
    pub name: String,
    /// The Raft node ID in hex; unset until the broker responds.
    #[serde(rename = "nodeID", skip_serializing_if = "Option::is_none")]
    pub node_id: Option<String>,
    /// Leader, Follower, Learner, None or Unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Uninitialised, Joining, Serving or Draining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The running version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The abbreviated policy revision that the broker enforces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_revision: Option<String>,
    /// The number of connected MQTT clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<i64>,
    /// When the server certificate expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub certificate_not_after: Option<Time>,
}

/// How long a cluster can run without its operator.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct OperatorDownBudget {
    /// No certificate or CRL expires before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub until: Option<Time>,
    /// The first failure, and the certificate that causes it.
    pub breaks_first: String,
}

impl std::fmt::Display for OperatorDownBudget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(until) = &self.until {
            write!(f, "lasts until {}; then ", until.0)?;
        }
        f.write_str(&self.breaks_first)
    }
}

/// The active access policy.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyReport {
    /// The abbreviated revision that all serving brokers enforce; unset while they differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The number of users.
    pub users: i64,
    /// The number of ACL rules.
    pub rules: i64,
}

/// A client endpoint.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// Host and port.
    pub address: String,
}

/// A planned operator action.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct PlannedStep {
    /// The action, such as Restart.
    pub action: String,
    /// The affected broker; unset for cluster-wide actions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<String>,
    /// A machine-readable reason.
    pub reason: String,
    /// A human-readable reason, or what the step is waiting for.
    pub message: String,
}
