//! Translates listeners and their certificates.

use std::collections::BTreeMap;

use operator_migration::Difference::{Different, Unsupported};
use operator_migration::{ClientCertificates, Error, Listener, NodeValue, Plan, Setting};
use operator_pki::{CertificateFacts, with_complete_chains, without_expired};
use serde_json::{Value, json};

use crate::server_certificates::ServerCertificates;
use crate::units::parse_millis;
use crate::{Source, is_enabled, report_disabled, verifies_peer};

/// A listener type of EMQX, with Dunlin's protocol and the port of the listener `default`.
type Type = (&'static str, &'static str, u16);

const TYPES: [Type; 4] =
    [("tcp", "mqtt", 1883), ("ssl", "mqtts", 8883), ("ws", "ws", 8083), ("wss", "wss", 8084)];

/// The number of intermediate CAs that brokers accept.
const CHAIN_DEPTH: u64 = 6;

/// The names of the imported listeners, by how their clients log in.
#[derive(Default)]
pub(crate) struct Listeners {
    /// Through the authentication chain.
    pub(crate) authenticated: Vec<String>,
    /// Without authentication.
    pub(crate) open: Vec<String>,
    /// Whether one of them checks passwords without requiring a client certificate.
    pub(crate) accepts_password_alone: bool,
    /// Whether one of them rejects clients without a username.
    pub(crate) needs_username: bool,
}

/// EMQX keeps a marker in place of a deleted default listener. Only listeners have `enabled`.
fn is_listening(listener: &Setting<'_>) -> Result<bool, Error> {
    match listener.value() {
        Some(NodeValue::Text(text)) if text == "marked_for_deletion" => Ok(false),
        _ => listener.get("enable").or(listener.get("enabled")).flag(true),
    }
}

/// The configured and the default listeners, each with its type and name.
fn all_listeners<'a>(root: &Setting<'a>) -> Vec<(Type, &'a str, Setting<'a>)> {
    let mut all = Vec::new();
    for kind @ (name, ..) in TYPES {
        let of_type = root.get("listeners").get(name);
        all.extend(of_type.members().into_iter().map(|(own, setting)| (kind, own, setting)));
        all.extend(Some((kind, "default", of_type.get("default"))).filter(|(.., it)| !it.is_set()));
    }
    // A configured listener may have taken the port of a default one.
    all.sort_by_key(|(.., setting)| !setting.is_set());
    all
}

pub(crate) fn import_listeners(
    source: &Source<'_>,
    service: &Value,
    plan: &mut Plan<'_>,
) -> Result<Listeners, Error> {
    let (root, mut listeners) = (source.config.root(), Listeners::default());
    let (mut by_ca, mut served) = (BTreeMap::new(), ServerCertificates::default());
    for ((kind, protocol, port), name, setting) in all_listeners(&root) {
        if !is_listening(&setting)? {
            report_disabled(&setting, plan);
            continue;
        }
        let bind = setting.get("bind");
        let address = bind.parse_with("PORT or ADDRESS:PORT", |text| {
            let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
            Some((host.to_owned(), port.parse().ok()?))
        })?;
        let (host, port) = address.unwrap_or((String::new(), port));
        let name = if name == "default" { kind.to_owned() } else { format!("{kind}-{name}") };
        let authenticates =
            setting.get("enable_authn").one_of(&["true", "false", "quick_deny_anonymous"])?;
        let is_tls = kind == "ssl" || kind == "wss";
        let certificates = if is_tls {
            client_certificates(source, &setting, authenticates != "false")?
        } else {
            ClientCertificates::Ignored
        };
        let restrictions = lost_restrictions(source, &setting, certificates, plan)?;
        if !plan.may_drop_restrictions(restrictions, "these listeners are") {
            plan.remark(Unsupported, "These listeners are omitted", &setting);
            continue;
        }
        let (has_proxy, limits) =
            (setting.get("proxy_protocol").flag(false)?, connection_limits(&setting, plan)?);
        let listener = Listener {
            name: &name,
            protocol,
            host: &host,
            bind,
            port,
            has_proxy,
            certificates,
            limits,
        };
        let Some(name) = plan.add_listener(listener, &setting) else { continue };
        if is_tls {
            served.add(source, &setting, plan)?;
        }
        listeners.needs_username |= authenticates == "quick_deny_anonymous";
        add_client_ca(source, &setting, (&name, certificates), &mut by_ca, plan)?;
        match (certificates, authenticates) {
            (ClientCertificates::Login, _) => {}
            (_, "false") => listeners.open.push(name),
            _ => {
                listeners.accepts_password_alone |= certificates == ClientCertificates::Ignored;
                listeners.authenticated.push(name);
            }
        }
        report_differences(&setting, certificates, plan)?;
    }
    served.store_in_secrets(plan);
    by_ca.into_iter().for_each(|(pem, names)| add_certificate_provider(pem, &names, plan));
    report_quic(&root.get("listeners.quic"), plan);
    share_service(service, plan);
    Ok(listeners)
}

