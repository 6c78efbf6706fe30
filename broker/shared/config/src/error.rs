//! Configuration parsing and validation errors. Pure.

use std::net::SocketAddr;

use crate::{DiscoveryError, EntryError, KeyError, KeyPath, ListenerError, ServerNameError, Step};

/// An error from parsing text into a [`crate::Config`].
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParseError {
    /// Invalid TOML, a missing key, or a value of the wrong type.
    #[error("line {line}, column {column}: {message}")]
    Syntax {
        /// The 1-based line number.
        line: usize,
        /// The 1-based column.
        column: usize,
        /// The parser's message.
        message: String,
    },
    /// A key that does not exist.
    #[error("line {line}: unknown key {key:?}{}", suggestion(key, nearest.as_deref(), valid))]
    UnknownKey {
        /// The 1-based line number.
        line: usize,
        /// The key as written.
        key: String,
        /// The most similar valid key.
        nearest: Option<String>,
        /// All valid keys of that table.
        valid: Vec<String>,
    },
    /// An environment variable override has an invalid value.
    #[error("environment variable {variable} is {value:?}: expected {expected}")]
    Override {
        /// The variable.
        variable: &'static str,
        /// The variable's value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// The file parses but fails validation.
    #[error(transparent)]
    Invalid(#[from] ConfigError),
}

fn suggestion(key: &str, nearest: Option<&str>, valid: &[String]) -> String {
    match nearest {
        // Mosquitto's directive. The most similar key, `trust_anonymous`, admits nobody.
        _ if key == "allow_anonymous" => "; set anonymous = true in [[listeners]]".to_owned(),
        Some(nearest) => format!("; did you mean {nearest:?}?"),
        None => format!("; the valid keys are {}", valid.join(", ")),
    }
}

/// Well-formed values that are invalid or conflict with each other.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// An invalid identity provider, rule, sink or bridge.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// Invalid CRL, OCSP or console OIDC settings.
    #[error(transparent)]
    RevocationChecks(#[from] KeyError),
    /// Conflicting listener settings.
    #[error("listener {name:?} {fault}")]
    Listener {
        /// The listener.
        name: String,
        /// The cause.
        fault: ListenerError,
    },
    /// A string with an invalid format.
    #[error("{path} is {:?}: {advice}", broker_redact::url(value))]
    Malformed {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        value: String,
        /// How to fix the error.
        advice: &'static str,
    },
    /// Invalid `[control]` settings.
    #[error(transparent)]
    Control(#[from] crate::ControlError),
    /// Invalid peer discovery settings.
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    /// An invalid SNI server name.
    #[error(transparent)]
    ServerName(#[from] ServerNameError),
    /// Incomplete cluster settings.
    #[error(
        "{given} is set but {missing} is not: a cluster member requires [cluster], [peers], \
         [admin] and their files in [tls]; a stand-alone broker must have none of them"
    )]
    HalfACluster {
        /// The key that is set.
        given: &'static str,
        /// The missing key.
        missing: &'static str,
    },
    /// `[metrics]` is set in a cluster, where the admin API serves metrics.
    #[error(
        "[metrics] is for stand-alone brokers: remove it; in a cluster admin.listen serves \
         /metrics, /healthz and /readyz"
    )]
    MetricsInCluster,
    /// Only durable sessions can refuse messages.
    #[error("sessions.when_full = \"refuse\" needs durable sessions: change durability")]
    RefuseInMemory,
    /// Metrics are exposed to the network without `acknowledge_plaintext`.
    #[error(
        "metrics.address is {address}, which exposes metrics to the network: set \
         metrics.acknowledge_plaintext to true, or use a loopback address such as 127.0.0.1"
    )]
    MetricsInPlaintext {
        /// The configured value.
        address: SocketAddr,
    },
    /// Policy files are set in a cluster, where the operator supplies the policy.
    #[error(
        "[policy] is for stand-alone brokers: remove it; in a cluster the operator supplies the \
         access policy"
    )]
    PolicyInCluster,
    /// A stand-alone broker has no access policy.
    #[error(
        "[policy] is missing: a stand-alone broker requires an access policy; add the section with \
         a password_file, or, to allow everything, leave it empty and set anonymous = true in \
         [[listeners]]"
    )]
    NoPolicy,
    /// Two mutually exclusive policy formats are set.
    #[error("{path}.document and {path}.go_auth are mutually exclusive: remove one")]
    TwoPolicies {
        /// The table.
        path: KeyPath,
    },
    /// A number outside its range.
    #[error("{path} is {value}: use a number from {min} to {max}")]
    Range {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        value: u64,
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
    },
    /// A required value is empty.
    #[error("{path} is empty: specify {expected}")]
    Empty {
        /// The key's path.
        path: KeyPath,
        /// A description of the expected value.
        expected: &'static str,
    },
    /// No listener at all.
    #[error("listeners is empty: add at least one [[listeners]]")]
    NoListener,
    /// Too many listeners.
    #[error("there are {count} listeners: the maximum is {max}")]
    TooManyListeners {
        /// The configured number.
        count: usize,
        /// The maximum.
        max: usize,
    },
    /// Two listeners with one name.
    #[error("two listeners are named {name:?}: names must be unique")]
    DuplicateListener {
        /// The name.
        name: String,
    },
    /// Two sockets on one address and port.
    #[error("{first} and {second} both listen on {address}: change the port of one")]
    DuplicateAddress {
        /// The first socket's name.
        first: String,
        /// The second socket's name.
        second: String,
        /// The address of `second`.
        address: SocketAddr,
    },
    /// A byte limit is below the maximum packet size.
    #[error(
        "{path} is {bytes} and mqtt.packet_bytes_max is {packet}: the former must not be smaller"
    )]
    BelowPacket {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        bytes: u64,
        /// The maximum packet size.
        packet: u32,
    },
    /// The maximum packet size exceeds the peer frame size.
    #[error(
        "mqtt.packet_bytes_max is {packet}: in a cluster it must be at most {max} bytes, the limit \
         for forwarding between brokers"
    )]
    PacketAboveFrame {
        /// The maximum packet size.
        packet: u32,
        /// The maximum.
        max: u32,
    },
    /// The in-flight limit exceeds the queue limit.
    #[error(
        "sessions.inflight_max is {inflight} and sessions.queued_messages_max is {queued}: the \
         latter must not be smaller"
    )]
    QueueBelowInflight {
        /// The in-flight limit.
        inflight: u16,
        /// The queue limit.
        queued: u32,
    },
    /// Two static peers with one name.
    #[error("two static peers are named {name:?}: names must be unique")]
    DuplicatePeer {
        /// The name.
        name: String,
    },
    /// A static peer without a port.
    #[error("static peer {name:?} has address {address:?}: expected host:port")]
    PeerAddress {
        /// The peer.
        name: String,
        /// The configured value.
        address: String,
    },
    /// A CRL is set without a client CA.
    #[error("{path}.client_crl is set and {path}.client_ca is not: set both, or neither")]
    RevocationWithoutCa {
        /// The table.
        path: KeyPath,
    },
    /// `refuse_connects` is set without a server to redirect to.
    #[error(
        "redirect.refuse_connects is true and redirect.server_reference is not set: specify the \
         server to redirect to, or remove refuse_connects"
    )]
    NoServerReference,
    /// Delayed message storage is below the maximum packet size.
    #[error(
        "delayed.bytes_max is {bytes} and mqtt.packet_bytes_max is {packet}: the former must not \
         be smaller; delayed.messages_max = 0 disables delayed messages"
    )]
    DelayedBelowPacket {
        /// The storage limit.
        bytes: u64,
        /// The maximum packet size.
        packet: u32,
    },
    /// A list has too many entries.
    #[error(
        "there are {count} [[{path}]]: at most {max} are allowed; combine entries with wildcards"
    )]
    TooMany {
        /// The table.
        path: KeyPath,
        /// The number of entries.
        count: usize,
        /// The maximum.
        max: usize,
    },
    /// A rewrite destination is not a topic, or refers to a missing wildcard.
    #[error(
        "{path} is {value:?} and its source has {wildcards} wildcards: specify a topic without + \
         or #, in which $1 expands to the first wildcard's match, $2 to the second, and so on"
    )]
    RewriteDestination {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        value: String,
        /// The number of wildcards in the source.
        wildcards: usize,
    },
    /// An invalid QoS.
    #[error("{path} is {value}: must be 0, 1 or 2")]
    Qos {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        value: u8,
    },
    /// Spec: MQTT 5.0 section 3.8.3.1 [MQTT-3.8.3-4].
    #[error(
        "{path} is a shared subscription with no_local = true, which MQTT forbids: remove no_local"
    )]
    SharedNoLocal {
        /// The key's path.
        path: KeyPath,
    },
}

