//! Translates the listeners and limits of `config.xml`, with HiveMQ's defaults.

use std::collections::BTreeSet;

use operator_migration::Difference::{Different, LostAccess, Unsupported, Wider};
use operator_migration::tls::LOST_CERTIFICATE;
use operator_migration::{ClientCertificates, Error, Listener, NodeValue, Plan, Setting};
use serde_json::{Value, json};

/// HiveMQ's listener elements, with Dunlin's protocol.
const TYPES: [(&str, &str); 4] = [
    ("tcp-listener", "mqtt"),
    ("tls-tcp-listener", "mqtts"),
    ("websocket-listener", "ws"),
    ("tls-websocket-listener", "wss"),
];
/// Settings that forbid something, and the value that does not.
const RESTRICTIONS: [(&str, &str); 6] = [
    ("restrictions.max-topic-length", "65535"),
    ("security.allow-empty-client-id.enabled", "true"),
    ("mqtt.quality-of-service.max-qos", "2"),
    ("mqtt.retained-messages.enabled", "true"),
    ("mqtt.wildcard-subscriptions.enabled", "true"),
    ("mqtt.shared-subscriptions.enabled", "true"),
];
const OPERATIONAL: [&str; 7] = [
    "cluster",
    "control-center",
    "rest-api",
    "anonymous-usage-statistics",
    "persistence",
    "health-api",
    "license",
];

const KEYSTORE_ADVICE: &str = "Java keystores are not read. For each, run \
    `keytool -importkeystore -srckeystore KEYSTORE -destkeystore server.p12 -deststoretype PKCS12`, \
    `openssl pkcs12 -in server.p12 -nokeys -out tls.crt`, \
    `openssl pkcs12 -in server.p12 -nocerts -nodes -out tls.key`, \
    `kubectl create secret tls server --cert tls.crt --key tls.key` and \
    `kubectl label secret server mqtt.dunlin.io/watch=true`. Then set spec.tls.serverCertificates to \
    `[{secretRef: {name: server}, serverNames: [HOST, \"\"]}]`, where HOST is the certificate's DNS name";

/// Each listener's element name, protocol and settings.
fn listeners<'a>(config: &Setting<'a>) -> Vec<(&'static str, &'static str, Setting<'a>)> {
    // HiveMQ Edge has another name for the section.
    let (section, mut all) = (config.get("listeners").or(config.get("mqtt-listeners")), Vec::new());
    for (kind, protocol) in TYPES {
        all.extend(section.get(kind).items().into_iter().map(|setting| (kind, protocol, setting)));
    }
    if all.is_empty() {
        all.push(("tcp-listener", "mqtt", config.get("listeners.tcp-listener")));
    }
    all
}

/// A listener's port, and the name that it has in HiveMQ unless that is taken.
fn port_and_name(kind: &str, setting: &Setting<'_>) -> Result<(u16, String), Error> {
    let port = setting.get("port").parse_with("a port", |text| text.parse().ok())?.unwrap_or(1883);
    let name = setting.get("name").text()?.filter(|name| !name.trim().is_empty());
    Ok((port, name.map_or_else(|| format!("{kind}-{port}"), str::to_owned)))
}

/// Whether HiveMQ may rename this listener. It appends `-1`, `-2` and so on to a name that is taken.
fn may_be_renamed(name: &str, shared: &BTreeSet<&str>) -> bool {
    shared.contains(name) || name.match_indices('-').any(|(end, _)| shared.contains(&name[..end]))
}

/// Returns the names of the listeners. `secured`: those that file RBAC serves, if not all.
pub(crate) fn import_listeners(
    config: &Setting<'_>,
    secured: &Setting<'_>,
    plan: &mut Plan<'_>,
) -> Result<Vec<String>, Error> {
    let is_selective = secured.is_set();
    let secured =
        secured.items().iter().map(|name| name.text_or("")).collect::<Result<Vec<_>, _>>()?;
    let all = listeners(config);
    let named = all.iter().map(|(kind, _, setting)| port_and_name(kind, setting));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let mut seen = BTreeSet::new();
    let shared = named.iter().map(|(_, name)| &**name).filter(|name| !seen.insert(*name)).collect();
    let (mut names, mut first_truststore) = (Vec::new(), None);
    for ((_, protocol, setting), &(port, ref name)) in all.into_iter().zip(&named) {
        let certificates = match client_authentication(&setting.get("tls"))? {
            "REQUIRED" => ClientCertificates::WithPassword,
            _ => ClientCertificates::Ignored,
        };
        let truststore = setting.get("tls.truststore.path");
        let protocols = setting.get("tls.protocols.protocol").items();
        let restrictions = [
            (
                is_selective
                    && (!secured.contains(&name.as_str()) || may_be_renamed(name, &shared)),
                "users for some listeners only",
                setting.get("name"),
            ),
            (
                certificates == ClientCertificates::WithPassword
                    && has_other_value(&truststore, &mut first_truststore),
                "a second truststore",
                truststore,
            ),
            (
                protocols.len() == 1 && protocols[0].text()? == Some("TLSv1.3"),
                "TLS 1.3 as the only version",
                setting.get("tls.protocols"),
            ),
        ];
        if !plan.may_drop_restrictions(restrictions, "these listeners are") {
            plan.remark(Unsupported, "These listeners are omitted", &setting);
            continue;
        }
        let bind = setting.get("bind-address");
        let (host, has_proxy) = (bind.text_or("")?, setting.get("proxy-protocol").flag(false)?);
        let limits = Value::Null;
        names.extend(plan.add_listener(
            Listener { name, protocol, host, bind, port, has_proxy, certificates, limits },
            &setting,
        ));
        report_tls(&setting.get("tls"), plan)?;
        plan.report_unused(
            Different,
            "WebSocket listeners accept every path",
            &setting.get("path"),
        );
        if certificates == ClientCertificates::WithPassword {
            plan.client_ca =
                plan.options.ca.and_then(|(given, _)| String::from_utf8(given?.to_vec()).ok());
        }
    }
    add_limits(config, plan)?;
    for section in OPERATIONAL {
        let text = "The operator manages the brokers, their storage, metrics and console. See the production guide";
        plan.report_unused(Different, text, &config.get(section));
    }
    Ok(names)
}

