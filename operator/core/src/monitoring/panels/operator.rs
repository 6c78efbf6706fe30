//! The dashboard about the operator and the state of all its clusters.

use super::OPERATORS;
use crate::monitoring::dashboards::{Dashboard, panel};

/// The operator's dashboard.
pub const OPERATOR: Dashboard = Dashboard {
    name: "operator",
    title: "Operator",
    variables: &[OPERATORS],
    selector: r#"namespace="$operator_namespace""#,
    stats: &[
        panel("Replicas", "none", "", "Operator pods that Prometheus can scrape.")
            .query("count(mqtt_operator_leader{$here}) or vector(0)")
            .red_below(1),
        panel(
            "Leading",
            "none",
            "",
            "Replicas that hold the Lease. Without one, nothing is reconciled.",
        )
        .query("sum(mqtt_operator_leader{$here}) or vector(0)")
        .red_below(1),
        panel("Clusters", "none", "", "MqttClusters that the operator watches.")
            .query(r#"sum(mqtt_operator_objects{$here,kind="MqttCluster"})"#),
        panel("Ready clusters", "none", "", "MqttClusters whose Ready condition is True.").query(
            r#"sum(mqtt_operator_cluster_condition{$here,condition="Ready",status="True"})"#,
        ),
    ],
    graphs: &[
        panel(
            "Clusters by state",
            "none",
            "{{reason}}",
            "Clusters by the reason of their Ready condition.",
        )
        .query(r#"sum by (reason) (mqtt_operator_cluster_condition{$here,condition="Ready"})"#),
        panel(
            "Rollouts",
            "none",
            "{{reason}}",
            "Clusters by the reason of their Upgrading condition.",
        )
        .query(r#"sum by (reason) (mqtt_operator_cluster_condition{$here,condition="Upgrading"})"#),
        panel(
            "Brokers restarted or removed in an hour",
            "none",
            "{{reason}}",
            "Disruptions that the operator caused, by reason.",
        )
        .query("sum by (reason) (increase(mqtt_operator_disruptions_total{$here}[1h]))"),
        panel(
            "Reconcile time, 99th percentile",
            "s",
            "{{controller}}",
            "Duration of a reconcile, by controller.",
        )
        .query(
            "histogram_quantile(0.99, sum by (controller, le) \
             (rate(mqtt_operator_reconcile_seconds_bucket{$here}[$rate])))",
        ),
        panel(
            "Reconcile errors",
            "ops",
            "{{controller}}: {{reason}}",
            "Failed reconciles. They are retried with backoff.",
        )
        .query(
            "sum by (controller, reason) \
             (rate(mqtt_operator_reconcile_errors_total{$here}[$rate]))",
        ),
        panel("Writes", "ops", "{{kind}}", "Writes to the Kubernetes API server, by kind.")
            .query("sum by (kind) (rate(mqtt_operator_writes_total{$here}[$rate]))"),
        panel("Objects", "short", "{{kind}}", "Watched objects, by kind.")
            .query("sum by (kind) (mqtt_operator_objects{$here})"),
        panel(
            "Time to enforce ACLs, 99th percentile",
            "s",
            "push",
            "Time from an edit until all brokers enforce it.",
        )
        .query(
            "histogram_quantile(0.99, sum by (le) \
             (rate(mqtt_operator_policy_push_seconds_bucket{$here}[$rate])))",
        ),
        panel(
            "Policy records sent",
            "ops",
            "{{change}}",
            "Users, roles and other records sent to brokers.",
        )
        .query("sum by (change) (rate(mqtt_operator_policy_records_sent_total{$here}[$rate]))"),
    ],
};
