//! Abstracts a node's runtime, peer links and clock.
//!
//! Layer: lowest in this crate. Raft and the hub are generic over it, so that simulations run the
//! production code under virtual time. [`Process`] is the real implementation.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use broker_core::time::Uptime;
use broker_core::types::{Millis, NodeId};
use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft_rt_tokio::TokioRuntime;
use ring::rand::{SecureRandom as _, SystemRandom};

use super::link_types::{LinkError, PeerHandler};
use super::links::Links;
use crate::inter_thread::Clock;

/// A marker type that selects a node's runtime, network and clock.
pub trait Environment: Debug + Clone + Copy + Default + Ord + Send + Sync + 'static {
    /// Runs tasks and timers.
    type Runtime: AsyncRuntime;
    /// The peer transport.
    type Links: PeerLinks;
    /// The wall clock.
    type Clock: WallClock;

    /// Fills `bytes` with secure random data.
    ///
    /// # Errors
    /// The system random number generator fails.
    fn fill_random(bytes: &mut [u8]) -> io::Result<()>;

    /// Runs blocking work outside the async runtime.
    fn blocking<T: Send + 'static>(
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send;
}

/// The peer links used by Raft and the hub. Clones share them.
pub trait PeerLinks: Clone + Send + Sync + 'static {
    /// This node.
    fn node_id(&self) -> NodeId;

    /// This broker's name.
    fn name(&self) -> &str;

    /// Registers `handler` for `kinds` and for link events. Call before any link is up.
    fn serve(&self, kinds: RangeInclusive<u8>, handler: Arc<dyn PeerHandler>);

    /// Sends a request and awaits the response. It is queued immediately; frames to a node arrive
    /// in call order unless the link fails.
    fn request(
        &self,
        node: NodeId,
        kind: u8,
        body: &[u8],
    ) -> impl Future<Output = Result<Bytes, LinkError>> + Send + use<Self>;

    /// Sends a one-way frame. `Ok` means queued, not received.
    ///
    /// # Errors
    /// The link is down or overloaded.
    fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<(), LinkError>;

    /// Sends a best-effort frame. `Ok(false)` means dropped, because the peer reads too slowly.
    ///
    /// # Errors
    /// There is no link.
    fn send_droppable(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<bool, LinkError>;

    /// False while the link's send buffer exceeds the limit for droppable frames.
    fn has_space(&self, _node: NodeId) -> bool {
        true
    }

    /// Whether the outbound link to `node` is up.
    fn is_live(&self, node: NodeId) -> bool;

    /// The nodes with an outbound link.
    fn live(&self) -> Vec<NodeId>;

    /// The nodes with an inbound link.
    fn accepted(&self) -> Vec<NodeId>;

    /// Highest feature level that a connected node supports. Defaults to this broker's own.
    fn feature_level_max(&self, node: NodeId) -> Option<u16> {
        self.is_live(node).then_some(FEATURE_LEVEL_MAX)
    }

    /// Sets the cluster's feature level. Peers that do not support it are refused.
    fn set_feature_level(&self, _level: u16) {}

    /// Sets the member names. A peer that uses another member's node ID is refused.
    fn set_members(&self, _members: BTreeMap<NodeId, String>) {}
}

/// A machine's clocks. Deadlines use cluster time instead: see `RaftGroup::now`.
pub trait WallClock: Copy + Send + Sync + 'static {
    /// The process's monotonic clock, which starts at the system clock's value.
    fn now(&self) -> Millis;

    /// The system clock, in Unix milliseconds. It may be wrong, and may jump.
    fn system(&self) -> Millis {
        self.now()
    }

    /// The machine's uptime, if its system identifies boots.
    fn uptime(&self) -> Option<Uptime> {
        None
    }
}

/// Spawns a detached task. Other tasks depend on it, so a panic stops the process.
pub fn spawn<E: Environment>(task: impl Future<Output = ()> + Send + 'static) {
    drop(E::Runtime::spawn(broker_process::critical_tasks::task(
        "a task of the cluster thread",
        task,
    )));
}

/// The production environment: Tokio, TLS links and the system clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process;

impl Environment for Process {
    type Runtime = TokioRuntime;
    type Links = Links;
    type Clock = Clock;

    fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
        let filled = SystemRandom::new().fill(bytes);
        filled.map_err(|_| io::Error::other("the system random number generator failed"))
    }

    async fn blocking<T: Send + 'static>(
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
    }
}

impl PeerLinks for Links {
    fn node_id(&self) -> NodeId {
        Self::node_id(self)
    }

    fn name(&self) -> &str {
        Self::name(self)
    }

    fn serve(&self, kinds: RangeInclusive<u8>, handler: Arc<dyn PeerHandler>) {
        Self::register_handler(self, kinds, handler);
    }

    fn request(
        &self,
        node: NodeId,
        kind: u8,
        body: &[u8],
    ) -> impl Future<Output = Result<Bytes, LinkError>> + Send + use<> {
        Self::request(self, node, kind, body)
    }

    fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<(), LinkError> {
        Self::send(self, node, kind, body)
    }

    fn send_droppable(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<bool, LinkError> {
        Self::send_droppable(self, node, kind, body)
    }

    fn has_space(&self, node: NodeId) -> bool {
        Self::has_capacity(self, node)
    }

    fn is_live(&self, node: NodeId) -> bool {
        Self::is_live(self, node)
    }

    fn live(&self) -> Vec<NodeId> {
        Self::outbound_nodes(self)
    }

    fn accepted(&self) -> Vec<NodeId> {
        Self::inbound_nodes(self)
    }

    fn feature_level_max(&self, node: NodeId) -> Option<u16> {
        Self::feature_level_max(self, node)
    }

    fn set_feature_level(&self, level: u16) {
        Self::set_feature_level(self, level);
    }

    fn set_members(&self, members: BTreeMap<NodeId, String>) {
        Self::set_members(self, members);
    }
}

impl WallClock for Clock {
    fn now(&self) -> Millis {
        Self::now(self)
    }

    fn system(&self) -> Millis {
        Millis(broker_process::wall_clock::system_time().as_millis() as u64)
    }

    fn uptime(&self) -> Option<Uptime> {
        Self::machine_uptime()
    }
}
