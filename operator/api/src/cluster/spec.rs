//! `MqttCluster` and its spec. Pure.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::authentication::IdentitySource;
use super::{
    AllowedNamespace, Console, Discovery, Durability, DurabilityRule, Enrolment, FoundedFrom,
    Image, Listener, Monitoring, MqttClusterStatus, PartitionPolicy, PolicySettings, Resources,
    Retained, Rollout, ServiceAccounts, Sessions, Storage, Tls, VOTERS_DEFAULT,
};
use crate::schema;

/// A cluster of MQTT brokers.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttCluster",
    plural = "mqttclusters",
    singular = "mqttcluster",
    shortname = "mqc",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttClusterStatus",
    derive = "PartialEq",
    doc = "A replicated, encrypted MQTT broker cluster, with access control by MqttUser and MqttAcl.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version"),
    printcolumn(name = "Brokers", type_ = "string", json_path = ".status.readyBrokers"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.policy.revision"),
    printcolumn(name = "Connections", type_ = "integer", json_path = ".status.connections"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Capacity", type_ = "string", priority = 1, json_path = ".status.capacity"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "metadata.name must have at most 40 lower-case letters, digits and -, and start with a \
         letter: Service and pod names are derived from it"
    )
)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.durability) || self.durability != 'quorum' || self.replicas >= 3",
     "message": "durability quorum needs at least 3 replicas: raise replicas, or use durability local"},
    {"rule": "!has(self.durability) || self.durability != 'quorum' || !has(self.voters) || self.voters >= 3",
     "message": "durability quorum needs at least 3 voters: raise voters, or use durability local"},
    {"rule": "!has(self.voters) || self.voters <= self.replicas",
     "message": "voters must not be more than replicas: lower voters, or raise replicas"},
    {"rule": "!has(self.durabilityRules) || self.durabilityRules.all(r, r.durability != 'quorum') || \
     (self.replicas >= 3 && (!has(self.voters) || self.voters >= 3))",
     "message": "a durabilityRule with quorum needs at least 3 replicas and 3 voters: raise them, or use local"},
    {"rule": "self.listeners.all(l, self.listeners.exists_one(m, m.port == l.port))",
     "message": "each listener needs a unique port"},
    {"rule": "!has(self.enrolment) || self.listeners.all(l, l.port != self.enrolment.port && l.name != 'enrolment')",
     "message": "enrolment needs its own port and Service: change enrolment.port, or the listener with that port or the name enrolment"},
    {"rule": "!has(self.authentication) || self.authentication.all(s, !has(s.listeners) || \
     s.listeners.all(n, self.listeners.exists(l, l.name == n)))",
     "message": "an identity provider refers to a listener that doesn't exist: use the names in spec.listeners"},
    {"rule": "!has(self.allowedNamespaces) || self.allowedNamespaces.size() == 0 || \
         (self.policy.defaultAccess.publish == 'Deny' && self.policy.defaultAccess.subscribe == 'Deny')",
     "message": "allowedNamespaces needs policy.defaultAccess.publish and subscribe to be Deny: otherwise every namespace could use every topic"},
]))]
#[serde(rename_all = "camelCase")]
pub struct MqttClusterSpec {
    /// The broker version. Changing it starts a rolling update.
    #[schemars(schema_with = "schema::version")]
    pub version: String,
    /// The number of brokers: 1, or 3 to 15. Each serves clients and replicates all state. See also
    /// `voters`.
    #[serde(default = "default_replicas")]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self == 1 || (self >= 3 && self <= 15)",
     "message": "replicas must be 1, or 3 to 15: two brokers lose their quorum if either fails, so they are less available than one. To stop all brokers, set hibernated: true"},
]))]
    pub replicas: i32,
    /// The number of Raft voters: 1, 3, 5 or 7; default: 3, or 1 with one replica. A message is
    /// committed once a majority has it on disk. Other brokers are learners, promoted when a voter
    /// is removed or is down for five minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self in [1, 3, 5, 7]",
     "message": "voters must be 1, 3, 5 or 7: an even number survives no more failures than one fewer"},
]))]
    pub voters: Option<i32>,
    /// How the cluster is bootstrapped. `New`: empty. `backup: {name: nightly, at: latest}`: from
    /// an MqttBackup archive. `Backup`: the brokers wait for `kubectl mqtt restore`. Existing
    /// cluster data is never replaced.
    #[serde(default)]
    pub founded_from: FoundedFrom,
    /// Stops all brokers, and keeps their volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernated: bool,
    /// Restarts the brokers with their listeners closed to the network, as for a last backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
    /// The brokers' image.
    #[serde(default)]
    pub image: Image,
    /// The broker container's requests and limits. Unspecified `cpu` and `memory` default to
    /// requests of 100m and 256Mi.
    #[serde(default)]
    pub resources: Resources,
    /// The brokers' volumes.
    #[serde(default)]
    pub storage: Storage,
    /// Listeners for MQTT clients.
    #[serde(default = "default_listeners")]
    #[schemars(length(min = 1, max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<Listener>,
    /// Identity providers, queried in order after the built-in users. Their Secrets need the label
    /// `mqtt.dunlin.io/watch=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.all(s, self.exists_one(t, t.name == s.name))",
     "message": "each identity provider needs a unique name"},
]))]
    pub authentication: Vec<IdentitySource>,
    /// Lets pods log in with a projected ServiceAccount token. Only ServiceAccounts that an MqttAcl
    /// names can connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_accounts: Option<ServiceAccounts>,
    /// Other namespaces whose MqttUsers and MqttAcls may refer to this cluster; default: none.
    /// Removing one disconnects its clients and orphans their sessions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub allowed_namespaces: Vec<AllowedNamespace>,
    /// Device certificate enrolment over EST (RFC 7030). Its Secrets need the label
    /// `mqtt.dunlin.io/watch=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enrolment: Option<Enrolment>,
    /// Exposes the console through a Service; not needed for `kubectl mqtt console`. Its Secrets
    /// need the label `mqtt.dunlin.io/watch=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Console>,
    /// Certificate and CA settings.
    #[serde(default)]
    pub tls: Tls,
    /// When QoS 1 and 2 messages are acknowledged; default: quorum, or local with one voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    /// Per-topic overrides of `durability`; the first match applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub durability_rules: Vec<DurabilityRule>,
    /// Broker behaviour without a quorum.
    #[serde(default)]
    pub partition_policy: PartitionPolicy,
    /// How brokers find each other.
    #[serde(default)]
    pub discovery: Discovery,
    /// Deprecated: it has no effect and is immutable. Omit it.
    #[serde(default = "default_shards")]
    #[schemars(range(min = 1, max = 256))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self == oldSelf",
     "message": "shards is fixed at creation: restore the previous value, or create another cluster"},
]))]
    pub shards: u32,
    /// Session limits.
    #[serde(default)]
    pub sessions: Sessions,
    /// Retained message limits.
    #[serde(default)]
    pub retained: Retained,
    /// Default permissions, anonymous access and dynamic security.
    #[serde(default)]
    pub policy: PolicySettings,
    /// Rolling update settings.
    #[serde(default)]
    pub rollout: Rollout,
    /// Prometheus and Grafana resources, created if the Prometheus operator is installed.
    #[serde(default)]
    pub monitoring: Monitoring,
    /// Metadata and spec merged over the generated pod template.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "schema::open_object")]
    pub pod_template: Map<String, Value>,
    /// Labels and annotations for backup and restore Jobs and their pods, such as a service mesh's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs: Option<JobMetadata>,
    /// Additional `broker.toml` settings: `workers`, `mqtt`, `limits`, `log`, `sys`, `redirect`,
    /// `delayed`, `rewrites`, `auto_subscriptions`, `durability_rules`,
    /// `cluster.feature_level_max`, and the `sessions` and `retained` keys that have no field here.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "schema::open_object")]
    pub broker_config: Map<String, Value>,
}

/// Additional metadata of Jobs and their pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(default)]
pub struct JobMetadata {
    /// Labels. The operator's own take precedence.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::labels")]
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::annotations")]
    pub annotations: BTreeMap<String, String>,
}

impl MqttClusterSpec {
    /// Returns the configured or default durability.
    #[must_use]
    pub fn effective_durability(&self) -> Durability {
        self.durability.unwrap_or(if self.effective_voters() == 1 {
            Durability::Local
        } else {
            Durability::Quorum
        })
    }

    /// Returns the configured or default number of voters.
    #[must_use]
    pub fn effective_voters(&self) -> i32 {
        self.voters.unwrap_or(if self.replicas < VOTERS_DEFAULT { 1 } else { VOTERS_DEFAULT })
    }
}

fn default_replicas() -> i32 {
    3
}

fn default_listeners() -> Vec<Listener> {
    vec![Listener::tls()]
}

fn default_shards() -> u32 {
    16
}
