//! The dashboard about one broker.

use super::{BROKERS, CLUSTERS, NAMESPACES};
use crate::monitoring::dashboards::{Dashboard, panel};

pub(super) const BROKER: Dashboard = Dashboard {
    name: "broker",
    title: "Broker",
    variables: &[NAMESPACES, CLUSTERS, BROKERS],
    selector: r#"namespace="$namespace",pod="$broker""#,
    stats: &[
        panel("Role", "none", "{{role}}", "This broker's Raft role.")
            .query("mqtt_broker_raft_role{$here} == 1"),
        panel("Version", "none", "{{version}}", "The running version.")
            .query("mqtt_broker_build_info{$here}"),
        panel("Clients", "short", "", "Connected clients.")
            .query("mqtt_broker_clients_connected{$here}"),
        panel(
            "Draining",
            "bool_yes_no",
            "",
            "Whether the broker is moving its clients to the others.",
        )
        .query("mqtt_broker_draining{$here}"),
        panel(
            "Memory pressure",
            "bool_yes_no",
            "",
            "Whether the broker rejects new clients because memory is low.",
        )
        .query("mqtt_broker_memory_pressure{$here}")
        .red_from(1),
        panel("Free disk space", "bytes", "", "Free space on the data volume.")
            .query("mqtt_broker_disk_free_bytes{$here}")
            .red_below(256 << 20),
    ],
    graphs: &[
        panel(
            "Connections",
            "short",
            "worker {{worker}}",
            "Open connections on each worker thread.",
        )
        .query("mqtt_broker_connections{$here}"),
        panel("Client traffic", "Bps", "{{direction}}", "Bytes to and from clients.")
            .query("rate(mqtt_broker_bytes_total{$here}[$rate])"),
        panel(
            "Peer traffic",
            "Bps",
            "{{direction}}",
            "Message bytes forwarded to and from other brokers.",
        )
        .query("rate(mqtt_broker_forward_bytes_total{$here}[$rate])"),
        panel(
            "Memory",
            "bytes",
            "{{of}}",
            "The memory budget, resident memory and its components.",
        )
        .query("mqtt_broker_memory_bytes{$here}"),
        panel(
            "Queues in memory",
            "short",
            "messages",
            "Messages queued in sessions that are not replicated.",
        )
        .query(r#"mqtt_broker_queued{$here,unit="messages"}"#),
        panel(
            "Publishers under backpressure",
            "ops",
            "{{reason}}",
            "How often a publisher was paused, by reason.",
        )
        .query("rate(mqtt_broker_publishers_held_back_total{$here}[$rate])"),
        panel("Log writes", "Bps", "written", "Bytes written to the Raft log.")
            .query("rate(mqtt_broker_log_bytes_total{$here}[$rate])"),
        panel(
            "Fsync time, 99th percentile",
            "s",
            "fsync",
            "Disk latency. Every commit waits for it.",
        )
        .query("histogram_quantile(0.99, rate(mqtt_broker_log_sync_seconds_bucket{$here}[$rate]))"),
        panel(
            "Longest cluster thread iteration",
            "s",
            "turn",
            "Long iterations delay heartbeats, and can cause an election.",
        )
        .query(
            "histogram_quantile(1, rate(mqtt_broker_cluster_turn_seconds_bucket{$here}[$rate]))",
        ),
        panel(
            "Log entries not applied",
            "short",
            "entries",
            "Raft entries that are stored but not yet applied.",
        )
        .query("mqtt_broker_raft_last_log_index{$here} - mqtt_broker_raft_applied_index{$here}"),
        panel("CPU", "none", "cores", "CPU cores that the broker uses.")
            .query("rate(mqtt_broker_cpu_seconds_total{$here}[$rate])"),
    ],
};
