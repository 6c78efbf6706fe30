//! The panels of each dashboard. Pure.
//!
//! Every broker reports the whole replicated state, so queries take its `max`, not its `sum`.

mod broker;
mod clients;
mod cluster;
mod integrations;
mod operator;

pub use operator::OPERATOR;

use super::dashboards::{Dashboard, Variable};

/// The cluster dashboards: overview, single broker, clients and access control, integrations.
pub const OF_CLUSTERS: [Dashboard; 4] =
    [cluster::CLUSTER, broker::BROKER, clients::CLIENTS, integrations::INTEGRATIONS];

const NAMESPACES: Variable =
    Variable { name: "namespace", series: "mqtt_broker_build_info", label: "namespace", regex: "" };
const CLUSTERS: Variable = Variable {
    name: "mqtt_cluster",
    series: r#"mqtt_broker_build_info{namespace="$namespace"}"#,
    label: "pod",
    regex: "/^(.+)-[0-9]+$/",
};
const BROKERS: Variable = Variable {
    name: "broker",
    series: r#"mqtt_broker_build_info{namespace="$namespace",pod=~"$mqtt_cluster-[0-9]+"}"#,
    label: "pod",
    regex: "",
};
const OPERATORS: Variable = Variable {
    name: "operator_namespace",
    series: "mqtt_operator_leader",
    label: "namespace",
    regex: "",
};
const ALL_BROKERS: &str = r#"namespace="$namespace",pod=~"$mqtt_cluster-[0-9]+""#;
