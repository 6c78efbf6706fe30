//! Translates listeners and their authentication methods. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use broker_config::{
    Authentication, CertificateUsername, ClientCertificates, ListenerLimits, Mqtt, PolicyPaths,
    Protocol, RawListener, RawTls, is_origin,
};

use super::Translator;
use super::policy::Policies;
use super::tls::{NAMED_BY_CERTIFICATE, extract_shared_files, listener_tls_files};
use crate::conf::Position;
use crate::model::{Listener, MosquittoConfig};

/// Represents "unlimited": the largest configurable value.
const CONNECTIONS_MAX: u32 = 10_000_000;

impl Translator<'_> {
    /// Returns the listeners with their shared TLS files and access policy.
    pub(super) fn listeners(
        &mut self,
        config: &MosquittoConfig,
        mqtt: &Mqtt,
    ) -> (Vec<RawListener>, Option<RawTls>, Option<PolicyPaths>) {
        let mut listeners: Vec<RawListener> = Vec::new();
        for (index, listener) in config.listeners.iter().enumerate() {
            let place = listener.at.clone().or_else(|| first_line(listener));
            let mut raw = self.listener(config, index, place.as_ref());
            raw.mqtt = self.protocol_options(config, index, mqtt);
            let same = listeners.iter().filter(|other| other.port == raw.port).count();
            if same > 0 {
                raw.name = format!("{}-{}", raw.name, same + 1);
            }
            listeners.push(raw);
        }
        let policy = match self.policies(config, &listeners) {
            Policies::Same(policy) => Some(policy),
            Policies::Own(policies) => {
                for (listener, own) in listeners.iter_mut().zip(policies) {
                    listener.policy = Some(own);
                }
                None
            }
        };
        let tls = extract_shared_files(&mut listeners);
        (listeners, tls, policy)
    }

    fn listener(
        &mut self,
        config: &MosquittoConfig,
        index: usize,
        at: Option<&Position>,
    ) -> RawListener {
        let listener = &config.listeners[index];
        let proxy_tls = self.is_tls_at_proxy(listener);
        let is_tls = !proxy_tls && self.is_tls(listener);
        let protocol = protocol(listener, is_tls);
        let (authentication, anonymous) = self.authentication(config, index, at);
        let client_certificates = match listener.settings.bool("require_certificate") {
            Some(true) if is_tls || proxy_tls => ClientCertificates::Required,
            // A client without a certificate is rejected in CONNACK.
            _ if (is_tls || proxy_tls) && authentication == [Authentication::X509] => {
                ClientCertificates::Optional
            }
            _ => ClientCertificates::None,
        };
        let unix_socket = listener.host.as_ref().filter(|_| listener.port == 0).map(PathBuf::from);
        let name = match &unix_socket {
            Some(_) => "unix".to_owned(),
            None => format!("port-{}", listener.port),
        };
        let address = self.address(listener, at);
        let (address, more_addresses) = (self.on_interface(listener, address))
            .unwrap_or_else(|| (address, other_loopback(config, listener, address)));
        RawListener {
            name,
            protocol,
            more_addresses,
            address,
            port: unix_socket.is_none().then_some(listener.port),
            acknowledge_plaintext: !protocol.is_tls() && unix_socket.is_none(),
            unix_socket,
            proxy_protocol: listener.settings.get("enable_proxy_protocol").is_some(),
            proxy_tls,
            forwarded_header: None,
            trusted_proxies: Default::default(),
            authentication,
            anonymous: Some(anonymous),
            client_certificates: Some(client_certificates),
            websocket_origins: self.allowed_origins(listener, protocol),
            http_dir: self.http_dir(listener, protocol),
            http_publish: false,
            certificate_username: certificate_username(listener),
            certificate_identity: None,
            tls_record_bytes_max: None,
            tls_session_tickets: None,
            http: Default::default(),
            tls: listener_tls_files(listener),
            policy: None,
            mqtt: Default::default(),
            limits: Self::connection_limits(listener),
        }
    }

    fn http_dir(&mut self, listener: &Listener, protocol: Protocol) -> Option<PathBuf> {
        let line = listener.settings.get("http_dir")?;
        if !protocol.is_http() {
            let message = "http_dir: only a listener with protocol http_api serves files";
            self.warn(Some(&line.at), message);
        }
        protocol.is_http().then(|| line.text.as_str().into())
    }

    /// The allowed WebSocket origins, if any are configured.
    fn allowed_origins(&mut self, listener: &Listener, protocol: Protocol) -> Vec<String> {
        let name = "websockets_origin";
        let named = listener.settings.all(name);
        if let Some(first) = named.first().filter(|_| !protocol.is_websocket()) {
            let why = "ignored, because the listener does not use protocol websockets";
            self.warn(Some(&first.at), format!("{name}: {why}"));
            return Vec::new();
        }
        for origin in named.iter().filter(|origin| !is_origin(&origin.text)) {
            let why = "it must be a browser origin, such as https://app.example.org";
            self.reject(&origin.at, name, why);
        }
        named.iter().map(|origin| origin.text.clone()).collect()
    }

    /// Returns the authentication methods, and whether anonymous clients are allowed.
    fn authentication(
        &mut self,
        config: &MosquittoConfig,
        index: usize,
        at: Option<&Position>,
    ) -> (Vec<Authentication>, bool) {
        let settings = &config.listeners[index].settings;
        let security = config.security(index);
        if NAMED_BY_CERTIFICATE.iter().any(|name| settings.bool(name) == Some(true)) {
            return (vec![Authentication::X509], false);
        }
        if security.go_auth.is_some() {
            return (vec![Authentication::Password], false);
        }
        if security.has_users() {
            return (vec![Authentication::Password], security.anonymous);
        }
        if security.anonymous {
            // Without a password file, Mosquitto accepts any username.
            return (vec![Authentication::Believed], true);
        }
        let why = "no client can connect: set password_file or allow_anonymous true";
        self.warn(at, format!("listener: {why}"));
        (vec![Authentication::Password], false)
    }

    fn address(&mut self, listener: &Listener, at: Option<&Position>) -> IpAddr {
        let domain = listener.settings.get("socket_domain");
        let everywhere = match domain.map(|domain| domain.text.as_str()) {
            Some("ipv4") => Ipv4Addr::UNSPECIFIED.into(),
            _ => Ipv6Addr::UNSPECIFIED.into(),
        };
        let Some(host) = &listener.host else {
            if let Some(setting) = domain.filter(|domain| domain.text == "ipv6") {
                self.warn(Some(&setting.at), "socket_domain ipv6: IPv4 is also accepted");
            }
            return everywhere;
        };
        if let Ok(address) = host.parse() {
            return address;
        }
        if listener.port == 0 {
            return everywhere;
        }
        match self.source.resolve(host) {
            Ok(address) => address,
            Err(reason) => {
                let (at, path) = (at.cloned(), host.clone());
                self.errors.push(crate::error::ConfError::Unreadable { at, path, reason });
                everywhere
            }
        }
    }

    /// The addresses of `bind_interface` that the listener binds: the first, and the others.
    fn on_interface(&mut self, listener: &Listener, own: IpAddr) -> Option<(IpAddr, Vec<IpAddr>)> {
        let line = listener.settings.get("bind_interface").filter(|_| listener.port > 0)?;
        let domain = listener.settings.text("socket_domain");
        let is_wanted = |address: &IpAddr| match address {
            _ if !own.is_unspecified() => *address == own,
            IpAddr::V4(_) => domain != Some("ipv6"),
            // A link-local address can't be bound without its zone.
            IpAddr::V6(v6) => domain != Some("ipv4") && !v6.is_unicast_link_local(),
        };
        let found = self.source.interface(&line.text).and_then(|all| {
            let mut wanted = all.into_iter().filter(is_wanted);
            let none = "this machine has no such interface, or it has no address for this \
                listener; check the output of `ip address`";
            Ok((wanted.next().ok_or(none)?, wanted.collect()))
        });
        found.map_err(|why| self.reject(&line.at, "bind_interface", why)).ok()
    }

    fn connection_limits(listener: &Listener) -> ListenerLimits {
        let defaults = ListenerLimits { connections: CONNECTIONS_MAX, ..Default::default() };
        let limit = |setting: Option<i64>| {
            setting.filter(|count| *count > 0).and_then(|count| u32::try_from(count).ok())
        };
        let own = limit(listener.settings.integer("max_connections"));
        let connections = own.unwrap_or(defaults.connections);
        ListenerLimits { connections, ..defaults }
    }
}

