//! Objects for the monitoring system. Pure.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretKeyRef;
use crate::schema;

/// Objects for the monitoring system.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// A PodMonitor for the brokers, and a NetworkPolicy that admits Prometheus to their metrics.
    pub pod_monitor: Presence,
    /// Grafana dashboards in a ConfigMap. All clusters share one, in the namespace of the oldest.
    pub dashboards: Presence,
    /// A PrometheusRule with the cluster's alerts.
    pub alerts: Presence,
    /// Labels by which Prometheus and Grafana select these objects, such as `release:
    /// kube-prometheus-stack`. They add to the chart's `metrics.labels`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::labels")]
    pub labels: BTreeMap<String, String>,
    /// A token of the admin API for the PodMonitor; default key: `token`. With this field the
    /// brokers' metrics need the role viewer. Without it they are open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_secret_ref: Option<SecretKeyRef>,
}

/// Whether an optional object is made.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// Where the CRDs of the Prometheus operator are installed.
    #[default]
    Auto,
    /// Never. An object that was made earlier is deleted.
    Never,
}
