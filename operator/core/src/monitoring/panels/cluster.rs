//! The dashboard about a whole cluster.

use super::{ALL_BROKERS, CLUSTERS, NAMESPACES};
use crate::monitoring::dashboards::{Dashboard, panel};

pub(super) const CLUSTER: Dashboard = Dashboard {
    name: "cluster",
    title: "Cluster",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        panel("Brokers up", "none", "", "Brokers that Prometheus can scrape.").query("count(mqtt_broker_build_info{$here}) or vector(0)").red_below(1),
        panel("Voters", "none", "", "Raft members that vote. A quorum is a majority of them.").query(r#"max(mqtt_broker_raft_members{$here,part="voter"})"#),
        panel("Leader", "none", "{{pod}}", "The Raft leader. There is none without a quorum.").query(r#"mqtt_broker_raft_role{$here,role="leader"} == 1 and on (pod) mqtt_broker_raft_hears_leader{$here} == 1"#),
        panel("Version", "none", "{{version}}", "The running versions. There are two during an upgrade.").query("count by (version) (mqtt_broker_build_info{$here})"),
        panel("Clients", "short", "", "Connected clients on all brokers.").query("sum(mqtt_broker_clients_connected{$here})"),
        panel("Certificates expire in", "s", "", "Time until the first broker certificate expires.").query("min(mqtt_broker_certificate_not_after_seconds{$here} > 0) - time()").red_below(3_600),
    ],
    graphs: &[
        panel("Messages received", "mps", "QoS {{qos}}", "PUBLISH packets from clients.").query("sum by (qos) (rate(mqtt_broker_publishes_received_total{$here}[$rate]))"),
        panel("Messages sent", "mps", "QoS {{qos}}", "PUBLISH packets to clients.").query("sum by (qos) (rate(mqtt_broker_publishes_sent_total{$here}[$rate]))"),
        panel("Messages dropped", "mps", "{{reason}}", "Messages that were rejected or not delivered, by reason.").query("sum by (reason) (rate(mqtt_broker_messages_dropped_total{$here}[$rate]))"),
        panel("Durable queues", "short", "messages", "Messages queued in replicated sessions.").query(r#"max(mqtt_broker_durable_queued{$here,unit="messages"})"#),
        panel("Oldest queued message", "s", "client {{client}}", "How far the slowest durable subscriber is behind.").query("max by (client) (mqtt_broker_durable_queue_age_seconds{$here})"),
        panel("Retained", "short", "messages", "Retained messages in the cluster.").query("max(mqtt_broker_retained_messages{$here})"),
        panel("Commit time, 99th percentile", "s", "commit", "Time to replicate a write. Durable PUBACKs wait for it.").query("histogram_quantile(0.99, sum by (le) \
             (rate(mqtt_broker_proposal_seconds_bucket{$here}[$rate])))"),
        panel("Failed proposals", "ops", "{{reason}}", "Writes that Raft did not commit, by reason.").query("sum by (reason) (rate(mqtt_broker_proposals_failed_total{$here}[$rate]))"),
        panel("Raft term", "none", "{{pod}}", "Each increase is a leader election.").query("mqtt_broker_raft_term{$here}"),
        panel("Links to peers", "none", "{{pod}}", "Open connections from each broker to the others.").query(r#"mqtt_broker_peer_links{$here,direction="dialled"}"#),
        panel("Memory", "bytes", "{{pod}}", "Resident memory of each broker.").query(r#"mqtt_broker_memory_bytes{$here,of="resident"}"#),
        panel("Free disk space", "bytes", "{{pod}}", "Free space on each data volume.").query("mqtt_broker_disk_free_bytes{$here}"),
        panel("CPU", "none", "{{pod}}", "CPU cores that each broker uses.").query("rate(mqtt_broker_cpu_seconds_total{$here}[$rate])"),
    ],
};
