//! Converts `connection` sections to MqttBridges and their Secrets.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use broker_config::{BridgeRemote, BridgeSpec, Notifications, Secret};
use broker_mosquitto::ConfAnalysis;
use operator_api::MqttBridge;
use operator_api::admit::Admission;
use operator_core::user::SecretData;
use serde_json::{Value, json};

use super::Files;
use super::go_auth::{local_host, variant_name};
use crate::Difference::{Gap, Note};
use crate::{Error, Manifests, Report};
use operator_migration::object_name;

/// The public CA stores of Linux distributions. Brokers have their own copy.
const SYSTEM_TRUST: [&str; 4] = [
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/ssl/cert.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
];

pub(super) fn import_bridges(
    manifests: &mut Manifests,
    observation: &ConfAnalysis,
    files: &mut dyn Files,
    report: &mut Report,
) {
    // A warning of the translation reports each suspended bridge.
    for bridge in observation.translation.config.bridges.iter().filter(|it| !it.remote.suspended) {
        match import_bridge(manifests, bridge, files) {
            Ok(()) => report_differences(bridge, report),
            Err(why) => report.entry_for(
                Gap,
                "These bridges are omitted",
                format!("{}: {why}", bridge.name),
            ),
        }
    }
    if !manifests.integrations.is_empty() {
        report.imported.push(format!("bridges: {}", manifests.integrations.len()));
        report.add(
            Note,
            "A bridge connects as soon as it is applied, and consumes the messages \
            that the remote broker has queued for its client ID. Do not apply bridges.yaml while \
            Mosquitto is running",
        );
    }
}

fn import_bridge(
    manifests: &mut Manifests,
    bridge: &BridgeSpec,
    files: &mut dyn Files,
) -> Result<(), String> {
    let secret = credentials(&bridge.remote, files)?;
    let secret_name = object_name(&format!("{}-{}-bridge", manifests.name(), bridge.name));
    let spec = bridge_spec(bridge, manifests.name(), (!secret.is_empty()).then_some(&secret_name));
    let spec = serde_json::from_value(spec).map_err(|error| error.to_string())?;
    let mut object = MqttBridge::new(&object_name(&bridge.name), spec);
    object.metadata.namespace.clone_from(&manifests.cluster.metadata.namespace);
    Admission::of::<MqttBridge>().admit::<MqttBridge>(&json!(object), None).map_err(
        |refusals| Error::invalid_object("MqttBridge", &bridge.name, &refusals).to_string(),
    )?;
    manifests.integrations.push(Box::new(Arc::new(object)));
    if !secret.is_empty() {
        manifests.secrets.insert(secret_name, secret);
    }
    Ok(())
}

fn bridge_spec(bridge: &BridgeSpec, cluster: &str, secret: Option<&String>) -> Value {
    let remote = &bridge.remote;
    let topics = bridge.topics.iter().map(|topic| {
        let [local, remote] = [&topic.local_prefix, &topic.remote_prefix]
            .map(|prefix| (!prefix.is_empty()).then_some(prefix));
        json!({
            "direction": variant_name(topic.direction),
            "filter": topic.filter,
            "qos": topic.qos,
            "localPrefix": local,
            "remotePrefix": remote,
        })
    });
    json!({
        "clusterRef": {"name": cluster},
        "remote": {
            "address": remote.addresses.first(),
            "fallbackAddresses": remote.addresses.get(1..),
            "roundRobin": remote.round_robin,
            "protocol": variant_name(remote.protocol()),
            "profile": variant_name(remote.profile),
            "clientID": remote.client_id,
            "credentialsSecretRef": secret.map(|name| json!({"name": name})),
            "tls": {"mode": variant_name(remote.tls.mode)},
            "alpn": remote.alpn,
            "keepAlive": format!("{}s", remote.keep_alive_seconds),
            "cleanStart": remote.clean_start,
            "sessionExpiry": remote.session_expiry_seconds.filter(|s| *s < u32::MAX).map(|s| format!("{s}s")),
            "tryPrivate": remote.try_private,
            "outgoingRetain": remote.outgoing_retain,
            "packetBytesMax": remote.packet_bytes_max.map(|bytes| bytes.to_string()),
            "inflightMax": remote.inflight_max,
        },
        "topics": topics.collect::<Vec<_>>(),
        "notifications": match bridge.notifications {
            Notifications::Off => "None".to_owned(),
            other => variant_name(other),
        },
        "notificationTopic": bridge.notification_topic,
        "forwardState": bridge.forward_state,
        "resendRetained": bridge.resend_retained,
        "dropWhileDisconnected": bridge.drop_while_disconnected,
        "queue": {
            "bytesMax": bridge.queue.bytes_max.to_string(),
            "messagesMax": bridge.queue.messages_max,
            "whenFull": variant_name(bridge.queue.when_full),
        },
    })
}

