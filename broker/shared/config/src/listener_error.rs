//! What can be wrong with the keys of one listener. Pure.

use crate::ConfigError;
use crate::listener_tables::{ID_PREFIX_BYTES_MAX, MOUNT_POINT_BYTES_MAX, MOUNT_POINT_LEVELS_MAX};

/// What is wrong with a listener. The message follows its name.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerError {
    /// Certificates of a listener that shows none.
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
        /// What to change.
        advice: &'static str,
    },
    /// Files that nothing would serve.
    #[error(
        "has http_dir and protocol {protocol:?}: use protocol \"http\" or \"https\", or remove it"
    )]
    FolderWithoutHttp {
        /// Its protocol.
        protocol: &'static str,
    },
    /// The HTTP API knows its callers by name and password alone.
    #[error(
        "serves the HTTP API, which takes neither a PROXY header nor a user name from a certificate: \
         remove those settings, or set http_publish to take messages"
    )]
    NotForHttp,
    /// Messages by HTTP on a listener that serves something else.
    #[error("has http_publish: use protocol \"http\" or \"https\" without http_dir, or remove it")]
    HttpPublish,
    /// The operator and a file would both give the policy.
    #[error(
        "has [listeners.policy], which is for a broker that stands alone: in a \
         cluster the operator gives the policy, remove the table"
    )]
    PolicyInCluster,
    /// The subject of certificates that prove nothing.
    #[error(
        "has certificate_username = \"subject\" and does not allow authentication \
         \"x509\": allow it, or remove certificate_username"
    )]
    SubjectWithoutX509,
    /// A proxy's word about TLS where there is no proxy, or where the listener has the certificate itself.
    #[error(
        "has proxy_tls: set proxy_protocol, use protocol \"mqtt\", \"ws\" or \"http\", and remove \
         certificate_username, as a proxy tells only the common name"
    )]
    ProxyTls,
    /// Nobody could connect.
    #[error("has mqtt.protocol_versions = []: allow \"3.1\", \"3.1.1\" or \"5.0\"")]
    NoVersion,
    /// Text that is no beginning of topics.
    #[error(
        "has mqtt.mount_point = {value:?}: write 1 to {MOUNT_POINT_BYTES_MAX} bytes \
         of at most {MOUNT_POINT_LEVELS_MAX} levels, without $ at the beginning, wildcards and control \
         characters, as in \"plant-7/\""
    )]
    MountPoint {
        /// As written.
        value: String,
    },
    /// Text that is no beginning of identifiers.
    #[error(
        "has mqtt.assigned_client_id_prefix = {value:?}: write at most \
         {ID_PREFIX_BYTES_MAX} bytes without control characters"
    )]
    IdPrefix {
        /// As written.
        value: String,
    },
    /// A listener of a cluster that believes everybody.
    #[error(
        "has authentication {way:?}, which is for a broker that stands alone: \
         allow \"password\" or \"x509\""
    )]
    UnprovenInCluster {
        /// What it allows.
        way: &'static str,
    },
    /// A listener without TLS that does not say so twice.
    #[error(
        "has protocol {protocol:?}, which is readable on the network, and \
         acknowledge_plaintext = false: set it to true, or use protocol {secure:?}"
    )]
    Plaintext {
        /// Its protocol.
        protocol: &'static str,
        /// The same one with TLS.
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
    /// Nowhere to bind.
    #[error("has no port: set port, or unix_socket")]
    NoPort,
    /// Two places to bind.
    #[error("has both port and unix_socket: leave one out")]
    PortAndUnixSocket,
    /// A proxy's header where there is no network.
    #[error("has proxy_protocol on a Unix socket: leave proxy_protocol out")]
    ProxyOnUnixSocket,
    /// Pages named where none connects.
    #[error(
        "has protocol {protocol:?} and websocket_origins: they are for \"ws\" and \
         \"wss\", remove them"
    )]
    OriginsWithoutWebSocket {
        /// Its protocol.
        protocol: &'static str,
    },
    /// A page that no browser names so.
    #[error(
        "has {value:?} in websocket_origins: write scheme and host, with a port \
         that is not the scheme's own, as https://plant.example or http://localhost:8080"
    )]
    Origin {
        /// As written.
        value: String,
    },
    /// Nobody could log in.
    #[error("has authentication = []: allow \"password\" or \"x509\"")]
    NoAuthentication,
    /// Certificates asked for on a listener that has no handshake.
    #[error(
        "has protocol {protocol:?} and client_certificates = {mode:?}: \
         certificates need TLS, use protocol \"mqtts\" or client_certificates = \"none\""
    )]
    CertificatesWithoutTls {
        /// Its protocol.
        protocol: &'static str,
        /// What it asks for.
        mode: &'static str,
    },
    /// X.509 is a way in, but no certificate is asked for.
    #[error(
        "allows authentication \"x509\" with client_certificates = \"none\": \
         set the latter to \"optional\" or \"required\", or remove \"x509\""
    )]
    X509WithoutCertificates,
    /// Certificates asked for, but nothing to check them by.
    #[error(
        "has client_certificates = {mode:?} and tls.client_ca is not set: \
         name the trust anchor of the clients' certificates"
    )]
    NoClientCa {
        /// What it asks for.
        mode: &'static str,
    },
}

impl ListenerError {
    pub(crate) fn of(self, listener: &str) -> ConfigError {
        ConfigError::Listener { name: listener.to_owned(), fault: self }
    }
}
