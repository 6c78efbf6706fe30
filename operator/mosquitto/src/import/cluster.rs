//! Builds the MqttCluster, carrying over Mosquitto's limits.

use broker_config::{Limits, Mqtt, Sessions, Sys};
use broker_mosquitto::ConfAnalysis;
use broker_policy::Policy;
use operator_api::MqttCluster;
use operator_api::admit::Admission;
use operator_core::policy::ANONYMOUS_DENIED;
use serde_json::{Value, json};

use super::ImportOptions;
use crate::Difference::{Gap, Note};
use crate::{Error, Report};

/// The group of anonymous clients. No imported user is a member.
pub(super) const ANONYMOUS_GROUP: &str = "anonymous";
/// The largest packet that brokers pass to each other.
const PACKET_BYTES_MAX: u32 = 7 << 20;
/// Allowance for the topic and properties, in addition to the payload.
const HEADER_BYTES: u32 = 64 << 10;

pub(super) fn build_cluster(
    observation: &ConfAnalysis,
    listeners: &[Value],
    sources: &[Value],
    policy: &Policy,
    options: &ImportOptions<'_>,
    report: &mut Report,
) -> Result<MqttCluster, Error> {
    let config = &observation.translation.config;
    let (sessions, settings) = (&config.sessions, policy.settings());
    let is_limited = |name| observation.model.global.integer(name).is_some_and(|limit| limit > 0);
    let mqtt = mqtt_spec(observation, report);
    let queued_bytes_max = match is_limited("max_queued_bytes") {
        true => sessions.queued_bytes_max.max(mqtt.packet_bytes_max.into()),
        false => Sessions::default().queued_bytes_max,
    };
    let packet = mqtt.packet_bytes_max;
    report.add(Note, format!("A packet is limited to {packet} bytes, and a queue to {queued_bytes_max}. Connection limits apply per broker"));
    let access = |is_allowed| if is_allowed { "Allow" } else { "Deny" };
    let limits = Limits { memory_bytes_max: 0, ..config.limits };
    let spec = json!({
        "version": options.version,
        "replicas": options.replicas,
        "listeners": (!listeners.is_empty()).then_some(listeners),
        "authentication": (!sources.is_empty()).then_some(sources),
        "sessions": {
            "expiryMax": format!("{}s", sessions.expiry_max_seconds),
            "inflightMax": sessions.inflight_max,
            "queuedMessagesMax": sessions.queued_messages_max,
            "queuedBytesMax": queued_bytes_max.to_string(),
        },
        "policy": {
            "anonymous": if settings.anonymous_group.is_some() { ANONYMOUS_GROUP } else { ANONYMOUS_DENIED },
            "defaultAccess": {
                "publish": access(settings.default_access.publish_client_send),
                "receive": access(settings.default_access.publish_client_receive),
                "subscribe": access(settings.default_access.subscribe),
                "unsubscribe": access(settings.default_access.unsubscribe),
            },
        },
        "brokerConfig": {
            "mqtt": non_default_keys(json!(mqtt), &json!(Mqtt::default())),
            "limits": non_default_keys(json!(limits), &json!(Limits::default())),
            "sys": non_default_keys(json!(config.sys), &json!(Sys::default())),
            "retained": {"check_source": config.retained.check_source.then_some(true)},
            "delayed": {"messages_max": config.delayed.messages_max},
            "sessions": {
                "subscriptions_max": sessions.subscriptions_max,
                "durable_max": is_limited("global_max_clients").then_some(sessions.durable_max),
                "inflight_bytes_max": is_limited("max_inflight_bytes").then_some(sessions.inflight_bytes_max),
            },
        },
    });
    let manifest = json!({
        "apiVersion": format!("{}/{}", operator_api::GROUP, operator_api::VERSION),
        "kind": "MqttCluster",
        "metadata": {"name": options.name, "namespace": options.namespace},
        "spec": spec,
    });
    let admitted = Admission::of::<MqttCluster>().admit(&manifest, None);
    admitted.map_err(|refusals| Error::invalid_object("MqttCluster", options.name, &refusals))
}

fn mqtt_spec(observation: &ConfAnalysis, report: &mut Report) -> Mqtt {
    let config = &observation.translation.config;
    let mut wanted = config.mqtt.packet_bytes_max;
    if observation.model.global.get("max_packet_size").is_none() {
        let payloads = config.listeners.iter().map(|own| own.mqtt.payload_bytes_max + HEADER_BYTES);
        wanted = payloads.fold(wanted, u32::max);
    }
    if wanted > PACKET_BYTES_MAX {
        report.add(Gap, "Mosquitto accepted packets larger than a cluster's limit of 7 MiB");
    }
    let packet_bytes_max = wanted.min(PACKET_BYTES_MAX);
    let output_bytes_max = config.mqtt.output_bytes_max.max(packet_bytes_max);
    Mqtt { packet_bytes_max, output_bytes_max, ..config.mqtt.clone() }
}

/// The keys of a table that differ from their defaults, if any do.
fn non_default_keys(table: Value, defaults: &Value) -> Option<Value> {
    let Value::Object(mut table) = table else { return None };
    table.retain(|key, value| defaults[key] != *value);
    (!table.is_empty()).then_some(Value::Object(table))
}
