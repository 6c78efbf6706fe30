//! Abstracts a node's runtime, peer links, disk and clock.
//!
//! Layer: lowest in this crate. Raft and the hub are generic over it, so that simulations run the
//! production code under virtual time. [`Process`] is the real implementation.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use broker_core::message_store::MessageStore;
use broker_core::types::{Millis, NodeId};
use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::impls::TokioRuntime;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::watch;

use super::link_types::{LinkError, PeerHandler};
use super::links::Links;
use crate::storage::{
    Completion, GroupId, LogRecord, LogWriter, NewSnapshot, Segments, SnapshotError, SnapshotFile,
    SnapshotStore, SpillStore,
};
use crate::threads::Clock;

/// A marker type that selects a node's runtime, network, storage and clock.
pub trait Environment: Debug + Clone + Copy + Default + Ord + Send + Sync + 'static {
    /// Runs tasks and timers.
    type Runtime: AsyncRuntime;
    /// The peer transport.
    type Links: PeerLinks;
    /// The write-ahead log.
    type Log: GroupLog;
    /// Snapshot storage.
    type Snapshots: SnapshotStorage;
    /// Storage for queued messages that do not fit in memory.
    type Messages: MessageStore + AsRef<Arc<Segments>> + Clone + 'static;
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
    fn has_room(&self, _node: NodeId) -> bool {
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

/// A write-ahead log shared by several Raft groups. Clones write to the same log.
pub trait GroupLog: Clone + Send + Sync + 'static {
    /// Queues records in order, waiting while the queue is full. After a crash the log contains a
    /// prefix of whole records. The completion runs once they are durable.
    fn append(
        &self,
        records: Vec<LogRecord>,
        completion: Completion,
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Queues records, possibly none, and waits until they and all earlier ones are durable.
    fn append_durably(
        &self,
        records: Vec<LogRecord>,
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Defers a record until the next batch. A later deferred record replaces it.
    fn note(&self, record: LogRecord);

    /// Reads the payloads of durable entries from the start of `range`; fewer if some are purged.
    /// May block.
    ///
    /// # Errors
    /// An entry cannot be read, possibly because of a concurrent purge.
    fn read_entries(&self, group: GroupId, range: Range<u64>) -> io::Result<Vec<Bytes>>;

    /// Size of a group's entry cache. Older entries are read on demand.
    fn cached_bytes_max(&self) -> usize;

    /// Watches whether disk space is so low that optional log writes should be rejected.
    fn is_disk_low(&self) -> watch::Receiver<bool>;

    /// Includes a snapshot of this size in the low-disk threshold.
    fn reserve(&self, snapshot_bytes: u64);

    /// Flushes the queue; later appends fail. May block.
    fn close(&self);
}

/// Stores one snapshot per group, replaced atomically. Clones share the storage.
pub trait SnapshotStorage: Clone + Send + Sync + 'static {
    /// Starts a snapshot, which replaces the previous one once finished and committed. May block.
    ///
    /// # Errors
    /// The disk fails.
    fn begin(&self, group: GroupId, meta: &[u8]) -> Result<Box<dyn NewSnapshot>, SnapshotError>;

    /// Reads the group's entire snapshot, if there is one. May block.
    ///
    /// # Errors
    /// The snapshot is unreadable or corrupt.
    fn read(&self, group: GroupId) -> Result<Option<SnapshotFile>, SnapshotError>;
}

/// A monotonic clock in Unix milliseconds.
pub trait WallClock: Copy + Send + Sync + 'static {
    /// The time now.
    fn now(&self) -> Millis;
}

/// Spawns a detached task. Other tasks depend on it, so a panic stops the process.
pub fn spawn<E: Environment>(task: impl Future<Output = ()> + Send + 'static) {
    drop(E::Runtime::spawn(broker_process::critical::task("a task of the cluster thread", task)));
}

/// Size of the log entry cache, used for replication and for applying entries.
const LOG_CACHED_BYTES_MAX: usize = 8 << 20;

/// The production environment: Tokio, TLS links, files and the system clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process;

impl Environment for Process {
    type Runtime = TokioRuntime;
    type Links = Links;
    type Log = LogWriter;
    type Snapshots = SnapshotStore;
    type Messages = SpillStore;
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
        Self::serve(self, kinds, handler);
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

    fn has_room(&self, node: NodeId) -> bool {
        Self::has_room(self, node)
    }

    fn is_live(&self, node: NodeId) -> bool {
        Self::is_live(self, node)
    }

    fn live(&self) -> Vec<NodeId> {
        Self::live(self)
    }

    fn accepted(&self) -> Vec<NodeId> {
        Self::accepted(self)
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

impl GroupLog for LogWriter {
    async fn append(&self, records: Vec<LogRecord>, completion: Completion) -> io::Result<()> {
        Self::append(self, records, completion).await
    }

    async fn append_durably(&self, records: Vec<LogRecord>) -> io::Result<()> {
        Self::append_durably(self, records).await
    }

    fn note(&self, record: LogRecord) {
        Self::note(self, record);
    }

    fn read_entries(&self, group: GroupId, range: Range<u64>) -> io::Result<Vec<Bytes>> {
        Self::read_entries(self, group, range)
    }

    fn cached_bytes_max(&self) -> usize {
        LOG_CACHED_BYTES_MAX
    }

    fn is_disk_low(&self) -> watch::Receiver<bool> {
        Self::is_disk_low(self)
    }

    fn reserve(&self, snapshot_bytes: u64) {
        Self::reserve(self, snapshot_bytes);
    }

    fn close(&self) {
        Self::close(self);
    }
}

impl SnapshotStorage for SnapshotStore {
    fn begin(&self, group: GroupId, meta: &[u8]) -> Result<Box<dyn NewSnapshot>, SnapshotError> {
        Ok(Box::new(Self::begin(self, group, meta)?))
    }

    fn read(&self, group: GroupId) -> Result<Option<SnapshotFile>, SnapshotError> {
        Self::read(self, group)
    }
}

impl WallClock for Clock {
    fn now(&self) -> Millis {
        Self::now(self)
    }
}