impl ConfigError {
    /// Returns the invalid key or table; `None` if several tables are involved.
    #[must_use]
    pub fn path(&self) -> Option<KeyPath> {
        let entry = |list, name: &String| KeyPath::from(list).join(Step::Entry(name.clone()));
        Some(match self {
            Self::Entry(error) => entry(error.kind, &error.name).join(error.error.path.clone()),
            Self::Listener { name, .. } | Self::DuplicateListener { name } => {
                entry("listeners", name)
            }
            Self::RevocationChecks(KeyError { path, .. })
            | Self::ServerName(
                ServerNameError::Malformed { path, .. } | ServerNameError::Twice { path, .. },
            )
            | Self::Malformed { path, .. }
            | Self::Range { path, .. }
            | Self::Empty { path, .. }
            | Self::BelowPacket { path, .. }
            | Self::TwoPolicies { path }
            | Self::RevocationWithoutCa { path }
            | Self::TooMany { path, .. }
            | Self::RewriteDestination { path, .. }
            | Self::Qos { path, .. }
            | Self::SharedNoLocal { path } => path.clone(),
            Self::Control(_) => "control".into(),
            Self::Discovery(_) | Self::DuplicatePeer { .. } | Self::PeerAddress { .. } => {
                "peers.discovery".into()
            }
            Self::RefuseInMemory => "sessions.when_full".into(),
            Self::MetricsInCluster | Self::MetricsInPlaintext { .. } => "metrics".into(),
            Self::PolicyInCluster | Self::NoPolicy => "policy".into(),
            Self::NoListener | Self::TooManyListeners { .. } => "listeners".into(),
            Self::PacketAboveFrame { .. } => "mqtt.packet_bytes_max".into(),
            Self::QueueBelowInflight { .. } => "sessions.queued_messages_max".into(),
            Self::NoServerReference => "redirect.server_reference".into(),
            Self::DelayedBelowPacket { .. } => "delayed.bytes_max".into(),
            Self::HalfACluster { .. } | Self::DuplicateAddress { .. } => return None,
        })
    }
}
