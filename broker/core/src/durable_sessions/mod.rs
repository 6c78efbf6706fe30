//! Durable sessions: the deterministic state machine that keeps what must outlive a broker.
//!
//! Layer: above messages and topics, below the engine (which reads it) and `cluster_state` (which
//! applies log entries to it). Pure: no clock, no randomness, no order that depends on a hash.
//!
//! A session is durable when its Session Expiry Interval is above zero. Its Subscriptions, its
//! messages of QoS 1 and 2 with what became of them, the QoS 2 messages that it publishes, and its
//! will are changed by [`Operation`]s of the log alone; the engine that has the client's connection
//! reads them and proposes what the client acknowledges.
//!
//! A session belongs to the shard of its Client Identifier. All shards are carried by one group as
//! yet; a shard is the unit in which they can be spread over several.

mod ages;
mod applied;
mod apply;
mod attach;
mod batch;
mod broadcast;
mod control;
mod coverage;
mod delayed;
mod entry;
mod expire;
mod feeding;
mod filling;
mod form;
mod group;
mod index;
mod inspect;
mod install;
mod keys;
mod leave;
mod operation;
mod person;
mod publish;
pub(crate) mod queue;
mod reading;
mod record;
mod remnant;
mod sessions;
mod snapshot;
pub(crate) mod store;
mod streaming;
mod survey;
mod sweep;
mod table;
mod totals;
mod undelivered;
mod unjudged;
mod wills;
mod work;

#[cfg(test)]
mod claims_test;
#[cfg(test)]
mod feeding_test;
#[cfg(test)]
mod groups_test;
#[cfg(test)]
mod long_queue_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod steps_test;
#[cfg(test)]
mod streaming_test;
#[cfg(test)]
mod sweep_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod unjudged_test;

pub use ages::{OldestQueued, QueueAges};
pub use applied::{ApplyContext, Drops, LiveAudience, LiveMessage, Ready, SessionBatchResult};
pub use batch::{BatchOrigin, OperationOutcome, SessionBatch, SessionLimits};
pub use broadcast::SESSIONS_AT_ONCE;
pub use control::{AwayTotals, SessionTotals};
pub use form::{MessageForm, WillForm};
pub use index::{DurableGroup, DurableRoute};
pub(crate) use inspect::StoredQueue;
pub(crate) use install::PreparedSessions;
pub use keys::{IdempotencyKey, KeyOutcome, KeyedForm};
pub use operation::{
    AttachForm, DelayForm, DelayLimits, GroupForm, Operation, Pick, PublisherForm, SessionRef,
    StampedForm,
};
pub use person::QueueSearch;
pub(crate) use reading::{GROUP_LIMITS, Job, SUPPLY};
pub use reading::{
    GroupStatus, LeaseEnd, MemberId, Position, ReaderState, ReadingOperation, Report, Scan,
    Selection,
};
pub use record::Outbound;
pub use snapshot::{PlainSession, SessionsSnapshot};
pub use store::{SessionStore, SessionView};
pub use totals::ShardTotals;
pub use undelivered::{Loss, UNDELIVERED_TOPIC, Undelivered};
pub use unjudged::Unjudged;
pub use wills::{KeepForm, WillKeeping, WillOperation};
pub use work::{Aftermath, Garbage};

use crate::types::ClientId;

/// Shards that durable state is cut into; fixed for ever, as the log and snapshots rely on it.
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
    /// When that broker's process started: one that starts anew has none of its connections.
    pub start: u64,
    /// The worker in it.
    pub worker: u8,
}

/// The Packet Identifier of a session's message. The same at each delivery of it, by whatever
/// broker: what a client has received of QoS 2 is known by it. [MQTT-4.4.0-1]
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

/// Whose session, as the state names it.
pub(crate) type SessionKey = ClientId;
