//! Translates protocol limits and features, with EMQX's defaults where they differ from Dunlin's.

use operator_migration::Difference::{Different, Unsupported, Wider};
use operator_migration::{Error, Plan, Setting};
use serde_json::json;

use crate::Source;
use crate::units::{duration_millis, size_bytes};

/// Settings that forbid something, and the value that does not.
const RESTRICTIONS: [(&str, &str); 5] = [
    ("max_qos_allowed", "2"),
    ("retain_available", "true"),
    ("wildcard_subscription", "true"),
    ("shared_subscription", "true"),
    ("peer_cert_as_clientid", "disabled"),
];
const STRATEGIES: [(&str, &str); 7] = [
    ("random", "random"),
    ("round_robin", "round_robin"),
    ("round_robin_per_group", "round_robin"),
    ("sticky", "sticky"),
    ("local", "local_first"),
    ("hash_clientid", "hash_client"),
    ("hash_topic", "hash_topic"),
];

fn seconds(setting: &Setting<'_>) -> Result<Option<u64>, Error> {
    Ok(duration_millis(setting)?.map(|millis| (millis / 1_000).min(u32::MAX.into())))
}

/// A limit that 0 turns off, up to Dunlin's maximum.
fn optional_limit(
    setting: &Setting<'_>,
    max: u64,
    plan: &mut Plan<'_>,
) -> Result<Option<u64>, Error> {
    let value = setting.number()?.map(|it| if it == 0 { u64::MAX } else { it });
    Ok(value.map(|it| plan.clamp(it, 1..=max, setting)))
}

pub(crate) fn import_limits(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let (root, mqtt) = (&source.config.root(), |key| source.mqtt_setting(key));
    plan.limit_packets(
        size_bytes(&mqtt("max_packet_size"))?.unwrap_or(1 << 20),
        &mqtt("max_packet_size"),
    );
    plan.limit_client_ids(&mqtt("max_clientid_len"))?;
    let queued =
        mqtt("max_mqueue_len").number()?.map_or(1_000, |it| if it == 0 { u64::MAX } else { it });
    let durable =
        root.get("zones.default.durable_sessions.enable").or(root.get("durable_sessions.enable"));
    let is_durable = durable.flag(false)?;
    if is_durable {
        let text = "EMQX does not limit a durable session's queue, but Dunlin drops messages beyond 64 MiB. Raise sessions.queuedBytesMax, or use a stream";
        plan.remark(Different, text, &durable);
    }
    let queued = if is_durable { u64::MAX } else { queued };
    let inflight = mqtt("max_inflight");
    let inflight = plan.clamp(inflight.number()?.unwrap_or(32), 1..=u16::MAX.into(), &inflight);
    plan.limit_queues(inflight, queued, &mqtt("max_mqueue_len"));
    if mqtt("max_mqueue_len").is_set() {
        plan.report_drops_oldest(&mqtt("max_mqueue_len"));
    }
    if mqtt("mqueue_store_qos0").flag(false)? {
        let text = "QoS 0 messages are not queued for an offline session. Publish and subscribe at QoS 1 where that matters";
        plan.remark(Different, text, &mqtt("mqueue_store_qos0"));
    }
    let expiry = mqtt("session_expiry_interval");
    let expiry = plan.clamp(seconds(&expiry)?.unwrap_or(7_200), 1..=u64::MAX, &expiry);
    plan.set_spec("brokerConfig.sessions.mqtt3_expiry_seconds", expiry);
    let longest = mqtt("max_session_expiry_interval");
    let longest =
        plan.clamp(seconds(&longest)?.unwrap_or(u32::MAX.into()), expiry..=u64::MAX, &longest);
    plan.set_spec("sessions.expiryMax", format!("{longest}s"));
    let subscriptions = optional_limit(&mqtt("max_subscriptions"), 1_000_000, plan)?;
    plan.set_spec("brokerConfig.sessions.subscriptions_max", subscriptions.unwrap_or(1_000_000));
    for (key, _) in root.get("zones.default.mqtt").members() {
        plan.report_unused(
            Different,
            "The default zone overrides these settings",
            &root.get("mqtt").member(key),
        );
    }
    add_protocol_limits(source, plan)?;
    add_retained_limits(root, plan)?;
    add_features(root, plan)
}

