//! `spec.monitoring`: Prometheus and Grafana resources. Pure.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretKeyRef;
use crate::schema;

/// Prometheus and Grafana resources.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// A PodMonitor for the brokers, and a NetworkPolicy that lets Prometheus scrape them.
    pub pod_monitor: Presence,
    /// A Grafana dashboard ConfigMap, shared by all clusters, in the oldest cluster's namespace.
    pub dashboards: Presence,
    /// A PrometheusRule with the cluster's alerts.
    pub alerts: Presence,
    /// Labels by which Prometheus and Grafana select these objects, such as `release:
    /// kube-prometheus-stack`. They add to the chart's `metrics.labels`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::labels")]
    pub labels: BTreeMap<String, String>,
    /// An admin API token for the PodMonitor; default key: `token`. If set, metrics require the
    /// viewer role; otherwise they are unauthenticated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_secret_ref: Option<SecretKeyRef>,
}

/// Whether an optional object is created.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// Created if the Prometheus operator's CRDs are installed.
    #[default]
    Auto,
    /// Not created; an existing object is deleted.
    Never,
}
