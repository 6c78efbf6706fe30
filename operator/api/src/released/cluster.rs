//! `MqttCluster` and its spec, as released in 0.2.0. Pure.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Console, IdentitySource, Listener};
use crate::cluster::{
    Discovery, Durability, DurabilityRule, Enrolment, FoundedFrom, Image, Monitoring,
    MqttClusterStatus, PartitionPolicy, PolicySettings, Resources, Retained, Rollout, Sessions,
    Storage, Tls, VOTERS_DEFAULT,
};

/// Superseded by [`crate::latest::MqttClusterSpec`], which documents the fields.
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
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::MqttClusterSpec", description = "A cluster of MQTT brokers.")]
pub struct MqttClusterSpec {
    pub version: String,
    #[serde(default = "default_replicas")]
    pub replicas: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<i32>,
    #[serde(default)]
    pub founded_from: FoundedFrom,
    #[serde(default)]
    pub image: Image,
    #[serde(default)]
    pub resources: Resources,
    #[serde(default)]
    pub storage: Storage,
    #[serde(default = "default_listeners")]
    pub listeners: Vec<Listener>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authentication: Vec<IdentitySource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enrolment: Option<Enrolment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Console>,
    #[serde(default)]
    pub tls: Tls,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub durability_rules: Vec<DurabilityRule>,
    #[serde(default)]
    pub partition_policy: PartitionPolicy,
    #[serde(default)]
    pub discovery: Discovery,
    #[serde(default = "default_shards")]
    pub shards: u32,
    #[serde(default)]
    pub sessions: Sessions,
    #[serde(default)]
    pub retained: Retained,
    #[serde(default)]
    pub policy: PolicySettings,
    #[serde(default)]
    pub rollout: Rollout,
    #[serde(default)]
    pub monitoring: Monitoring,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub pod_template: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub broker_config: Map<String, Value>,
}

impl MqttClusterSpec {
    #[must_use]
    pub fn effective_durability(&self) -> Durability {
        self.durability.unwrap_or(if self.effective_voters() == 1 {
            Durability::Local
        } else {
            Durability::Quorum
        })
    }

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