fn add_protocol_limits(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let (root, mqtt) = (&source.config.root(), |key| source.mqtt_setting(key));
    let keep_alive = mqtt("server_keepalive").parse_with("seconds or disabled", |it| {
        if it == "disabled" { Some(0) } else { it.parse::<u16>().ok() }
    })?;
    let strategy =
        mqtt("shared_subscription_strategy").or(root.get("broker.shared_subscription_strategy"));
    let strategy = strategy.parse_with("a strategy such as round_robin", |it| {
        Some(STRATEGIES.iter().find(|(own, _)| *own == it)?.1)
    })?;
    let [timeout, aliases] = ["idle_timeout", "max_topic_alias"].map(mqtt);
    let settings = [
        ("keep_alive_max_seconds", json!(keep_alive.unwrap_or(0))),
        (
            "connect_timeout_seconds",
            json!(plan.clamp(seconds(&timeout)?.unwrap_or(15), 1..=600, &timeout)),
        ),
        ("topic_levels_max", json!(optional_limit(&mqtt("max_topic_levels"), 201, plan)?)),
        // EMQX's default would let one client fill gigabytes with topics.
        (
            "topic_alias_maximum",
            json!(aliases.number()?.map(|it| plan.clamp(it, 0..=u16::MAX.into(), &aliases))),
        ),
        (
            "response_information",
            json!(mqtt("response_information").text()?.filter(|it| !it.is_empty())),
        ),
        ("upgrade_outgoing_qos", json!(mqtt("upgrade_qos").flag(false)?.then_some(true))),
        ("shared_subscription_strategy", json!(strategy)),
    ];
    for (key, value) in settings.into_iter().filter(|(_, value)| !value.is_null()) {
        plan.set_spec(&format!("brokerConfig.mqtt.{key}"), value);
    }
    report_expiry(&mqtt("message_expiry_interval"), "mqtt.message_expiry_max_seconds", plan)?;
    if mqtt("upgrade_qos").flag(false)? {
        let text = "QoS 0 messages are upgraded only for clients without a persistent session, and are never queued";
        plan.remark(Different, text, &mqtt("upgrade_qos"));
    }
    if mqtt("exclusive_subscription").flag(false)? {
        plan.remark(Unsupported, "$exclusive/ subscriptions receive nothing. Use a shared subscription with the sticky strategy", &mqtt("exclusive_subscription"));
    }
    for (key, harmless) in RESTRICTIONS {
        if mqtt(key).text()?.is_some_and(|value| value != harmless) {
            let text = match key {
                "peer_cert_as_clientid" => {
                    "Client IDs are not taken from certificates, so any user can claim one, with its ACL rules. Set each MqttUser's clientIDs"
                }
                _ => {
                    "An MqttCluster cannot enforce these limits on packets. Use an extension, or an MqttAcl's conditions"
                }
            };
            plan.remark(Wider, text, &mqtt(key));
        }
    }
    Ok(())
}

/// EMQX's expiry is only a default, so Dunlin's limit would delete messages that EMQX keeps.
fn report_expiry(setting: &Setting<'_>, limit: &str, plan: &mut Plan<'_>) -> Result<(), Error> {
    if seconds(setting)?.is_some_and(|it| (1..u32::MAX.into()).contains(&it)) {
        let text = format!(
            "Messages without a Message Expiry Interval do not expire. If no publisher sets a longer one, set brokerConfig.{limit}"
        );
        plan.remark(Unsupported, &text, setting);
    }
    Ok(())
}

fn add_retained_limits(root: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let limit = root.get("retainer.backend.max_retained_messages");
    if let Some(count @ 1..) = limit.number()? {
        let count = plan.clamp(count, 1..=1_000_000_000, &limit);
        plan.set_spec("retained.messagesMax", count);
    } else if limit.is_set() {
        let text = "The cluster keeps up to a million retained messages. For more, raise spec.retained.messagesMax";
        plan.remark(Different, text, &limit);
    }
    report_expiry(&root.get("retainer.msg_expiry_interval"), "retained.expiry_max_seconds", plan)?;
    if !root.get("retainer.enable").flag(true)? {
        plan.remark(Wider, "Dunlin always stores retained messages", &root.get("retainer.enable"));
    }
    Ok(())
}

fn add_features(root: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let count = root
        .get("delayed.max_delayed_messages")
        .number()?
        .filter(|it| *it > 0)
        .unwrap_or(1_000_000);
    let count = if root.get("delayed.enable").flag(true)? { count.min(u32::MAX.into()) } else { 0 };
    plan.set_spec("brokerConfig.delayed", json!({"messages_max": count, "seconds_max": 4_294_967}));
    for entry in root.get("auto_subscribe.topics").items() {
        let filter =
            entry.required_text("topic")?.replace("${clientid}", "%c").replace("${username}", "%u");
        if filter.contains("${") {
            plan.remark(
                Unsupported,
                "An automatic subscription can only use the client ID and username",
                &entry,
            );
            continue;
        }
        let option = |key| Ok::<_, Error>(entry.get(key).number()?.unwrap_or(0));
        let share = if filter.starts_with("$queue/") { "$share/" } else { "" };
        let subscription = json!({
            "filter": format!("{share}{filter}"),
            "qos": option("qos")?,
            "no_local": option("nl")? == 1,
            "retain_as_published": option("rap")? == 1,
            "send_retained": option("rh")? != 2,
        });
        plan.push_spec("brokerConfig.auto_subscriptions", subscription);
        plan.remark(Different, "Automatic subscriptions need an ACL that allows them", &entry);
    }
    for event in ["client_connected", "client_disconnected"] {
        let setting = root.get("sys_topics.sys_event_messages").get(event);
        if !setting.flag(true)? {
            let text = "These events are published under $SYS/brokers/ to the clients that an ACL allows to subscribe";
            plan.remark(Different, text, &setting);
        }
    }
    let text = "Rewrites use wildcards instead of regular expressions, and come before ACLs. Write them in spec.brokerConfig.rewrites";
    plan.report_unused(Unsupported, text, &root.get("rewrite"));
    for section in ["gateway", "psk_authentication"] {
        let text = "Dunlin has no gateways for other protocols, and no TLS-PSK";
        plan.report_unused(Unsupported, text, &root.get(section));
    }
    plan.report_unused(
        Different,
        "Persistent sessions are always replicated and stored on disk",
        &root.get("durable_sessions"),
    );
    Ok(())
}
