//! Configuration, event, status and handler types for peer links.

use std::net::SocketAddr;
use std::time::Duration;

use broker_core::types::NodeId;
use bytes::Bytes;

use super::discovery::Discovery;
use super::frame::FRAME_BODY_BYTES_MAX;
use super::replier::Replier;
use super::version::SupportedVersions;

/// This node's identity and peer connection settings.
#[derive(Debug, Clone)]
pub struct LinksConfig {
    /// This node.
    pub node_id: NodeId,
    /// This broker's name, which its peer certificate carries as common name.
    pub name: String,
    /// The cluster ID. Peers with a different one are refused.
    pub cluster_id: String,
    /// The advertised versions; by default, all that this broker supports.
    pub versions: SupportedVersions,
    /// The peer discovery method.
    pub discovery: Discovery,
    /// Intervals; the default is the production setting.
    pub timing: LinkTiming,
}

/// Peer link intervals and timeouts.
#[derive(Debug, Clone, Copy)]
pub struct LinkTiming {
    /// Interval between PINGs on an outbound link.
    pub ping_interval: Duration,
    /// Consecutive ping intervals without traffic after which a link counts as dead.
    pub silent_intervals_max: u32,
    /// Timeout for connecting and completing the handshake.
    pub handshake_timeout: Duration,
    /// Initial reconnect backoff; doubles up to `backoff_max`, with jitter.
    pub backoff_min: Duration,
    /// Maximum reconnect backoff.
    pub backoff_max: Duration,
    /// Interval between discovery rounds.
    pub discovery_interval: Duration,
}

impl Default for LinkTiming {
    fn default() -> Self {
        Self {
            ping_interval: Duration::from_millis(500),
            silent_intervals_max: 4,
            handshake_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(3),
            discovery_interval: Duration::from_secs(2),
        }
    }
}

/// Why a send or request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// There is no link to this node now.
    #[error("no link to node {node}")]
    NoLink {
        /// The node.
        node: NodeId,
    },
    /// The link closed before the response arrived. The request may have been processed.
    #[error("link to node {node} closed")]
    Closed {
        /// The node.
        node: NodeId,
    },
    /// The peer returned an error.
    #[error("node {node} refused: {reason}")]
    Refused {
        /// The node.
        node: NodeId,
        /// The peer's error message.
        reason: String,
    },
    /// The link is at its limit of outstanding requests or unsent bytes.
    #[error("link to node {node} is overloaded")]
    Overloaded {
        /// The node.
        node: NodeId,
    },
    /// The body exceeds the maximum frame size.
    #[error("frame body of {bytes} bytes is longer than {FRAME_BODY_BYTES_MAX}")]
    TooLong {
        /// The body's length.
        bytes: usize,
    },
}

/// A link state change. Events for one node arrive in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkEvent {
    /// The outbound link is up, so requests can be sent to the node.
    Up {
        /// The node.
        node: NodeId,
        /// Its broker's name.
        name: String,
    },
    /// The outbound link is down, and its pending requests have failed.
    Down {
        /// The node.
        node: NodeId,
        /// Its broker's name.
        name: String,
    },
    /// A new inbound link is up. Partial messages from an older link will not be continued.
    Accepted {
        /// The node.
        node: NodeId,
        /// Its broker's name.
        name: String,
    },
    /// The node's last inbound link has closed.
    AcceptedClosed {
        /// The node.
        node: NodeId,
        /// Its broker's name.
        name: String,
    },
}

/// Handles peer frames on the cluster thread, between socket reads. It must not block: move slow
/// work to a task that owns the [`Replier`].
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles a frame. Frames on a link arrive in order. `replier` is a no-op for one-way frames.
    fn peer_frame(&self, from: NodeId, kind: u8, body: Bytes, replier: Replier);

    /// Handles a link state change.
    fn link_event(&self, event: &LinkEvent);
}

/// A peer that was rejected, or that rejected this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Its address.
    pub address: SocketAddr,
    /// Common name of its certificate, where one was seen.
    pub common_name: Option<String>,
    /// The cluster ID in its HELLO or certificate.
    pub cluster_id: Option<String>,
    /// The node ID that it presented.
    pub node_id: Option<NodeId>,
    /// The name that it presented.
    pub name: Option<String>,
    /// The reason, as a metric label.
    pub kind: RefusalKind,
    /// The human-readable reason.
    pub reason: String,
}

/// Why a peer was refused: the label of `peer_refusals_total`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalKind {
    /// Either side rejected the other's certificate.
    Certificate,
    /// The first frame is not a HELLO.
    Hello,
    /// The peer belongs to another cluster.
    Cluster,
    /// The peer's name does not match its certificate.
    Name,
    /// The peer uses another broker's node ID.
    NodeId,
    /// There is no common protocol version.
    Version,
    /// The peer does not support the cluster's feature level.
    FeatureLevel,
    /// A frame is too large or has the wrong version.
    Frame,
    /// The peer rejected this broker.
    TurnedAway,
    /// Only one side has taken part in a forced recovery.
    Epoch,
}

impl RefusalKind {
    /// All variants.
    pub const ALL: [Self; 10] = [
        Self::Certificate,
        Self::Hello,
        Self::Cluster,
        Self::Name,
        Self::NodeId,
        Self::Version,
        Self::FeatureLevel,
        Self::Frame,
        Self::TurnedAway,
        Self::Epoch,
    ];

    /// The metric's label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Hello => "hello",
            Self::Cluster => "cluster",
            Self::Name => "name",
            Self::NodeId => "node_id",
            Self::Version => "version",
            Self::FeatureLevel => "feature_level",
            Self::Frame => "frame",
            Self::TurnedAway => "turned_away",
            Self::Epoch => "epoch",
        }
    }
}

/// A node with an established outbound link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveNode {
    /// The node.
    pub node: NodeId,
    /// Its broker's name.
    pub name: String,
    /// The dialled address.
    pub address: SocketAddr,
    /// Version of the link.
    pub version: u16,
}

/// Link state for the status report and metrics.
#[derive(Debug, Clone, Default)]
pub struct LinksStatus {
    /// Nodes with an outbound link.
    pub live: Vec<LiveNode>,
    /// Nodes with an inbound link.
    pub accepted: Vec<NodeId>,
    /// Recent refusals, deduplicated, newest last.
    pub refusals: Vec<Refusal>,
    /// Refusals since startup, in the order of [`RefusalKind::ALL`].
    pub refused: [u64; RefusalKind::ALL.len()],
    /// Names or watches that failed in the last discovery round.
    pub discovery_problems: u64,
    /// Droppable frames that were dropped because a peer read too slowly, since the start.
    pub frames_dropped: u64,
    /// Links closed because a peer read too slowly, since the start.
    pub links_overloaded: u64,
    /// Outbound links closed for any reason since startup.
    pub links_closed: u64,
    /// The peers whose link keeps closing.
    pub unstable: Vec<String>,
}
