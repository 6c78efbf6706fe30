//! The replicated state that Raft log entries change through [`Operation`]s. The cluster thread applies
//! them while workers read. Deterministic: no clock, no randomness, no order that depends on a hash.
//!
//! | module | contents |
//! |---|---|
//! | `sessions` | durable sessions, with their subscriptions and queues |
//! | [`feeds`] | the queues of rules and bridges |
//! | [`streams`] | the messages of streams |
//! | `consumer_groups` | the positions of consumer groups and durable sessions in streams |
//! | `orphans`, `orphaned_users` | the streams, groups, feeds and sessions whose definitions were removed |
//! | `wills` | the wills of in-memory sessions |
//! | `devices` | the device registry |
//! | `delayed` | delayed messages, and due messages that await validation |
//!
//! The other modules span these parts. `cluster_state` adds the records and the retained messages.

mod apply;
mod apply_cost;
mod apply_result;
mod batch;
mod bookkeeping;
mod consumer_groups;
mod deferred_publish;
mod delayed;
mod devices;
mod disk_allowance;
mod dropped_deliveries;
mod events;
pub mod feeds;
mod full_queues;
mod idempotency;
mod log_gap;
mod message_format;
mod operation;
mod orphaned_users;
mod orphans;
mod personal_data;
mod publish;
mod quota_debts;
mod reassigned_messages;
mod refusal;
#[cfg(test)]
mod refusal_test;
mod sessions;
mod snapshot;
mod store;
pub mod streams;
mod throttling;
mod timed_work;
mod wills;

#[cfg(test)]
mod property_test;
#[cfg(test)]
pub(crate) mod testing;

use apply::Applier;
pub use apply_cost::{DeferredWork, Garbage};
pub use apply_result::{
    ApplyContext, Drops, LiveAudience, LiveBody, LiveMessage, Ready, SessionBatchResult,
};
pub use batch::{BatchOrigin, OperationOutcome, SessionBatch, SessionLimits};
pub use bookkeeping::{OfflineTotals, SessionTotals};
pub use consumer_groups::{
    ConsumerOperation, GroupStatus, LeaseEnd, MemberId, Position, ReaderState, Report, Scan,
    Selection,
};
pub(crate) use consumer_groups::{Finished, GROUP_LIMITS, Job, SUPPLY, ScanRequest};
pub use delayed::validation::Unvalidated;
pub use devices::{
    AlertDelays, DeviceLimits, DeviceOperation, DevicePaging, DeviceReport, DeviceStore,
    LiveActivity, update_device,
};
pub(crate) use devices::{
    CONNECTED_TOPIC, ConnectOptions, ConnectionInfo, DISCONNECTED_TOPIC, DeviceChange,
    PRESENCE_PREFIX, Presence, is_presence_filter,
};
pub use disk_allowance::{DiskAllowance, DiskUse};
pub(crate) use disk_allowance::{ENTRY_BYTES, WillSpace, subscription_bytes};
pub use dropped_deliveries::{ClientLoss, UNDELIVERED_TOPIC, Undelivered};
pub(crate) use events::{SESSION_ENDED_TOPIC, end_reason};
pub(crate) use full_queues::{ALL_MARKERS, is_marker, marker_filter};
pub use idempotency::{IdempotencyKey, KeyOutcome, KeyedForm};
pub use log_gap::{EntrySummary, LogGap};
pub use message_format::{MessageForm, WillForm};
pub use operation::{
    AttachForm, DelayForm, DelayLimits, GroupForm, Operation, Pick, PublisherForm, SessionRef,
    StampedForm,
};
pub(crate) use orphaned_users::credential_digest;
pub use orphans::OrphanOperation;
pub use personal_data::QueueSearch;
pub use reassigned_messages::ReassignmentId;
pub use sessions::admin_scan::ShardTotals;
pub use sessions::batched_fan_out::SESSIONS_AT_ONCE;
pub(crate) use sessions::inspect::StoredQueue;
pub use sessions::queue_age::{OldestQueued, QueueAges};
pub(crate) use sessions::reassignment::BacklogSearch;
pub use sessions::reassignment::{DeclinedLimit, ReassignForm, Window};
pub use sessions::record::Outbound;
pub(crate) use sessions::rewind::needs_release;
pub use sessions::subscription_index::{DurableGroup, DurableRoute};
pub use sessions::team_queues::{TeamUse, TeamUses};
pub use sessions::{SessionStore, SessionView};
pub(crate) use snapshot::PreparedSnapshot;
pub use snapshot::{
    DamageScan, DamagedMessage, Loss, MessageAddress, PlainSession, ReplicatedSnapshot,
};
pub use store::ReplicatedState;
pub(crate) use store::lock;
pub use wills::{KeepForm, WillOperation, WillStorage, WillStore};

use crate::types::ClientId;

/// Number of session shards. Must never change: the Raft log and snapshots depend on it.
pub const SHARDS: usize = 16;

/// All shards, as a set of bits.
pub const ALL_SHARDS: u16 = u16::MAX;

/// The shard of a session: FNV-1a of its Client Identifier.
#[must_use]
pub fn shard_of(client_id: &str) -> usize {
    let fold = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = client_id.as_bytes().iter().fold(0xcbf2_9ce4_8422_2325, fold);
    (hash % SHARDS as u64) as usize
}

/// Where a session's client is connected.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct SessionHolder {
    /// The broker.
    pub node: crate::types::NodeId,
    /// The broker's process start time. A restarted broker has lost its connections.
    pub start: u64,
    /// The worker in it.
    pub worker: u8,
}

/// The Packet Identifier of a queued message. It is the same for every redelivery by any broker,
/// since clients deduplicate QoS 2 by it. [MQTT-4.4.0-1]
#[must_use]
pub fn packet_id_of(seq: u64) -> crate::types::PacketId {
    let value = (seq.wrapping_sub(1) % u64::from(u16::MAX)) as u16 + 1;
    crate::types::PacketId::new(value).unwrap_or(crate::types::PacketId::MIN)
}

/// The latest message up to `last` that has this Packet Identifier.
#[must_use]
pub fn seq_of(packet_id: crate::types::PacketId, last: u64) -> Option<u64> {
    let ids = u64::from(u16::MAX);
    let behind = (u64::from(packet_id_of(last).get()) + ids - u64::from(packet_id.get())) % ids;
    last.checked_sub(behind).filter(|seq| *seq > 0)
}

/// The key of a durable session.
pub(crate) type SessionKey = ClientId;