fn is_system_ca_path(path: &Path) -> bool {
    SYSTEM_TRUST.iter().any(|system| path == Path::new(system))
}

fn read_text(path: &Path, files: &mut dyn Files) -> Result<String, String> {
    files.read(&path.to_string_lossy()).map_err(|why| format!("{}: {why}", path.display()))
}

fn credentials(remote: &BridgeRemote, files: &mut dyn Files) -> Result<SecretData, String> {
    let mut secret = SecretData::new();
    for (key, value) in [("username", &remote.username), ("password", &remote.password)] {
        if let Some(Secret::Text(text)) = value {
            secret.insert(key.to_owned(), text.as_str().into());
        }
    }
    for (key, path) in
        [("tls.crt", &remote.tls.certificate_file), ("tls.key", &remote.tls.key_file)]
    {
        if let Some(path) = path {
            secret.insert(key.to_owned(), read_text(path, files)?.into());
        }
    }
    // A CA directory contains each certificate twice: under its name and under its hash.
    let mut anchors = BTreeSet::new();
    if let Some(dir) = remote.ca_dir.as_deref().filter(|path| !is_system_ca_path(path)) {
        let names = files.list(&dir.to_string_lossy()).unwrap_or_default();
        let texts = names.iter().filter_map(|name| read_text(&dir.join(name), files).ok());
        anchors.extend(
            texts.filter(|pem| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY")),
        );
        if anchors.is_empty() && remote.tls.ca_file.is_none() {
            return Err(format!("{}: no readable certificate found", dir.display()));
        }
    }
    if let Some(path) = remote.tls.ca_file.as_deref().filter(|path| !is_system_ca_path(path)) {
        let pem = read_text(path, files)?;
        // Without a trust anchor, the bridge would trust the public CAs.
        if !pem.contains("BEGIN CERTIFICATE") {
            return Err(format!("{}: it contains no PEM certificate", path.display()));
        }
        anchors.insert(pem);
    }
    if !anchors.is_empty() {
        secret.insert("ca.crt".to_owned(), Vec::from_iter(anchors).join("\n").into());
    }
    Ok(secret)
}

fn report_differences(bridge: &BridgeSpec, report: &mut Report) {
    let BridgeSpec { name, remote, .. } = bridge;
    if remote.client_id.is_none() {
        let text = "These bridges get a new client ID. To keep their sessions and notification \
            topics, set remote.clientID to Mosquitto's HOSTNAME.NAME";
        report.entry_for(Gap, text, name);
    }
    if remote.addresses.iter().any(|address| local_host(address).is_some()) {
        report.entry_for(
            Gap,
            "These bridges connected to Mosquitto's own host. Set an address that pods can reach",
            name,
        );
    }
    if remote.ca_dir.iter().chain(&remote.tls.ca_file).any(|path| is_system_ca_path(path)) {
        let text = "The system CAs of these bridges are not copied. A bridge trusts ca.crt in its \
            Secret, or else the public CAs";
        report.entry_for(Note, text, name);
    }
}