fn protocol(listener: &Listener, is_tls: bool) -> Protocol {
    match (listener.settings.text("protocol"), is_tls) {
        (Some("websockets"), false) => Protocol::Ws,
        (Some("websockets"), true) => Protocol::Wss,
        (Some("http_api"), false) => Protocol::Http,
        (Some("http_api"), true) => Protocol::Https,
        (_, false) => Protocol::Mqtt,
        (_, true) => Protocol::Mqtts,
    }
}

/// `localhost` has an IPv4 and an IPv6 address, and clients may use either.
fn other_loopback(config: &MosquittoConfig, listener: &Listener, address: IpAddr) -> Vec<IpAddr> {
    let is_localhost = listener.host.as_deref() == Some("localhost");
    let both: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    match listener.port > 0 && (config.is_local || is_localhost) {
        true => both.into_iter().filter(|other| *other != address).collect(),
        false => Vec::new(),
    }
}

/// As in Mosquitto, the common name takes precedence if both it and the subject are enabled.
fn certificate_username(listener: &Listener) -> CertificateUsername {
    let is_set = |name: &str| listener.settings.bool(name) == Some(true);
    match is_set("use_subject_as_username") && !is_set("use_identity_as_username") {
        true => CertificateUsername::Subject,
        false => CertificateUsername::CommonName,
    }
}

/// A position for messages about a listener that has no `listener` line.
fn first_line(listener: &Listener) -> Option<Position> {
    ["port", "bind_address", "certfile", "protocol"]
        .into_iter()
        .find_map(|name| listener.settings.get(name))
        .map(|setting| setting.at.clone())
}