fn client_authentication(tls: &Setting<'_>) -> Result<&'static str, Error> {
    tls.get("client-authentication-mode").one_of(&["NONE", "OPTIONAL", "REQUIRED"])
}

fn report_tls(tls: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let keystore = tls.get("keystore");
    plan.report_unused(Unsupported, KEYSTORE_ADVICE, &keystore);
    if keystore.is_set() {
        plan.report.entry_for(LostAccess, LOST_CERTIFICATE, keystore.describe());
    }
    let text = "These listeners accept only client certificates of the cluster's CA. Export your CA from the truststore, and add --ca-certificate and --ca-key";
    let (kind, advice) = match plan.options.ca {
        Some(_) => (
            Different,
            "Your CA is trusted in place of these truststores. Check that they contain no other CA",
        ),
        None => (Unsupported, text),
    };
    plan.report_unused(kind, advice, &tls.get("truststore"));
    plan.report_tls_versions(&tls.get("protocols.protocol"));
    let mode = tls.get("client-authentication-mode");
    match client_authentication(tls)? {
        "OPTIONAL" => plan.report_optional_cert(&mode),
        "REQUIRED" if plan.options.ca.is_none() => plan.remark(Unsupported, text, &mode),
        _ => {}
    }
    Ok(())
}

/// Compares a setting with the first one, without counting it as translated.
fn has_other_value(setting: &Setting<'_>, first: &mut Option<String>) -> bool {
    let Some(NodeValue::Text(text) | NodeValue::Unresolved(text)) = setting.value() else {
        return false;
    };
    first.get_or_insert_with(|| text.clone()) != text
}

fn add_limits(config: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let mqtt = config.get("mqtt");
    let packet = mqtt.get("packets.max-packet-size");
    plan.limit_packets(packet.number()?.filter(|it| *it > 0).unwrap_or(256 << 20), &packet);
    let length = config.get("restrictions.max-client-id-length");
    plan.limit_client_ids(&length)?;
    if length.number()?.is_some_and(|it| it < u16::MAX.into()) {
        let text =
            "This limit counts bytes instead of characters. Raise it if client IDs are not ASCII";
        plan.remark(Different, text, &length);
    }
    let queue = mqtt.get("queued-messages.max-queue-size");
    plan.limit_queues(50, queue.number()?.unwrap_or(1_000), &queue);
    let strategy = mqtt.get("queued-messages.strategy");
    if strategy.text_or("discard")? != "discard" {
        plan.report_drops_oldest(&strategy);
    }
    let seconds =
        |path| Ok::<_, Error>(mqtt.get(path).number()?.filter(|it| *it < u32::MAX.into()));
    plan.set_spec(
        "sessions.expiryMax",
        format!("{}s", seconds("session-expiry.max-interval")?.unwrap_or(u32::MAX.into()).max(1)),
    );
    let short = |path, default| {
        Ok::<_, Error>(mqtt.get(path).number()?.unwrap_or(default).min(u16::MAX.into()))
    };
    let keep_alive = short("keep-alive.max-keep-alive", u16::MAX.into())?;
    let is_unlimited =
        mqtt.get("keep-alive.allow-unlimited").flag(true)? && keep_alive == u64::from(u16::MAX);
    let aliases = if mqtt.get("topic-alias.enabled").flag(true)? {
        short("topic-alias.max-per-client", 5)?
    } else {
        0
    };
    let timeout = config.get("restrictions.no-connect-idle-timeout");
    let timeout = timeout.number()?.map(|it| plan.clamp(it.div_ceil(1_000), 1..=600, &timeout));
    let settings = [
        ("on_denial", json!("disconnect_publisher")),
        ("keep_alive_max_seconds", json!(if is_unlimited { 0 } else { keep_alive })),
        ("receive_maximum", json!(short("receive-maximum.server-receive-maximum", 10)?.max(1))),
        ("topic_alias_maximum", json!(aliases)),
        ("message_expiry_max_seconds", json!(seconds("message-expiry.max-interval")?)),
        ("connect_timeout_seconds", json!(timeout)),
    ];
    for (key, value) in settings.into_iter().filter(|(_, value)| !value.is_null()) {
        plan.set_spec(&format!("brokerConfig.mqtt.{key}"), value);
    }
    let connections = config.get("restrictions.max-connections");
    if let Some(count) = connections.number()?.filter(|it| (1..u64::MAX).contains(it)) {
        let count = plan.clamp(count, 1..=10_000_000, &connections);
        plan.set_spec("brokerConfig.limits.connections_max", count);
    }
    plan.set_spec("brokerConfig.sessions.subscriptions_max", 1_000_000);
    // HiveMQ has no delayed messages, so no permission is meant to allow them.
    plan.set_spec("brokerConfig.delayed.messages_max", 0);
    for (path, harmless) in RESTRICTIONS {
        if config.get(path).text_or(harmless)? != harmless {
            plan.remark(
                Wider,
                "An MqttCluster cannot enforce these limits on packets. Use an extension",
                &config.get(path),
            );
        }
    }
    Ok(())
}
