//! Exports `mosquitto.conf` and the TLS files.

use std::time::Duration;

use broker_config::Mqtt;
use broker_policy::Policy;
use operator_api::cluster::{AuthenticationMethod, ClientCertificates, Listener, Protocol};
use operator_core::cluster::ValidatedCluster;
use operator_pki::{LeafRequest, Purpose, ensure_leaf, read_external_ca};
use serde_json::Value;

use super::{ExportOptions, Exported};
use crate::Difference::{Gap, Note, Wider};
use crate::roles::sorted_clients;
use crate::{Error, Manifests, Report};

pub(super) const PASSWORDS: &str = "passwords";
pub(super) const ACL: &str = "acl";
pub(super) const DOCUMENT: &str = "dynamic-security.json";
const CERTIFICATE: &str = "server.crt";
const KEY: &str = "server.key";
const CA: &str = "ca.crt";
const CERTIFICATE_LIFETIME: Duration = Duration::from_hours(365 * 24);

pub(super) fn write_conf(
    manifests: &Manifests,
    policy: &Policy,
    options: &ExportOptions<'_>,
    out: &mut Exported,
) -> Result<(), Error> {
    let mut cluster = manifests.validated_cluster()?;
    for own in cluster.listeners.extract_if(.., |own| own.protocol.is_http()) {
        let why = "Mosquitto does not accept messages over HTTP, so these listeners are omitted";
        out.report.entry_for(Gap, why, own.name);
    }
    let prefix = options.prefix.trim_end_matches('/');
    let mut text = format!(
        "persistence true\npersistence_location {prefix}/\ncheck_retain_source false\nallow_anonymous {}\n",
        policy.settings().anonymous_group.is_some()
    );
    let plugin = format!("plugin {}\nplugin_opt_config_file", options.plugin);
    for (file, directive) in [(PASSWORDS, "password_file"), (ACL, "acl_file"), (DOCUMENT, &plugin)]
    {
        if out.files.contains_key(file) {
            text += &format!("{directive} {prefix}/{file}\n");
        }
    }
    text += &render_limits(&cluster, &mut out.report);
    let has_certificates = sorted_clients(policy).iter().any(|client| client.certificate);
    let mut ports: Vec<i32> = cluster.listeners.iter().map(|own| own.port).collect();
    for own in &cluster.listeners {
        let has = |method| own.authentication_methods().contains(&method);
        let takes_passwords = has(AuthenticationMethod::Password);
        text += &render_listener(own, own.port, !takes_passwords, prefix, &mut out.report);
        if takes_passwords && has(AuthenticationMethod::X509) && has_certificates {
            let mut others = (own.port..=u16::MAX.into()).chain((1..own.port).rev());
            let port = others.find(|port| !ports.contains(port)).unwrap_or_default();
            ports.push(port);
            let why = "A Mosquitto listener accepts either passwords or certificates. Clients with \
                certificates need another port";
            out.report.entry_for(Gap, why, format!("{port} in place of {}", own.port));
            text += &render_listener(own, port, true, prefix, &mut out.report);
        }
    }
    if cluster.listeners.iter().any(|own| own.protocol.is_tls()) {
        write_tls_files(manifests, &cluster, options, out)?;
    }
    out.files.insert("mosquitto.conf", text.into());
    Ok(())
}

