//! Adds listeners under names and ports that an MqttCluster accepts.

use operator_pki::CertificateFacts;
use serde_json::{Value, json};

use super::Plan;
use crate::Difference::{Different, Unsupported};
use crate::{NodeValue, Setting, object_name};

/// The ports between brokers and of the admin API.
const RESERVED_PORTS: [u16; 2] = [7883, 8443];
const LISTENERS_MAX: usize = 16;

/// How a listener treats client certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientCertificates {
    /// They are not requested.
    Ignored,
    /// One is required in addition to a password.
    WithPassword,
    /// One is required, and identifies the client.
    Login,
}

/// A listener of the source.
pub struct Listener<'a> {
    /// Its name there.
    pub name: &'a str,
    /// `mqtt`, `mqtts`, `ws`, `wss` or `http`.
    pub protocol: &'a str,
    /// The address that it binds to.
    pub host: &'a str,
    /// The setting that has this address.
    pub bind: Setting<'a>,
    /// Its port.
    pub port: u16,
    /// Whether it expects the PROXY protocol.
    pub has_proxy: bool,
    /// Its client certificates.
    pub certificates: ClientCertificates,
    /// The connection limits of an MqttCluster's listener.
    pub limits: Value,
}

impl Plan<'_> {
    /// Reports the obsolete ones among a listener's TLS versions.
    pub fn report_tls_versions(&mut self, versions: &Setting<'_>) {
        let is_obsolete = |version: &Setting<'_>| !matches!(version.value(), Some(NodeValue::Text(it)) if it.ends_with("1.2") || it.ends_with("1.3"));
        for version in versions.items().into_iter().filter(is_obsolete) {
            let text =
                "Dunlin accepts only TLS 1.2 and 1.3. Terminate older versions at a load balancer";
            self.remark(Unsupported, text, &version);
        }
    }

    /// Reports the setting with which a listener accepts a client certificate without requiring one.
    pub fn report_optional_cert(&mut self, setting: &Setting<'_>) {
        let text = "These listeners no longer request a client certificate. If authentication uses its fields, add --ca-key and set clientCertificates: optional";
        self.has_unseen_certificates = true;
        self.remark(Different, text, setting);
    }

    /// The listeners so far.
    #[must_use]
    pub fn listeners(&self) -> &[Value] {
        self.spec["listeners"].as_array().map_or(&[], Vec::as_slice)
    }

    /// Whether the cluster will trust the user's CA, and that is not known to be this one.
    #[must_use]
    pub fn adopts_other_ca(&self, pem: Option<&str>) -> bool {
        let Some((given, _)) = self.options.ca else { return false };
        let Some(own) = pem.map(str::as_bytes) else { return true };
        let adopted = given.or(self.client_ca.as_ref().map(String::as_bytes));
        adopted.is_some_and(|it| CertificateFacts::from_pem(it) != CertificateFacts::from_pem(own))
    }

    /// Adds a listener and returns its name, unless it is omitted.
    pub fn add_listener(
        &mut self,
        listener: Listener<'_>,
        setting: &Setting<'_>,
    ) -> Option<String> {
        let Listener { name, protocol, host, bind, port: given, has_proxy, certificates, limits } =
            listener;
        let is_local = host == "localhost"
            || host.starts_with("127.")
            || host.trim_matches(['[', ']']) == "::1";
        if is_local
            && !self.may_omit_limit("a loopback address", "these listeners are", setting.describe())
        {
            self.remark(Unsupported, "These listeners are omitted", setting);
            return None;
        }
        let port =
            if given < 1_024 || RESERVED_PORTS.contains(&given) { given + 10_000 } else { given };
        if self.listeners().len() == LISTENERS_MAX
            || self.listeners().iter().any(|it| it["port"] == port)
        {
            self.remark(
                Unsupported,
                "A cluster has at most 16 listeners, each with its own port, so these are omitted",
                setting,
            );
            return None;
        }
        if port != given {
            let text =
                "These listeners have their port plus 10000. Map the old port in the load balancer";
            self.report.entry_for(Different, text, setting.describe());
        }
        if !["", "0.0.0.0", "::"].contains(&host.trim_matches(['[', ']'])) {
            let text = "These listeners were bound to one address, and are now reachable through their Service. Restrict them with a NetworkPolicy";
            self.remark(Different, text, &bind);
        }
        if has_proxy {
            self.has_unseen_certificates = true;
            let text = "These listeners trust every peer's PROXY header, as before. Narrow proxy.trusted to your load balancer";
            self.report.entry_for(Different, text, setting.describe());
        }
        let is_valid = object_name(name) == name
            && name.len() <= 15
            && name.starts_with(|first: char| first.is_ascii_lowercase())
            && !name.ends_with("brokers")
            && self.listeners().iter().all(|it| it["name"] != name);
        let name = if is_valid { name.to_owned() } else { format!("{protocol}-{port}") };
        let listener = json!({
            "name": name,
            "protocol": protocol,
            "port": port,
            "acknowledgePlaintext": matches!(protocol, "mqtt" | "ws" | "http"),
            "authentication": [if certificates == ClientCertificates::Login { "x509" } else { "password" }],
            "clientCertificates": (certificates != ClientCertificates::Ignored).then_some("required"),
            "proxy": has_proxy.then(|| json!({"protocol": true, "trusted": ["0.0.0.0/0", "::/0"]})),
            "limits": limits,
        });
        self.push_spec("listeners", listener);
        Some(name)
    }
}
