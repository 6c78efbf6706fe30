//! The dashboard about clients and access control.

use super::{ALL_BROKERS, CLUSTERS, NAMESPACES};
use crate::monitoring::dashboards::{Dashboard, panel};

pub(super) const CLIENTS: Dashboard = Dashboard {
    name: "clients",
    title: "Clients and access control",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        panel("Sessions", "short", "", "Sessions in the cluster, including offline ones.")
            .query("max(mqtt_broker_cluster_sessions{$here})"),
        panel("Persistent sessions", "short", "", "Sessions that are replicated.")
            .query("max(mqtt_broker_durable_sessions{$here})"),
        panel("Subscriptions", "short", "", "Subscriptions in the cluster.")
            .query("max(mqtt_broker_cluster_subscriptions{$here})"),
        panel("Users", "short", "", "Users in the access policy.")
            .query(r#"max(mqtt_broker_policy_records{$here,kind="clients"})"#),
        panel(
            "Enforced revision",
            "none",
            "{{revision}}",
            "The policy revision. Brokers differ briefly after an edit.",
        )
        .query("count by (revision) (mqtt_broker_policy_info{$here})"),
        panel(
            "Brokers with outdated ACLs",
            "none",
            "",
            "Brokers that do not enforce the latest policy.",
        )
        .query("sum(mqtt_broker_policy_behind{$here})")
        .red_from(1),
    ],
    graphs: &[
        panel("Clients", "short", "{{pod}}", "Connected clients on each broker.")
            .query("mqtt_broker_clients_connected{$here}"),
        panel("Connects", "ops", "{{outcome}}", "CONNECT packets, by outcome.")
            .query("sum by (outcome) (rate(mqtt_broker_connects_total{$here}[$rate]))"),
        panel(
            "Refused by a listener",
            "ops",
            "{{listener}}",
            "Connections rejected because of a limit or memory pressure.",
        )
        .query("sum by (listener) (rate(mqtt_broker_listener_refused_total{$here}[$rate]))"),
        panel("TLS handshakes", "ops", "{{outcome}}", "Handshakes, by outcome.")
            .query("sum by (outcome) (rate(mqtt_broker_tls_handshakes_total{$here}[$rate]))"),
        panel("Authentications", "ops", "{{outcome}}", "Login attempts, by outcome.")
            .query("sum by (outcome) (rate(mqtt_broker_authentications_total{$here}[$rate]))"),
        panel("Limits applied", "ops", "{{limit}}", "How often a client reached a limit or quota.")
            .query("sum by (limit) (rate(mqtt_broker_limits_applied_total{$here}[$rate]))"),
        panel(
            "Publishes denied",
            "mps",
            "{{pod}}",
            "Messages that an ACL did not allow a client to publish.",
        )
        .query(r#"rate(mqtt_broker_messages_dropped_total{$here,reason="publish_denied"}[$rate])"#),
        panel(
            "Deliveries denied",
            "mps",
            "{{pod}}",
            "Messages that an ACL did not allow a subscriber to receive.",
        )
        .query(r#"rate(mqtt_broker_messages_dropped_total{$here,reason="receive_denied"}[$rate])"#),
        panel("Subscriptions denied", "ops", "{{pod}}", "Topic filters that an ACL rejected.")
            .query("rate(mqtt_broker_subscriptions_denied_total{$here}[$rate])"),
    ],
};
