//! The dashboard about rules, bridges, streams, schemas and extensions.

use super::{ALL_BROKERS, CLUSTERS, NAMESPACES};
use crate::monitoring::dashboards::{Dashboard, panel};

pub(super) const INTEGRATIONS: Dashboard = Dashboard {
    name: "rules",
    title: "Rules and bridges",
    variables: &[NAMESPACES, CLUSTERS],
    selector: ALL_BROKERS,
    stats: &[
        panel(
            "Not delivering",
            "none",
            "",
            "Rules, sinks and bridges that have failed or cannot reach their target.",
        )
        .query("sum(1 - min by (kind, name) (mqtt_broker_integration_up{$here}))")
        .red_from(1),
        panel(
            "Queued messages",
            "short",
            "",
            "Messages that wait in the queues of rules and bridges.",
        )
        .query("sum(max by (kind, name) (mqtt_broker_integration_queue_messages{$here}))"),
        panel(
            "Dead letters",
            "short",
            "",
            "Undeliverable messages that can be replayed or discarded.",
        )
        .query("sum(max by (kind, name) (mqtt_broker_integration_dead_letters{$here}))")
        .red_from(1),
    ],
    graphs: &[
        panel("Received", "mps", "{{kind}} {{name}}", "Messages read from each queue.").query(
            "sum by (kind, name) (rate(mqtt_broker_integration_received_total{$here}[$rate]))",
        ),
        panel("Delivered", "mps", "{{kind}} {{name}}", "Messages that reached their target.")
            .query(
                "sum by (kind, name) (rate(mqtt_broker_integration_delivered_total{$here}[$rate]))",
            ),
        panel(
            "Permanently rejected",
            "mps",
            "{{kind}} {{name}}",
            "Messages that became dead letters.",
        )
        .query("sum by (kind, name) (rate(mqtt_broker_integration_failed_total{$here}[$rate]))"),
        panel(
            "Queue use, by messages",
            "percentunit",
            "{{kind}} {{name}}",
            "The share of each queue's message limit in use.",
        )
        .query(
            "max by (kind, name) (mqtt_broker_integration_queue_messages{$here} \
             / mqtt_broker_integration_queue_messages_max{$here})",
        ),
        panel(
            "Queue use, by bytes",
            "percentunit",
            "{{kind}} {{name}}",
            "The share of each queue's byte limit in use.",
        )
        .query(
            "max by (kind, name) (mqtt_broker_integration_queue_bytes{$here} \
             / mqtt_broker_integration_queue_bytes_max{$here})",
        ),
        panel(
            "Oldest queued message",
            "s",
            "{{kind}} {{name}}",
            "How far each rule or bridge is behind.",
        )
        .query("max by (kind, name) (mqtt_broker_integration_queue_oldest_age_seconds{$here})"),
        panel(
            "Dropped so far",
            "short",
            "{{kind}} {{name}}",
            "Messages lost because a queue was full.",
        )
        .query("max by (kind, name) (mqtt_broker_integration_dropped_total{$here})"),
        panel("Retries", "ops", "{{kind}} {{name}}", "Delivery attempts that were repeated.")
            .query(
                "sum by (kind, name) (rate(mqtt_broker_integration_retries_total{$here}[$rate]))",
            ),
        panel(
            "Target is up",
            "none",
            "{{kind}} {{name}}",
            "1 while the target is reachable from all brokers.",
        )
        .query("min by (kind, name) (mqtt_broker_integration_up{$here})"),
        panel(
            "Stream retention usage",
            "percentunit",
            "{{stream}}",
            "The share of each stream's size limit in use.",
        )
        .query(
            "max by (stream) (mqtt_broker_stream_bytes{$here} \
             / mqtt_broker_stream_bytes_max{$here})",
        ),
        panel(
            "Consumer group lag, in messages",
            "short",
            "{{stream}} {{group}}",
            "Messages that each group has not consumed.",
        )
        .query("max by (stream, group) (mqtt_broker_stream_group_lag_messages{$here})"),
        panel(
            "Consumer group lag, in time",
            "s",
            "{{stream}} {{group}}",
            "The age of the oldest message that each group has not consumed.",
        )
        .query("max by (stream, group) (mqtt_broker_stream_group_lag_seconds{$here})"),
        panel(
            "Schema validations passed",
            "mps",
            "{{schema}}",
            "Messages that matched their schema.",
        )
        .query("sum by (schema) (rate(mqtt_broker_schema_passed_total{$here}[$rate]))"),
        panel(
            "Schema validations failed",
            "mps",
            "{{schema}}",
            "Messages and connections that failed validation.",
        )
        .query("sum by (schema) (rate(mqtt_broker_schema_failed_total{$here}[$rate]))"),
        panel("Extension calls", "ops", "{{extension}}", "Calls of all hooks.")
            .query("sum by (extension) (rate(mqtt_broker_extension_calls_total{$here}[$rate]))"),
        panel(
            "Extension failures",
            "ops",
            "{{extension}}",
            "Hook calls that trapped or exceeded a limit.",
        )
        .query("sum by (extension) (rate(mqtt_broker_extension_failures_total{$here}[$rate]))"),
    ],
};
