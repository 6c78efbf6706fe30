//! Listener validation errors. Pure.

use crate::ConfigError;
use crate::listener_options::{ID_PREFIX_BYTES_MAX, MOUNT_POINT_BYTES_MAX, MOUNT_POINT_LEVELS_MAX};

/// A listener validation error. The message is printed after the listener's name.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerError {
    /// TLS files on a listener without TLS.
    #[error(
        "has [listeners.tls] and protocol {protocol:?}: use protocol \"mqtts\" or \
         \"wss\", or remove the table"
    )]
    FilesWithoutTls {
        /// Its protocol.
        protocol: &'static str,
    },
    /// TLS settings on a listener without TLS.
    #[error(
        "sets the TLS record size or session tickets, but has no TLS: use protocol \"mqtts\", \
         \"wss\" or \"https\", or remove those settings"
    )]
    SettingsWithoutTls,
    /// `certificate_identity` is invalid, or would have no effect.
    #[error("has certificate_identity: {advice}")]
    CertificateIdentity {
        /// How to fix the error.
        advice: &'static str,
    },
    /// `http_dir` on a non-HTTP listener.
    #[error(
        "has http_dir and protocol {protocol:?}: use protocol \"http\" or \"https\", or remove it"
    )]
    FolderWithoutHttp {
        /// Its protocol.
        protocol: &'static str,
    },
    /// The HTTP API identifies callers only by username and password.
    #[error(
        "serves the HTTP API, which supports neither a PROXY header nor certificate \
         authentication: remove those settings, or set http_publish to accept messages"
    )]
    NotForHttp,
    /// `http_publish` on a non-HTTP listener, or together with `http_dir`.
    #[error("has http_publish: use protocol \"http\" or \"https\" without http_dir, or remove it")]
    HttpPublish,
    /// Policy files are set in a cluster, where the operator supplies the policy.
    #[error(
        "has [listeners.policy], which is for stand-alone brokers: remove it; in a cluster the \
         operator supplies the access policy"
    )]
    PolicyInCluster,
    /// `certificate_username` without X.509 authentication.
    #[error(
        "has certificate_username = \"subject\" and does not allow authentication \
         \"x509\": allow it, or remove certificate_username"
    )]
    SubjectWithoutX509,
    /// `proxy_tls` without the PROXY protocol, or on a listener that terminates TLS itself.
    #[error(
        "has proxy_tls: set proxy_protocol, use protocol \"mqtt\", \"ws\" or \"http\", and remove \
         certificate_username, because a proxy reports only the common name"
    )]
    ProxyTls,
    /// The proxy settings contradict each other.
    #[error("has invalid proxy settings: {advice}")]
    Proxy {
        /// How to fix the error.
        advice: &'static str,
    },
    /// No protocol version is allowed.
    #[error("has mqtt.protocol_versions = []: allow \"3.1\", \"3.1.1\" or \"5.0\"")]
    NoVersion,
    /// The mount point is not a valid topic prefix.
    #[error(
        "has mqtt.mount_point = {value:?}: use 1 to {MOUNT_POINT_BYTES_MAX} bytes and at most \
         {MOUNT_POINT_LEVELS_MAX} levels, without a leading $, wildcards or control characters, \
         as in \"plant-7/\""
    )]
    MountPoint {
        /// The configured value.
        value: String,
    },
    /// An invalid client ID prefix.
    #[error(
        "has mqtt.assigned_client_id_prefix = {value:?}: use at most {ID_PREFIX_BYTES_MAX} bytes \
         without control characters"
    )]
    IdPrefix {
        /// The configured value.
        value: String,
    },
    /// A cluster listener that does not verify credentials.
    #[error(
        "has authentication {way:?}, which is for stand-alone brokers: allow \"password\" or \
         \"x509\""
    )]
    UnprovenInCluster {
        /// The authentication method.
        way: &'static str,
    },
    /// An unencrypted listener without `acknowledge_plaintext`.
    #[error(
        "has protocol {protocol:?}, which is unencrypted, and acknowledge_plaintext = false: set \
         it to true, or use protocol {secure:?}"
    )]
    Plaintext {
        /// Its protocol.
        protocol: &'static str,
        /// The equivalent protocol with TLS.
        secure: &'static str,
    },
    /// `acknowledge_plaintext` on a listener with TLS.
    #[error(
        "has protocol {protocol:?} and acknowledge_plaintext = true: remove the \
         latter, nothing is sent in plaintext"
    )]
    NeedlessAcknowledgement {
        /// Its protocol.
        protocol: &'static str,
    },
    /// Neither a port nor a Unix socket is set.
    #[error("has no port: set port, or unix_socket")]
    NoPort,
    /// Both a port and a Unix socket are set.
    #[error("has both port and unix_socket: remove one")]
    PortAndUnixSocket,
    /// The PROXY protocol on a Unix socket.
    #[error("has proxy_protocol on a Unix socket: remove proxy_protocol")]
    ProxyOnUnixSocket,
    /// `websocket_origins` on a non-WebSocket listener.
    #[error(
        "has protocol {protocol:?} and websocket_origins: use \"ws\" or \"wss\", or remove them"
    )]
    OriginsWithoutWebSocket {
        /// Its protocol.
        protocol: &'static str,
    },
    /// A malformed origin.
    #[error(
        "has {value:?} in websocket_origins: specify scheme and host, and a port only if it is not \
         the default, as in https://plant.example or http://localhost:8080"
    )]
    Origin {
        /// The configured value.
        value: String,
    },
    /// No authentication method is allowed.
    #[error("has authentication = []: allow \"password\" or \"x509\"")]
    NoAuthentication,
    /// Client certificates on a listener without TLS.
    #[error(
        "has protocol {protocol:?} and client_certificates = {mode:?}: \
         certificates need TLS, use protocol \"mqtts\" or client_certificates = \"none\""
    )]
    CertificatesWithoutTls {
        /// Its protocol.
        protocol: &'static str,
        /// The value of `client_certificates`.
        mode: &'static str,
    },
    /// X.509 authentication is allowed, but no certificate is requested.
    #[error(
        "allows authentication \"x509\" with client_certificates = \"none\": \
         set the latter to \"optional\" or \"required\", or remove \"x509\""
    )]
    X509WithoutCertificates,
    /// Client certificates are requested without a CA to verify them.
    #[error(
        "has client_certificates = {mode:?} and tls.client_ca is not set: specify the CA that \
         issues client certificates"
    )]
    NoClientCa {
        /// The value of `client_certificates`.
        mode: &'static str,
    },
}

impl ListenerError {
    pub(crate) fn for_listener(self, listener: &str) -> ConfigError {
        ConfigError::Listener { name: listener.to_owned(), fault: self }
    }
}
