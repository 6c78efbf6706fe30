//! Broker clustering: peer links, Raft and storage.
//!
//! Layer: below the services and the admin API. IO; runs on the `cluster` thread. MQTT
//! semantics are in `broker_core`.

mod accept;
mod connection;
mod dial;
mod discovery;
mod environment;
mod epoch;
pub mod feeds;
mod frame;
mod handshake;
pub mod health;
mod hello;
pub mod hub;
mod link_flapping;
mod link_types;
mod links;
pub mod node_identity;
pub mod raft;
pub mod records;
mod refused_peers;
mod replier;
pub mod storage;
pub mod streams;
pub mod threads;
mod version;

pub use broker_core::types::NodeId;
pub use discovery::{DiscoveredPeers, Discovery};
pub use environment::spawn;
pub use environment::{Environment, PeerLinks, Process, WallClock};
pub use frame::{FRAME_BODY_BYTES_MAX, FrameKind};
pub use link_types::{
    LinkError, LinkEvent, LinkTiming, LinksConfig, LinksStatus, LiveNode, PeerHandler, Refusal,
    RefusalKind,
};
pub use links::Links;
pub use replier::{Replier, ResponseSink};
pub use version::SupportedVersions;
