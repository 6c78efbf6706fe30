//! Renders `spec.console` as the `[console]` table and a port. Pure.

use broker_config as config;
use operator_api::cluster::{Console, ConsoleOidc, ConsoleProtocol, ConsoleRoles, Listener};

use super::authentication::{from_file, tls};
use super::configuration::Placement;
use super::secret_files::{Content, SecretFiles};
use super::{Platform, Problem, ProblemReason, ValidatedCluster};

/// The name of its port and its Service.
pub(super) const CONSOLE: &str = "console";
/// The default port on Kubernetes.
const PORT: i32 = 8445;

pub(super) fn scheme(spec: &Console) -> &'static str {
    match spec.protocol {
        ConsoleProtocol::Https => "https",
        ConsoleProtocol::Http => "http",
    }
}

impl ValidatedCluster {
    /// The console's port on Kubernetes, in the form of a listener.
    pub(super) fn console_port(&self) -> Option<Listener> {
        let spec = self.console.as_ref()?;
        let mut port = Listener::new(CONSOLE, spec.port.unwrap_or(PORT), spec.service.clone());
        (port.proxy, port.gateway) = (spec.proxy.clone(), spec.gateway.clone());
        Some(port)
    }

    /// The pod ports that accept connections from anywhere.
    pub(super) fn open_ports(&self) -> Vec<Listener> {
        self.public_ports().into_iter().chain(self.console_port()).collect()
    }

    /// The URL of the console's load balancer, or else of its Service.
    pub(super) fn console_url(&self) -> Option<String> {
        let spec = self.console.as_ref().filter(|_| self.platform != Platform::Local)?;
        let port = self.console_port()?;
        let external = self.external_addresses(&port).into_iter().next();
        Some(format!("{}://{}", scheme(spec), external.unwrap_or(self.listener_address(&port))))
    }
}

/// Finds a listener with the console's name. The broker's own checks cover the rest.
pub(super) fn check(cluster: &ValidatedCluster) -> Option<Problem> {
    cluster.console.as_ref()?;
    let message = format!("console: its Service needs the name {CONSOLE:?}: rename that listener");
    let is_taken = cluster.listeners.iter().any(|listener| listener.name == CONSOLE);
    is_taken.then(|| Problem::new(ProblemReason::InvalidValue, message))
}

/// `[console]`. A port on loopback speaks plain HTTP, so that a browser needs no CA.
pub(super) fn console_config(cluster: &ValidatedCluster, placement: &Placement) -> config::Console {
    let listen = placement.console_listen;
    let (Some(address), Some(spec)) = (listen, &cluster.console) else {
        return config::Console { listen, ..config::Console::default() };
    };
    let is_open = !address.ip().is_loopback();
    let tls = is_open && spec.protocol == ConsoleProtocol::Https;
    let mut files = SecretFiles::in_dir(&placement.copies_dir);
    // With an external URL, the broker refuses other names that look public.
    let service = format!("{}.{}", cluster.names.listener_service(CONSOLE), cluster.namespace);
    let is_host_checked = is_open && !tls && spec.external_url.is_some();
    let (proxy_protocol, forwarded_header, trusted_proxies) =
        super::proxies::proxy_settings(spec.proxy.as_ref());
    let routed = spec.gateway.iter().flat_map(|gateway| &gateway.hostnames);
    let hosts = routed.filter(|name| !name.starts_with('*')).cloned().chain([service]);
    config::Console {
        listen,
        proxy_protocol,
        forwarded_header,
        trusted_proxies,
        tls,
        acknowledge_plaintext: is_open && !tls && spec.acknowledge_plaintext,
        external_url: spec.external_url.clone(),
        hosts: hosts.filter(|_| is_host_checked).collect(),
        read_only: spec.read_only,
        oidc: spec.oidc.as_ref().map(|spec| oidc(spec, &mut files)),
    }
}

/// Registers the Secret entries that brokers read for console logins.
pub(super) fn register_files(cluster: &ValidatedCluster, files: &mut SecretFiles) {
    if let Some(spec) = cluster.console.as_ref().and_then(|console| console.oidc.as_ref()) {
        oidc(spec, files);
    }
}

fn oidc(spec: &ConsoleOidc, files: &mut SecretFiles) -> config::ConsoleOidc {
    files.field = "console.oidc".into();
    let secret = spec.client_secret_ref.as_ref();
    let roles = |ConsoleRoles { viewer, operator, administrator }| config::OidcRoles {
        viewer,
        operator,
        administrator,
    };
    config::ConsoleOidc {
        issuer: spec.issuer.clone(),
        client_id: spec.client_id.clone(),
        client_secret: secret.map(|at| from_file(files.add_ref(at, "clientSecret", Content::Text))),
        scopes: spec.scopes.clone(),
        username_claim: spec.username_claim.clone(),
        groups_claim: spec.groups_claim.clone(),
        roles: roles(spec.roles.clone()),
        users: roles(spec.users.clone().unwrap_or_default()),
        tls: tls(&spec.tls, files),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::configuration::render;
    use crate::cluster::fixture::{cluster, facts, validated};
    use crate::cluster::validate;

    #[test]
    fn only_an_exposed_console_port_gets_tls_or_the_plaintext_acknowledgement() {
        let table = |spec: &str, listen: &str| {
            let cluster = validated(&format!("{{version: 0.2.0, console: {spec}}}"));
            let console_listen = listen.parse().ok();
            let placement = Placement { console_listen, ..Placement::kubernetes(&cluster) };
            let text = render(&cluster, &placement).unwrap().text;
            let table = config::Config::parse(&text).unwrap().console;
            text.contains("[console]").then_some((table.tls, table.acknowledge_plaintext))
        };
        let plain = "{protocol: http, acknowledgePlaintext: true}";
        assert_eq!(table("{}", "[::]:8445"), Some((true, false)));
        assert_eq!(table(plain, "[::]:8445"), Some((false, true)));
        assert_eq!(table("{}", "127.0.0.1:8445"), Some((false, false)));
        assert_eq!(table("null", "127.0.0.1:8445"), Some((false, false)));
    }

    #[test]
    fn a_console_that_cannot_work_is_refused_with_its_field() {
        let oidc = "externalURL: 'https://a', oidc: {issuer: 'https://b', clientID: c, roles: {}}";
        for (spec, said) in [
            ("console: {}, listeners: [{name: console, port: 8883}]", "rename that listener"),
            ("console: {port: 8883}", "console.listen and listener"),
            ("console: {port: 8444}, enrolment: {}", "console.listen"),
            ("console: {externalURL: 'https://a/?b'}", "spec.console: "),
            (&format!("console: {{{oidc}}}"), "list groups for"),
            ("brokerConfig: {console: {tls: true}}", "spec.console"),
        ] {
            let spec = format!("{{version: 0.2.0, {spec}}}");
            let problems = validate(&cluster(&spec), &facts()).unwrap_err();
            assert!(problems.iter().any(|it| it.message.contains(said)), "{spec}: {problems:?}");
        }
    }
}