/// EMQX has one Service for all listeners, and so one address.
fn share_service(service: &Value, plan: &mut Plan<'_>) {
    if let Some([first, others @ ..]) = plan.spec["listeners"].as_array_mut().map(Vec::as_mut_slice)
        && !service.is_null()
    {
        first["service"] = service.clone();
        others.iter_mut().for_each(|it| it["service"] = json!({"sharedWith": first["name"]}));
    }
}

fn report_quic(section: &Setting<'_>, plan: &mut Plan<'_>) {
    for (_, listener) in
        section.members().iter().filter(|(_, it)| is_listening(it).is_ok_and(|is| !is))
    {
        report_disabled(listener, plan);
    }
    if section.is_set() {
        plan.remark(
            Unsupported,
            "Dunlin has no MQTT over QUIC. Move these clients to TLS",
            section,
        );
    }
}

fn report_differences(
    listener: &Setting<'_>,
    certificates: ClientCertificates,
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    if !listener.is_set() {
        let text = "These default listeners are assumed, because the input does not configure them. Remove those that EMQX does not have";
        plan.remark(Different, text, listener);
    }
    let text = "Rate limits apply per user. Set an MqttUser's quotas, or return them from the identity provider";
    for key in ["messages_rate", "bytes_rate"] {
        plan.report_unused(Unsupported, text, &listener.get(key));
    }
    let text = "WebSocket listeners accept every path";
    plan.report_unused(Different, text, &listener.get("websocket.mqtt_path"));
    plan.report_tls_versions(&listener.get("ssl_options.versions"));
    let verify = listener.get("ssl_options.verify");
    if certificates == ClientCertificates::Ignored && verifies_peer(&listener.get("ssl_options"))? {
        plan.report_optional_cert(&verify);
    }
    Ok(())
}

fn connection_limits(listener: &Setting<'_>, plan: &mut Plan<'_>) -> Result<Value, Error> {
    let [per_second, total] = ["max_conn_rate", "max_connections"].map(|key| listener.get(key));
    let rate = per_second.parse_with("a rate such as 1000/s", |text| {
        let (count, period) = text.split_once('/').unwrap_or((text, "s"));
        let millis = parse_millis(period).or_else(|| parse_millis(&format!("1{period}")))?;
        let Ok(count) = count.parse::<u64>() else { return (count == "infinity").then_some(0) };
        Some(count.saturating_mul(1_000).div_ceil(millis.max(1)))
    })?;
    let rate = rate.map(|it| plan.clamp(it, 0..=1_000_000, &per_second));
    let count = total.number()?.filter(|it| *it < u64::MAX);
    let count = count.map(|it| plan.clamp(it, 0..=10_000_000, &total));
    Ok(json!({"connections": count, "connectionsPerSecond": rate}))
}

fn username_field<'a>(source: &'a Source<'_>) -> Result<Option<&'a str>, Error> {
    Ok(source.mqtt_setting("peer_cert_as_username").text()?.filter(|field| *field != "disabled"))
}

fn has_authenticators(source: &Source<'_>) -> Result<bool, Error> {
    let chain = source.config.root().get("authentication").items();
    Ok(!source.is_complete
        || chain.iter().map(is_enabled).collect::<Result<Vec<_>, _>>()?.contains(&true))
}

fn client_certificates(
    source: &Source<'_>,
    listener: &Setting<'_>,
    authenticates: bool,
) -> Result<ClientCertificates, Error> {
    let tls = listener.get("ssl_options");
    let verifies = verifies_peer(&tls)?;
    let is_required = tls.get("fail_if_no_peer_cert").flag(false)? && verifies;
    Ok(match username_field(source)? {
        Some(_) if verifies => ClientCertificates::Login,
        _ if !is_required => ClientCertificates::Ignored,
        _ if authenticates && has_authenticators(source)? => ClientCertificates::WithPassword,
        _ => ClientCertificates::Login,
    })
}

