//! Broker clustering: peer links, Raft and storage.
//!
//! Layer: below the services and the admin API. IO; runs on the `cluster` thread. MQTT
//! semantics are in `broker_core`.

mod accept;
mod connection;
mod dial;
mod discovery;
pub mod feeds;
mod frame;
mod handshake;
mod hello;
pub mod hub;
pub mod inter_thread;
mod link_flapping;
mod link_types;
mod links;
pub mod node_identity;
pub mod raft;
pub mod records;
mod recovery_epoch;
mod refused_peers;
mod replier;
mod runtime_traits;
pub mod storage;
pub mod storage_health;
pub mod streams;
mod version;

pub use broker_core::types::NodeId;
pub use discovery::{DiscoveredPeers, Discovery};
pub use frame::{FRAME_BODY_BYTES_MAX, FrameKind};
pub use link_types::{
    LinkError, LinkEvent, LinkTiming, LinksConfig, LinksStatus, LiveNode, PeerHandler, Refusal,
    RefusalKind,
};
pub use links::Links;
pub use replier::{Replier, ResponseSink};
pub use runtime_traits::spawn;
pub use runtime_traits::{Environment, PeerLinks, Process, WallClock};
pub use version::SupportedVersions;
