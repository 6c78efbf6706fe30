//! What can be wrong with the file: one variant per rule, naming both values. Pure.

use std::net::SocketAddr;

use crate::{DiscoveryError, EntryError, KeyPath, ListenerError, Mistake, ServerNameError, Step};

/// The text could not become a [`crate::Config`].
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParseError {
    /// Not TOML, a missing key, or a value of another type.
    #[error("line {line}, column {column}: {message}")]
    Syntax {
        /// Line, from 1.
        line: usize,
        /// Column, from 1.
        column: usize,
        /// What the parser expected.
        message: String,
    },
    /// A key that does not exist.
    #[error("line {line}: there is no key {key:?} here{}", suggestion(nearest.as_deref(), valid))]
    UnknownKey {
        /// Line, from 1.
        line: usize,
        /// The key as written.
        key: String,
        /// The valid key most like it.
        nearest: Option<String>,
        /// All valid keys at that place.
        valid: Vec<String>,
    },
    /// An environment variable that overrides a key holds no value of its type.
    #[error("environment variable {variable} holds {value:?}: write {expected}")]
    Override {
        /// The variable.
        variable: &'static str,
        /// What it holds.
        value: String,
        /// What it may hold.
        expected: &'static str,
    },
    /// Every key is well-formed; what they say together is not.
    #[error(transparent)]
    Invalid(#[from] ConfigError),
}

fn suggestion(nearest: Option<&str>, valid: &[String]) -> String {
    match nearest {
        Some(nearest) => format!("; did you mean {nearest:?}?"),
        None => format!("; the valid keys are {}", valid.join(", ")),
    }
}

/// Values that are well-formed but do not fit, alone or together.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// A source of identity, a rule, a sink or a bridge.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// Revocation lists by URL, OCSP, or the console's OpenID Connect provider.
    #[error(transparent)]
    RevocationChecks(#[from] Mistake),
    /// Keys of a listener that do not fit together.
    #[error("listener {name:?} {fault}")]
    Listener {
        /// The listener.
        name: String,
        /// What is wrong with it.
        fault: ListenerError,
    },
    /// A text that has not the form that its key needs.
    #[error("{path} is {:?}: {advice}", broker_redact::url(value))]
    Malformed {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        value: String,
        /// The change to make.
        advice: &'static str,
    },
    /// The table `[control]`.
    #[error(transparent)]
    Control(#[from] crate::ControlError),
    /// How brokers find each other.
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    /// A name that a certificate is shown for.
    #[error(transparent)]
    ServerName(#[from] ServerNameError),
    /// Some of what a member of a cluster needs, and not all.
    #[error(
        "{given} is given and {missing} is not: a member of a cluster has [cluster], [peers], \
         [admin] and their files in [tls], a broker that stands alone has none of them"
    )]
    HalfACluster {
        /// What is given.
        given: &'static str,
        /// What is missing.
        missing: &'static str,
    },
    /// A member of a cluster has its admin API for that.
    #[error(
        "[metrics] is for a broker that stands alone: in a cluster admin.listen serves /metrics, \
         /healthz and /readyz, remove the section"
    )]
    MetricsInCluster,
    /// Numbers readable for other machines, and nobody has said that they may be.
    #[error(
        "metrics.address is {address}, which other machines reach, readable by all of them: set \
         metrics.acknowledge_plaintext to true, or use an address of this machine, as 127.0.0.1"
    )]
    MetricsInPlaintext {
        /// As written.
        address: SocketAddr,
    },
    /// The operator and a file would both give the policy.
    #[error(
        "[policy] is for a broker that stands alone: in a cluster the operator gives it, remove the section"
    )]
    PolicyInCluster,
    /// Nobody gives the policy.
    #[error(
        "[policy] is missing: a broker that stands alone has no operator that says who may connect; \
         add the section, empty if everybody may do everything"
    )]
    NoPolicy,
    /// Two sources of the policy.
    #[error("{path}.document and {path}.go_auth exclude each other: keep one of the two")]
    TwoPolicies {
        /// The table.
        path: KeyPath,
    },
    /// A number outside its range.
    #[error("{path} is {value}: use a number from {min} to {max}")]
    Range {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        value: u64,
        /// Least.
        min: u64,
        /// Greatest.
        max: u64,
    },
    /// A string that must not be empty, or is too long.
    #[error("{path} is empty: write {expected}")]
    Empty {
        /// Where it stands.
        path: KeyPath,
        /// What belongs there.
        expected: &'static str,
    },
    /// No listener at all.
    #[error("listeners is empty: add at least one [[listeners]]")]
    NoListener,
    /// More listeners than a broker serves.
    #[error("there are {count} listeners: keep at most {max}")]
    TooManyListeners {
        /// How many are written.
        count: usize,
        /// How many may be.
        max: usize,
    },
    /// Two listeners with one name.
    #[error("two listeners are called {name:?}: give each its own name")]
    DuplicateListener {
        /// The name.
        name: String,
    },
    /// Two sockets on one address and port.
    #[error("{first} and {second} both listen on {address}: change the port of one")]
    DuplicateAddress {
        /// One of them.
        first: String,
        /// The other.
        second: String,
        /// The address of `second`.
        address: SocketAddr,
    },
    /// A message that may be sent would not fit.
    #[error(
        "{path} is {bytes} and mqtt.packet_bytes_max is {packet}: the former must not be smaller"
    )]
    BelowPacket {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        bytes: u64,
        /// Bytes of a packet.
        packet: u32,
    },
    /// A packet could not be forwarded to the other brokers.
    #[error(
        "mqtt.packet_bytes_max is {packet}: the brokers of a cluster forward packets of at most \
         {max} bytes, set it to that or less"
    )]
    PacketAboveFrame {
        /// Bytes of a packet.
        packet: u32,
        /// The most that may be set.
        max: u32,
    },
    /// More in flight than may be queued.
    #[error(
        "sessions.inflight_max is {inflight} and sessions.queued_messages_max is {queued}: the \
         latter must not be smaller"
    )]
    QueueBelowInflight {
        /// Messages on their way.
        inflight: u16,
        /// Messages queued.
        queued: u32,
    },
    /// Two static peers with one name.
    #[error("two static peers are called {name:?}: give each its own name")]
    DuplicatePeer {
        /// The name.
        name: String,
    },
    /// A static peer without a port.
    #[error("static peer {name:?} has address {address:?}: write host:port")]
    PeerAddress {
        /// The peer.
        name: String,
        /// As written.
        address: String,
    },
    /// Lists that nothing is checked by.
    #[error("{path}.client_crl is set and {path}.client_ca is not: set both, or neither")]
    RevocationWithoutCa {
        /// The table.
        path: KeyPath,
    },
    /// Clients are refused, and told nothing.
    #[error(
        "redirect.refuse_connects is true and redirect.server_reference is not set: name the \
         server that clients are to use, or remove refuse_connects"
    )]
    NoServerReference,
    /// A message that may be sent could not be held.
    #[error(
        "delayed.bytes_max is {bytes} and mqtt.packet_bytes_max is {packet}: the former must not \
         be smaller; delayed.messages_max = 0 turns delays off"
    )]
    DelayedBelowPacket {
        /// Bytes that are held.
        bytes: u64,
        /// Bytes of a packet.
        packet: u32,
    },
    /// More entries than are looked at.
    #[error(
        "there are {count} [[{path}]]: at most {max} are taken, put some together by wildcards"
    )]
    TooMany {
        /// The table.
        path: KeyPath,
        /// How many there are.
        count: usize,
        /// How many may be.
        max: usize,
    },
    /// No topic, or more references than wildcards.
    #[error(
        "{path} is {value:?} and its source has {wildcards} wildcards: \
         write a topic without + and #, in which $1 stands for what the first wildcard matches, $2 \
         for the second, and so on"
    )]
    RewriteDestination {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        value: String,
        /// How many the source has.
        wildcards: usize,
    },
    /// No QoS.
    #[error("{path} is {value}: write 0, 1 or 2")]
    Qos {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        value: u8,
    },
    /// Spec: MQTT 5.0 section 3.8.3.1 [MQTT-3.8.3-4].
    #[error(
        "{path} is shared and has no_local = true: MQTT forbids it, remove \
         no_local"
    )]
    SharedNoLocal {
        /// Where it stands.
        path: KeyPath,
    },
}

impl ConfigError {
    /// The key or table to change; `None` if the choice is between several tables.
    #[must_use]
    pub fn path(&self) -> Option<KeyPath> {
        let entry = |list, name: &String| KeyPath::from(list).join(Step::Entry(name.clone()));
        Some(match self {
            Self::Entry(error) => entry(error.kind, &error.name).join(error.mistake.path.clone()),
            Self::Listener { name, .. } | Self::DuplicateListener { name } => {
                entry("listeners", name)
            }
            Self::RevocationChecks(Mistake { path, .. })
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
