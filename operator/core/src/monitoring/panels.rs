//! The panels of each dashboard. Pure.
//!
//! Every broker reports the whole replicated state, so queries take its `max`, not its `sum`.

use super::dashboards::{Dashboard, Panel, Variable};

/// The cluster dashboards: overview, single broker, clients and access control, integrations.
pub const OF_CLUSTERS: [Dashboard; 4] = [CLUSTER, BROKER, CLIENTS, INTEGRATIONS];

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

const CLUSTER: Dashboard = Dashboard {
    name: "cluster",
    title: "Cluster",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        Panel("Brokers up", "none", "", "count(mqtt_broker_build_info{$here})"),
        Panel("Voters", "none", "", r#"max(mqtt_broker_raft_members{$here,part="voter"})"#),
        Panel("Leader", "none", "{{pod}}", r#"mqtt_broker_raft_role{$here,role="leader"} == 1"#),
        Panel(
            "Version",
            "none",
            "{{version}}",
            "count by (version) (mqtt_broker_build_info{$here})",
        ),
        Panel("Clients", "short", "", "sum(mqtt_broker_clients_connected{$here})"),
        Panel(
            "Certificates expire in",
            "s",
            "",
            "min(mqtt_broker_certificate_not_after_seconds{$here} > 0) - time()",
        ),
    ],
    graphs: &[
        Panel(
            "Messages received",
            "mps",
            "QoS {{qos}}",
            "sum by (qos) (rate(mqtt_broker_publishes_received_total{$here}[$rate]))",
        ),
        Panel(
            "Messages sent",
            "mps",
            "QoS {{qos}}",
            "sum by (qos) (rate(mqtt_broker_publishes_sent_total{$here}[$rate]))",
        ),
        Panel(
            "Messages dropped",
            "mps",
            "{{reason}}",
            "sum by (reason) (rate(mqtt_broker_messages_dropped_total{$here}[$rate]))",
        ),
        Panel(
            "Durable queues",
            "short",
            "messages",
            r#"max(mqtt_broker_durable_queued{$here,unit="messages"})"#,
        ),
        Panel(
            "Oldest queued message",
            "s",
            "client {{client}}",
            "max by (client) (mqtt_broker_durable_queue_age_seconds{$here})",
        ),
        Panel("Retained", "short", "messages", "max(mqtt_broker_retained_messages{$here})"),
        Panel(
            "Commit time, 99th percentile",
            "s",
            "commit",
            "histogram_quantile(0.99, sum by (le) \
             (rate(mqtt_broker_proposal_seconds_bucket{$here}[$rate])))",
        ),
        Panel(
            "Failed proposals",
            "ops",
            "{{reason}}",
            "sum by (reason) (rate(mqtt_broker_proposals_failed_total{$here}[$rate]))",
        ),
        Panel("Raft term", "none", "{{pod}}", "mqtt_broker_raft_term{$here}"),
        Panel(
            "Links to peers",
            "none",
            "{{pod}}",
            r#"mqtt_broker_peer_links{$here,direction="dialled"}"#,
        ),
        Panel("Memory", "bytes", "{{pod}}", r#"mqtt_broker_memory_bytes{$here,of="resident"}"#),
        Panel("Free disk space", "bytes", "{{pod}}", "mqtt_broker_disk_free_bytes{$here}"),
    ],
};

const BROKER: Dashboard = Dashboard {
    name: "broker",
    title: "Broker",
    variables: &[NAMESPACES, CLUSTERS, BROKERS],
    selector: r#"namespace="$namespace",pod="$broker""#,
    stats: &[
        Panel("Role", "none", "{{role}}", "mqtt_broker_raft_role{$here} == 1"),
        Panel("Version", "none", "{{version}}", "mqtt_broker_build_info{$here}"),
        Panel("Clients", "short", "", "mqtt_broker_clients_connected{$here}"),
        Panel("Draining", "bool_yes_no", "", "mqtt_broker_draining{$here}"),
        Panel("Memory pressure", "bool_yes_no", "", "mqtt_broker_memory_pressure{$here}"),
        Panel("Free disk space", "bytes", "", "mqtt_broker_disk_free_bytes{$here}"),
    ],
    graphs: &[
        Panel("Connections", "short", "worker {{worker}}", "mqtt_broker_connections{$here}"),
        Panel(
            "Client traffic",
            "Bps",
            "{{direction}}",
            "rate(mqtt_broker_bytes_total{$here}[$rate])",
        ),
        Panel(
            "Peer traffic",
            "Bps",
            "{{direction}}",
            "rate(mqtt_broker_forward_bytes_total{$here}[$rate])",
        ),
        Panel("Memory", "bytes", "{{of}}", "mqtt_broker_memory_bytes{$here}"),
        Panel(
            "Queues in memory",
            "short",
            "messages",
            r#"mqtt_broker_queued{$here,unit="messages"}"#,
        ),
        Panel(
            "Publishers under backpressure",
            "ops",
            "{{reason}}",
            "rate(mqtt_broker_publishers_held_back_total{$here}[$rate])",
        ),
        Panel("Log writes", "Bps", "written", "rate(mqtt_broker_log_bytes_total{$here}[$rate])"),
        Panel(
            "Fsync time, 99th percentile",
            "s",
            "fsync",
            "histogram_quantile(0.99, rate(mqtt_broker_log_sync_seconds_bucket{$here}[$rate]))",
        ),
        Panel(
            "Longest cluster thread iteration",
            "s",
            "turn",
            "histogram_quantile(1, rate(mqtt_broker_cluster_turn_seconds_bucket{$here}[$rate]))",
        ),
        Panel(
            "Log entries not applied",
            "short",
            "entries",
            "mqtt_broker_raft_last_log_index{$here} - mqtt_broker_raft_applied_index{$here}",
        ),
    ],
};

const CLIENTS: Dashboard = Dashboard {
    name: "clients",
    title: "Clients and access control",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        Panel("Sessions", "short", "", "max(mqtt_broker_cluster_sessions{$here})"),
        Panel("Persistent sessions", "short", "", "max(mqtt_broker_durable_sessions{$here})"),
        Panel("Subscriptions", "short", "", "max(mqtt_broker_cluster_subscriptions{$here})"),
        Panel("Users", "short", "", r#"max(mqtt_broker_policy_records{$here,kind="clients"})"#),
        Panel(
            "Enforced revision",
            "none",
            "{{revision}}",
            "count by (revision) (mqtt_broker_policy_info{$here})",
        ),
        Panel("Brokers with outdated ACLs", "none", "", "sum(mqtt_broker_policy_behind{$here})"),
    ],
    graphs: &[
        Panel("Clients", "short", "{{pod}}", "mqtt_broker_clients_connected{$here}"),
        Panel(
            "Connects",
            "ops",
            "{{outcome}}",
            "sum by (outcome) (rate(mqtt_broker_connects_total{$here}[$rate]))",
        ),
        Panel(
            "Refused by a listener",
            "ops",
            "{{listener}}",
            "sum by (listener) (rate(mqtt_broker_listener_refused_total{$here}[$rate]))",
        ),
        Panel(
            "TLS handshakes",
            "ops",
            "{{outcome}}",
            "sum by (outcome) (rate(mqtt_broker_tls_handshakes_total{$here}[$rate]))",
        ),
        Panel(
            "Authentications",
            "ops",
            "{{outcome}}",
            "sum by (outcome) (rate(mqtt_broker_authentications_total{$here}[$rate]))",
        ),
        Panel(
            "Limits applied",
            "ops",
            "{{limit}}",
            "sum by (limit) (rate(mqtt_broker_limits_applied_total{$here}[$rate]))",
        ),
        Panel(
            "Publishes denied",
            "mps",
            "{{pod}}",
            r#"rate(mqtt_broker_messages_dropped_total{$here,reason="publish_denied"}[$rate])"#,
        ),
        Panel(
            "Deliveries denied",
            "mps",
            "{{pod}}",
            r#"rate(mqtt_broker_messages_dropped_total{$here,reason="receive_denied"}[$rate])"#,
        ),
        Panel(
            "Subscriptions denied",
            "ops",
            "{{pod}}",
            "rate(mqtt_broker_subscriptions_denied_total{$here}[$rate])",
        ),
    ],
};

/// The dashboard about the operator and the state of all its clusters.
pub const OPERATOR: Dashboard = Dashboard {
    name: "operator",
    title: "Operator",
    variables: &[OPERATORS],
    selector: r#"namespace="$operator_namespace""#,
    stats: &[
        Panel("Replicas", "none", "", "count(mqtt_operator_leader{$here})"),
        Panel("Leading", "none", "", "sum(mqtt_operator_leader{$here})"),
        Panel("Clusters", "none", "", r#"sum(mqtt_operator_objects{$here,kind="MqttCluster"})"#),
        Panel(
            "Ready clusters",
            "none",
            "",
            r#"sum(mqtt_operator_cluster_condition{$here,condition="Ready",status="True"})"#,
        ),
    ],
    graphs: &[
        Panel(
            "Clusters by state",
            "none",
            "{{reason}}",
            r#"sum by (reason) (mqtt_operator_cluster_condition{$here,condition="Ready"})"#,
        ),
        Panel(
            "Rollouts",
            "none",
            "{{reason}}",
            r#"sum by (reason) (mqtt_operator_cluster_condition{$here,condition="Upgrading"})"#,
        ),
        Panel(
            "Brokers restarted or removed in an hour",
            "none",
            "{{reason}}",
            "sum by (reason) (increase(mqtt_operator_disruptions_total{$here}[1h]))",
        ),
        Panel(
            "Reconcile time, 99th percentile",
            "s",
            "{{controller}}",
            "histogram_quantile(0.99, sum by (controller, le) \
             (rate(mqtt_operator_reconcile_seconds_bucket{$here}[$rate])))",
        ),
        Panel(
            "Reconcile errors",
            "ops",
            "{{controller}}: {{reason}}",
            "sum by (controller, reason) \
             (rate(mqtt_operator_reconcile_errors_total{$here}[$rate]))",
        ),
        Panel(
            "Writes",
            "ops",
            "{{kind}}",
            "sum by (kind) (rate(mqtt_operator_writes_total{$here}[$rate]))",
        ),
        Panel("Objects", "short", "{{kind}}", "sum by (kind) (mqtt_operator_objects{$here})"),
        Panel(
            "Time to enforce ACLs, 99th percentile",
            "s",
            "push",
            "histogram_quantile(0.99, sum by (le) \
             (rate(mqtt_operator_policy_push_seconds_bucket{$here}[$rate])))",
        ),
        Panel(
            "Policy records sent",
            "ops",
            "{{change}}",
            "sum by (change) (rate(mqtt_operator_policy_records_sent_total{$here}[$rate]))",
        ),
    ],
};

const INTEGRATIONS: Dashboard = Dashboard {
    name: "rules",
    title: "Rules and bridges",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        Panel(
            "Not delivering",
            "none",
            "",
            "sum(1 - min by (kind, name) (mqtt_broker_integration_up{$here}))",
        ),
        Panel(
            "Queued messages",
            "short",
            "",
            "sum(max by (kind, name) (mqtt_broker_integration_queue_messages{$here}))",
        ),
        Panel(
            "Dead letters",
            "short",
            "",
            "sum(max by (kind, name) (mqtt_broker_integration_dead_letters{$here}))",
        ),
    ],
    graphs: &[
        Panel(
            "Received",
            "mps",
            "{{kind}} {{name}}",
            "sum by (kind, name) (rate(mqtt_broker_integration_received_total{$here}[$rate]))",
        ),
        Panel(
            "Delivered",
            "mps",
            "{{kind}} {{name}}",
            "sum by (kind, name) (rate(mqtt_broker_integration_delivered_total{$here}[$rate]))",
        ),
        Panel(
            "Permanently rejected",
            "mps",
            "{{kind}} {{name}}",
            "sum by (kind, name) (rate(mqtt_broker_integration_failed_total{$here}[$rate]))",
        ),
        Panel(
            "Queue use, by messages",
            "percentunit",
            "{{kind}} {{name}}",
            "max by (kind, name) (mqtt_broker_integration_queue_messages{$here} \
             / mqtt_broker_integration_queue_messages_max{$here})",
        ),
        Panel(
            "Queue use, by bytes",
            "percentunit",
            "{{kind}} {{name}}",
            "max by (kind, name) (mqtt_broker_integration_queue_bytes{$here} \
             / mqtt_broker_integration_queue_bytes_max{$here})",
        ),
        Panel(
            "Oldest queued message",
            "s",
            "{{kind}} {{name}}",
            "max by (kind, name) (mqtt_broker_integration_queue_oldest_age_seconds{$here})",
        ),
        Panel(
            "Dropped so far",
            "short",
            "{{kind}} {{name}}",
            "max by (kind, name) (mqtt_broker_integration_dropped_total{$here})",
        ),
        Panel(
            "Retries",
            "ops",
            "{{kind}} {{name}}",
            "sum by (kind, name) (rate(mqtt_broker_integration_retries_total{$here}[$rate]))",
        ),
        Panel(
            "Target is up",
            "none",
            "{{kind}} {{name}}",
            "min by (kind, name) (mqtt_broker_integration_up{$here})",
        ),
        Panel(
            "Stream retention usage",
            "percentunit",
            "{{stream}}",
            "max by (stream) (mqtt_broker_stream_bytes{$here} \
             / mqtt_broker_stream_bytes_max{$here})",
        ),
        Panel(
            "Consumer group lag, in messages",
            "short",
            "{{stream}} {{group}}",
            "max by (stream, group) (mqtt_broker_stream_group_lag_messages{$here})",
        ),
        Panel(
            "Consumer group lag, in time",
            "s",
            "{{stream}} {{group}}",
            "max by (stream, group) (mqtt_broker_stream_group_lag_seconds{$here})",
        ),
    ],
};
