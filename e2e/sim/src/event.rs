//! Simulation events, consumed by the invariants, the oracle and the trace. Pure data.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_core::types::{Claim, NodeId, QoS};
use test_kit::stream_checker::StreamPosition;

use crate::counters::Count;

/// Identifies a message by topic and sequence number. Each topic has one publisher.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MessageId {
    pub(crate) topic: Arc<str>,
    /// The sequence number, starting at 1.
    pub(crate) seq: u64,
}

/// A client, by its Client Identifier.
pub(crate) type Client = Arc<str>;

/// The expected session state after an offline period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpectedSession {
    /// The session cannot have expired.
    Kept,
    /// The session must have expired.
    Over,
    /// Both outcomes are valid.
    Either,
}

/// An event in the simulation history.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// The seed's choice of features or faults.
    Chosen(String),
    /// A process cannot start or continue.
    Failed { name: String, error: String },
    /// A node's state checksum, as of a log index.
    Applied { node: NodeId, index: u64, checksum: u64 },
    /// A node started. `start` counts the starts with this disk.
    Started { node: NodeId, start: u64 },
    /// A node's process exited.
    Ended { node: NodeId, why: &'static str },
    /// A fault was injected.
    Fault { kind: Count, what: String },
    /// All faults are over.
    Healed,
    /// A membership change, with its description.
    Membership(String),
    /// A node becomes a member of the cluster.
    Joins { node: NodeId },
    /// A node left the cluster, and its state is no longer updated.
    Leaves { node: NodeId },
    /// The disk of a node hangs until this time.
    DiskHangs { node: NodeId, until: std::time::Duration },
    /// A node became the Raft leader.
    Leads { node: NodeId, term: u64 },
    /// A worker owns the client's session or connection.
    Holds { node: NodeId, worker: u8, client: Client, claim: Claim },
    /// A worker released the client.
    LetGo { node: NodeId, worker: u8, client: Client },
    /// A client received CONNACK.
    Connected { client: Client, node: NodeId, session_present: bool },
    /// A client lost its connection.
    Lost { client: Client },
    /// A client's durable session was missing on reconnect.
    SessionLost { client: Client },
    /// A client with an expiring session reconnected. Its subscriptions are no longer checked,
    /// unless the session cannot have expired.
    Returned { client: Client, away: Duration, due: ExpectedSession, session_present: bool },
    /// A client received SUBACK for `prefix` + `#`.
    Subscribed { client: Client, prefix: &'static str },
    /// SUBACK to a client without a durable session, for `prefix` + `#`.
    Listens { client: Client, node: NodeId, prefix: &'static str },
    /// A client is about to subscribe to all retained topics.
    Watches { client: Client, node: NodeId },
    /// A message is sent for the first time.
    Sent { client: Client, message: MessageId, qos: QoS },
    /// A message that was not acknowledged is sent again, on a new connection.
    SentAgain { client: Client, message: MessageId },
    /// A PUBACK or PUBREC accepted the message.
    Acknowledged { client: Client, message: MessageId },
    /// A PUBACK or PUBREC rejected the message.
    Refused { client: Client, message: MessageId, reason: u8 },
    /// A client received a message. Excludes duplicates detected by Packet Identifier.
    Received { client: Client, message: MessageId, qos: QoS, is_retained: bool },
    /// Every serving node enforces the policy that denies messages.
    Revoked,
    /// The denial is about to be lifted.
    Granting,
    /// Every serving node has permanently revoked the sleeper's subscribe permission.
    RightRemoved,
    /// The sleeper received a message.
    SleeperReceived { message: MessageId },
    /// The changing schema is about to be created, updated or deleted.
    SchemaChanging,
    /// Every serving node refuses the multiples of this number, or has no such schema.
    SchemaEnforced { divisor: Option<u64> },
    /// A message for a schema's topic is about to be published through this entry point.
    Offered { entry: &'static str, message: MessageId },
    /// The subscriber to the schemas' topics received a message.
    Arrived { message: MessageId },
    /// A device connected with a will, and will never reconnect.
    WillOwed { message: MessageId },
    /// A subscriber received a device's announcement or will.
    Presence { client: Client, is_durable: bool, message: MessageId },
    /// A stream reader started. Its name encodes its role.
    Reads { reader: Client },
    /// A stream reader received a message.
    Read { reader: Client, place: StreamPosition, message: MessageId },
    /// The retained messages that a new subscription receives from a node at the end of the run.
    Retained { node: NodeId, found: Vec<MessageId> },
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic, self.seq)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chosen(what) => f.write_str(what),
            Self::Failed { name, error } => write!(f, "{name} fails: {error}"),
            Self::Applied { node, index, checksum } => write!(f, "{node} at {index}: {checksum:x}"),
            Self::Started { node, start } => write!(f, "{node} starts ({start})"),
            Self::Ended { node, why } => write!(f, "{node} ends: {why}"),
            Self::Fault { what, .. } => write!(f, "fault: {what}"),
            Self::Healed => write!(f, "healed"),
            Self::Membership(step) => write!(f, "membership: {step}"),
            Self::Joins { node } => write!(f, "membership: {node} is added"),
            Self::Leaves { node } => write!(f, "membership: {node} is removed"),
            Self::DiskHangs { node, until } => {
                write!(f, "fault: the disk of {node} hangs until {until:.1?}")
            }
            Self::Leads { node, term } => write!(f, "{node} leads term {term}"),
            Self::Holds { node, worker, client, claim } => {
                write!(f, "{node}/{worker} holds {client} by {}.{}", claim.term, claim.seq)
            }
            Self::LetGo { node, worker, client } => write!(f, "{node}/{worker} lets go {client}"),
            Self::Connected { client, node, session_present } => {
                let session = if *session_present { ", session present" } else { "" };
                write!(f, "{client} is connected to {node}{session}")
            }
            Self::Lost { client } => write!(f, "{client} has lost its connection"),
            Self::SessionLost { client } => write!(f, "{client} has lost its session"),
            Self::Returned { client, away, due, session_present } => {
                let (away, found) = (away.as_secs_f64(), if *session_present { "a" } else { "no" });
                write!(f, "{client} is back after {away:.1} s, finds {found} session ({due:?})")
            }
            Self::Subscribed { client, prefix } => write!(f, "{client} is subscribed to {prefix}#"),
            Self::Listens { client, node, prefix } => {
                write!(f, "{client} listens to {prefix}# at {node}")
            }
            Self::Watches { client, node } => write!(f, "{client} watches what {node} retains"),
            Self::Sent { client, message, qos } => {
                write!(f, "{client} sends {message}, QoS {}", *qos as u8)
            }
            Self::SentAgain { client, message } => write!(f, "{client} sends {message} again"),
            Self::Acknowledged { client, message } => {
                write!(f, "{client} has {message} acknowledged")
            }
            Self::Refused { client, message, reason } => {
                write!(f, "{client} has {message} refused (0x{reason:02x})")
            }
            Self::Received { client, message, qos, is_retained } => {
                let retained = if *is_retained { ", retained" } else { "" };
                write!(f, "{client} receives {message}, QoS {}{retained}", *qos as u8)
            }
            Self::Revoked => write!(f, "policy: revoked"),
            Self::Granting => write!(f, "policy: about to grant"),
            Self::RightRemoved => write!(f, "policy: the sleeper may not subscribe"),
            Self::SleeperReceived { message } => write!(f, "sleeper receives {message}"),
            Self::SchemaChanging => write!(f, "schema: about to change"),
            Self::SchemaEnforced { divisor } => write!(f, "schema: refuses by {divisor:?}"),
            Self::Offered { entry, message } => write!(f, "{message} comes as {entry}"),
            Self::Arrived { message } => write!(f, "inspector receives {message}"),
            Self::WillOwed { message } => write!(f, "{message} is a will that must come"),
            Self::Presence { client, message, .. } => write!(f, "{client} sees {message}"),
            Self::Reads { reader } => write!(f, "{reader} begins to read"),
            Self::Read { reader, place, message } => {
                write!(f, "{reader} reads {message}, {place:?}")
            }
            Self::Retained { node, found } => {
                write!(f, "{node} has retained")?;
                found.iter().try_for_each(|message| write!(f, " {message}"))
            }
        }
    }
}