/// What an MqttCluster's listener cannot enforce: whether this one does, and through which setting.
fn lost_restrictions<'a>(
    source: &'a Source<'_>,
    listener: &Setting<'a>,
    certificates: ClientCertificates,
    plan: &Plan<'_>,
) -> Result<Vec<(bool, &'static str, Setting<'a>)>, Error> {
    let tls = listener.get("ssl_options");
    let versions = tls.get("versions").items();
    let versions = versions.iter().map(|it| it.text_or("")).collect::<Result<Vec<_>, _>>()?;
    let has_other_ca = certificates == ClientCertificates::WithPassword
        && plan.adopts_other_ca(source.read_pem(&tls.get("cacertfile"))?.as_deref());
    let mut filters_addresses = false;
    for rule in listener.get("access_rules").items() {
        filters_addresses |= !rule.text_or("")?.starts_with("allow all")
            && !rule.text_or("")?.starts_with("allow 0.0.0.0/0");
    }
    let is_login = certificates == ClientCertificates::Login;
    let authenticates = listener.get("enable_authn").text_or("true")? != "false";
    let has_proxy = listener.get("proxy_protocol").flag(false)?;
    let (username, field) = (source.mqtt_setting("peer_cert_as_username"), username_field(source)?);
    let [mount, chain, zone, origin] =
        ["mountpoint", "authentication", "zone", "websocket.check_origin_enable"]
            .map(|key| listener.get(key));
    let [usage, depth, crl] =
        ["verify_peer_ext_key_usage", "depth", "enable_crl_check"].map(|key| tls.get(key));
    let verifies = certificates != ClientCertificates::Ignored;
    let is_proxied = has_proxy && !is_login && field.is_some();
    let needs_both = is_login && authenticates && has_authenticators(source)?;
    let is_other_field = is_login && field.is_some_and(|field| field != "cn");
    let is_shallow = verifies && depth.number()?.is_some_and(|depth| depth < CHAIN_DEPTH);
    Ok(vec![
        (is_proxied, "a username from the certificate in a PROXY header", username.clone()),
        (!mount.text_or("")?.is_empty(), "a mount point", mount),
        (filters_addresses, "a listener's access_rules", listener.get("access_rules")),
        (!chain.items().is_empty(), "a listener's own authentication chain", chain),
        (zone.text_or("default")? != "default", "the settings of a zone", zone),
        (origin.flag(false)?, "a WebSocket origin check", origin),
        (needs_both, "authentication in addition to a certificate's username", tls.get("verify")),
        (is_other_field, "a username other than the certificate's Common Name", username),
        (versions == ["tlsv1.3"], "TLS 1.3 as the only version", tls.get("versions")),
        (verifies && !usage.text_or("")?.is_empty(), "a client certificate's key usage", usage),
        (is_shallow, "a client certificate's chain length", depth),
        (has_other_ca, "a second CA for clients that also need a password", tls.get("cacertfile")),
        (verifies && crl.flag(false)?, "CRL checks without crlURLs", crl),
    ])
}

fn add_client_ca(
    source: &Source<'_>,
    listener: &Setting<'_>,
    (name, mode): (&str, ClientCertificates),
    by_ca: &mut BTreeMap<String, Vec<String>>,
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    let setting = listener.get("ssl_options.cacertfile");
    let is_partial = listener
        .get("ssl_options.partial_chain")
        .value()
        .is_some_and(|it| !matches!(it, NodeValue::Text(text) if text == "false"));
    // Unlike EMQX, Dunlin trusts an expired CA, and an intermediate without its root.
    let pem = source.read_pem(&setting)?.map(|pem| without_expired(&pem, plan.options.now));
    let pem = pem.map(|pem| if is_partial { pem } else { with_complete_chains(&pem) });
    let pem = pem.filter(|pem| CertificateFacts::from_pem(pem.as_bytes()).is_ok());
    if !plan.adopts_other_ca(pem.as_deref()) {
        plan.client_ca = plan.client_ca.take().or(pem.clone());
    }
    match (mode, pem) {
        (ClientCertificates::Ignored, _) => {}
        (ClientCertificates::Login, Some(pem)) => {
            by_ca.entry(pem).or_default().push(name.to_owned());
            let text = "These listeners require a certificate, whose Common Name is the username. Clients must send that username or none, and it must not be an MqttUser's";
            plan.report.entry_for(Different, text, listener.describe());
            let text = "Expired CAs are omitted. Brokers trust the others until you remove them from the Secret, so remove each after it has expired";
            plan.remark(Different, text, &setting);
        }
        (ClientCertificates::WithPassword, Some(_)) if plan.options.ca.is_some() => {}
        _ => {
            let text = "These listeners accept only client certificates of the cluster's CA. Add your CA's certificate to the input, and its key with --ca-key";
            plan.report.entry_for(Unsupported, text, listener.describe());
        }
    }
    Ok(())
}

/// One provider serves all listeners of a CA, so that a client can resume its session on each.
fn add_certificate_provider(pem: String, listeners: &[String], plan: &mut Plan<'_>) {
    let secret = plan.add_secret(&format!("{}-clients", listeners[0]), [("ca.crt", pem.into())]);
    let provider = json!({
        "name": format!("certificates-{}", listeners[0]),
        "listeners": listeners,
        "certificates": {"caSecretRef": {"name": secret}, "identity": {"field": "AllCommonNames"}},
    });
    plan.push_spec("authentication", provider);
}