fn render_limits(cluster: &ValidatedCluster, report: &mut Report) -> String {
    let sessions = &cluster.sessions;
    let packet =
        cluster.broker_config.get("mqtt").and_then(|mqtt| mqtt["packet_bytes_max"].as_u64());
    let mut text = format!(
        "\nmax_inflight_messages {}\nmax_queued_messages {}\nmax_queued_bytes {}\nmax_packet_size {}\n",
        sessions.inflight_max,
        sessions.queued_messages_max,
        sessions.queued_bytes_max.min(i32::MAX as u64),
        packet.unwrap_or(Mqtt::default().packet_bytes_max.into()),
    );
    let seconds = sessions.expiry_max_seconds;
    if seconds < u32::MAX {
        text += &format!("persistent_client_expiration {}h\n", seconds.div_ceil(3_600).max(1));
    }
    for (table, value) in &cluster.broker_config {
        let keys: Vec<(String, &Value)> = match value {
            Value::Object(keys) => {
                keys.iter().map(|(key, value)| (format!("{table}.{key}"), value)).collect()
            }
            value => vec![(table.clone(), value)],
        };
        for (key, value) in keys {
            let directive = match key.as_str() {
                "mqtt.packet_bytes_max" | "mqtt.profile" | "retained.check_source" => continue,
                "mqtt.keep_alive_max_seconds" | "delayed.messages_max" if *value == 0 => continue,
                "mqtt.keep_alive_max_seconds" => "max_keepalive",
                "mqtt.upgrade_outgoing_qos" => "upgrade_outgoing_qos",
                "sys.interval_seconds" => "sys_interval",
                _ => {
                    report.entry_for(
                        Note,
                        "These keys of spec.brokerConfig are omitted. Mosquitto's defaults apply",
                        key,
                    );
                    continue;
                }
            };
            text += &format!("{directive} {value}\n");
        }
    }
    text
}

fn render_listener(
    own: &Listener,
    port: i32,
    by_certificate: bool,
    prefix: &str,
    report: &mut Report,
) -> String {
    let mut text = format!("\nlistener {port}\n");
    if own.limits.connections > 0 {
        text += &format!("max_connections {}\n", own.limits.connections);
    }
    if own.limits.connections_per_second > 0 {
        report.entry_for(
            Wider,
            "Mosquitto has no connectionsPerSecond for these listeners",
            &own.name,
        );
    }
    if matches!(own.protocol, Protocol::Ws | Protocol::Wss) {
        text += "protocol websockets\n";
    }
    if own.protocol.is_tls() {
        text += &format!(
            "certfile {prefix}/{CERTIFICATE}\nkeyfile {prefix}/{KEY}\ncafile {prefix}/{CA}\n"
        );
    }
    if by_certificate || own.client_certificates() == ClientCertificates::Required {
        text += "require_certificate true\n";
    }
    if by_certificate {
        text += "use_identity_as_username true\n";
        report.add(Wider, "Mosquitto accepts every valid certificate from the CA, even that of a deleted or suspended user");
    }
    text
}

/// Issues a server certificate from the cluster's CA, which devices already trust.
fn write_tls_files(
    manifests: &Manifests,
    cluster: &ValidatedCluster,
    options: &ExportOptions<'_>,
    out: &mut Exported,
) -> Result<(), Error> {
    let secret = cluster.authority_secret.clone().unwrap_or_else(|| cluster.names.ca_secret());
    let Some(data) = manifests.secrets.get(&secret) else {
        let text = format!(
            "TLS: Mosquitto won't start without {CERTIFICATE}, {KEY} and {CA}. Add them, or export with the Secret {secret}"
        );
        out.report.add(Gap, text);
        return Ok(());
    };
    let refused = |error| Error::invalid_object("the Secret", &secret, &[error]);
    let authority = read_external_ca(data, options.now).map_err(refused)?;
    let mut names = manifests.cluster.spec.tls.subject_alt_names.clone();
    names.extend(cluster.listeners.iter().map(|own| {
        format!("{}.{}.svc", cluster.names.listener_service(&own.name), cluster.namespace)
    }));
    names.push("localhost".to_owned());
    let wanted = LeafRequest::server(&cluster.name, names, CERTIFICATE_LIFETIME);
    let leaf = ensure_leaf(None, &authority, &wanted, options.now).map_err(refused)?.into_value();
    out.report.add(
        Note,
        format!(
            "TLS: {CERTIFICATE} expires at {}. Neither it nor the users' certificates are renewed \
             automatically",
            leaf.facts.not_after
        ),
    );
    out.files.insert(CERTIFICATE, leaf.pair.certificate.into());
    out.files.insert(KEY, leaf.pair.key.as_bytes().into());
    let roots = authority.root_bundle_pem() + authority.upper_chain_pem();
    out.files.insert(CA, [roots, authority.trust_bundle_pem(Purpose::Client)].join("\n").into());
    Ok(())
}
