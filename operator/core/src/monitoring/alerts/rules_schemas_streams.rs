//! The alerts about schemas, extensions, rules, bridges and streams. Pure.

use super::{Alert, CRITICAL, MINUTE, WARNING};

pub(super) fn schemas() -> [Alert; 2] {
    [
        Alert {
            name: "MqttSchemaFailures",
            severity: WARNING,
            expression: "sum by (schema) (rate(mqtt_broker_schema_failed_total{$brokers}[5m])) > 0"
                .into(),
            // Longer than the range, so that a single failure does not fire the alert.
            pending_seconds: 10 * MINUTE,
            summary: "Messages keep failing schema validation.",
        },
        Alert {
            name: "MqttSchemaBroken",
            severity: CRITICAL,
            expression: "min by (schema) (mqtt_broker_schema_up{$brokers}) == 0".into(),
            pending_seconds: MINUTE,
            summary: "A broker can't compile a schema, and may refuse all its messages.",
        },
    ]
}

pub(super) fn extensions() -> [Alert; 2] {
    [
        Alert {
            name: "MqttExtensionFailures",
            severity: WARNING,
            expression:
                "sum by (extension) (rate(mqtt_broker_extension_failures_total{$brokers}[5m])) > 0"
                    .into(),
            pending_seconds: 10 * MINUTE,
            summary: "Calls of an extension keep failing.",
        },
        Alert {
            name: "MqttExtensionDown",
            severity: CRITICAL,
            expression: "min by (extension) (mqtt_broker_extension_up{$brokers}) == 0".into(),
            pending_seconds: MINUTE,
            summary: "A broker has paused an extension or can't load it, and may refuse clients.",
        },
    ]
}

/// Every broker reports the same queues, so each rule or bridge fires once.
pub(super) fn integrations() -> [Alert; 4] {
    let series = |name: &str| format!("mqtt_broker_integration_{name}{{$brokers}}");
    let half_full =
        |name: &str| format!("{} / {} > 0.5", series(name), series(&format!("{name}_max")));
    // A restarted broker may report an older count while it catches up, which `increase` of its own
    // series would take for new drops.
    let rises = |name: &str| format!("delta(max by (kind, name) ({})[15m:1m]) > 0", series(name));
    [
        Alert {
            name: "MqttIntegrationDown",
            severity: WARNING,
            expression: format!("min by (kind, name) ({}) == 0", series("up")),
            pending_seconds: 5 * MINUTE,
            summary: "A rule, sink or bridge cannot deliver, so its messages stay queued.",
        },
        Alert {
            name: "MqttIntegrationQueueFilling",
            severity: WARNING,
            expression: format!(
                "max by (kind, name) ({} or {})",
                half_full("queue_messages"),
                half_full("queue_bytes"),
            ),
            pending_seconds: MINUTE,
            summary: "The queue of a rule or bridge is over half full. A full one drops messages.",
        },
        Alert {
            name: "MqttIntegrationDropping",
            severity: CRITICAL,
            expression: ["dropped_total", "dead_letters_dropped_total"].map(rises).join(" or "),
            pending_seconds: MINUTE,
            summary: "A rule or bridge has dropped messages or dead letters from a full queue.",
        },
        Alert {
            name: "MqttDeadLetters",
            severity: WARNING,
            expression: format!("max by (kind, name) ({}) > 0", series("dead_letters")),
            pending_seconds: 5 * MINUTE,
            summary: "A rule or bridge has dead letters, which stay until you replay or discard them.",
        },
    ]
}

/// As for [`integrations`], every broker reports the same streams and groups.
pub(super) fn streams() -> [Alert; 6] {
    let of = |labels: &str, name: &str| {
        format!("max by ({labels}) (mqtt_broker_stream_{name}{{$brokers}})")
    };
    let of_group = |name: &str| of("stream, group", name);
    let of_rule = "max by (kind, name) (mqtt_broker_integration_stream_lag_messages{$brokers})";
    [
        Alert {
            name: "MqttStreamGroupLagging",
            severity: WARNING,
            expression: format!("{} > 600", of_group("group_lag_seconds")),
            pending_seconds: 5 * MINUTE,
            summary: "A consumer group is more than 10 minutes behind its stream.",
        },
        Alert {
            name: "MqttStreamGroupGivingUp",
            severity: WARNING,
            expression: format!("delta({}[15m:1m]) > 0", of_group("group_given_up_total")),
            pending_seconds: MINUTE,
            summary: "A consumer group has given up on messages that no member acknowledged.",
        },
        Alert {
            name: "MqttStreamGroupOvertaken",
            severity: CRITICAL,
            expression: format!("delta({}[15m:1m]) > 0", of_group("group_missed_total")),
            pending_seconds: MINUTE,
            summary: "Retention has removed messages before a consumer group read them.",
        },
        Alert {
            name: "MqttStreamRuleLagging",
            severity: WARNING,
            // A backfilling rule also has a high lag, but a decreasing one.
            expression: format!("delta({of_rule}[10m:1m]) > 1000"),
            pending_seconds: 15 * MINUTE,
            summary: "A rule keeps falling further behind its stream.",
        },
        Alert {
            name: "MqttStreamRefusing",
            severity: CRITICAL,
            expression: format!("delta({}[5m:1m]) > 0", of("stream", "refused_total")),
            pending_seconds: MINUTE,
            summary: "A stream is full and rejects new messages.",
        },
        Alert {
            name: "MqttStreamDamaged",
            severity: CRITICAL,
            expression: format!("{} > 0", of("pod", "chunks_damaged")),
            pending_seconds: 5 * MINUTE,
            summary: "A broker can't read a part of a stream, and no other broker has supplied it.",
        },
    ]
}
