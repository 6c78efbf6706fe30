//! Unsharded bookkeeping of the replicated state: totals, proposers and sessions per process. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::apply_cost::{Garbage, Meter};
use super::delayed::Delayed;
use super::sessions::batched_fan_out::Broadcasts;
use super::sessions::bulk_cleanup::Cleanups;
use super::sessions::downtime::Downtime;
use super::sessions::queue_ledger::QueueLedger;
use super::sessions::record::SessionRecord;
use super::sessions::subscription_index::IndexEntry;
use super::{OperationOutcome, SessionHolder};
use crate::budget::Load;
use crate::topic::is_shared;
use crate::types::NodeId;

/// Totals over all durable sessions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SessionTotals {
    /// Sessions.
    pub sessions: u64,
    /// Queued and in-flight messages in all sessions.
    pub messages: u64,
    /// Their bytes, counted in each session.
    pub bytes: u64,
    /// Delayed messages.
    pub delayed_messages: u64,
    /// Their bytes.
    pub delayed_bytes: u64,
    /// Idempotency keys.
    pub idempotency_keys: u64,
    /// Operations applied since the process started.
    pub operations: u64,
    /// Messages dropped by full queues since the process started, counted per session.
    pub full: u64,
    /// Sessions expired since the process started.
    pub expired: u64,
    /// Totals for offline sessions.
    pub offline: OfflineTotals,
}

/// Durable sessions whose clients are not connected anywhere.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OfflineTotals {
    /// Sessions.
    pub sessions: u64,
    /// Their Subscriptions, shared ones included.
    pub subscriptions: u64,
    /// Shared Subscriptions among them.
    pub shared_subscriptions: u64,
}

impl OfflineTotals {
    fn of(record: &SessionRecord) -> Self {
        let shared = record.subscriptions.iter().filter(|s| is_shared(&s.filter)).count();
        Self {
            sessions: 1,
            subscriptions: record.subscriptions.len() as u64,
            shared_subscriptions: shared as u64,
        }
    }

    const fn add(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.subscriptions += other.subscriptions;
        self.shared_subscriptions += other.shared_subscriptions;
    }

    const fn subtract(&mut self, other: Self) {
        self.sessions -= other.sessions;
        self.subscriptions -= other.subscriptions;
        self.shared_subscriptions -= other.shared_subscriptions;
    }
}

/// The deduplication state of one proposer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposer {
    pub(super) start: u64,
    /// Its latest batch.
    pub(super) last: u64,
    /// The outcomes of batches that it may retry.
    pub(super) outcomes: BTreeMap<u64, Vec<OperationOutcome>>,
}

/// The state that belongs to no shard.
#[derive(Debug, Default)]
pub(super) struct Bookkeeping {
    pub(super) attachments: u64,
    pub(super) proposers: BTreeMap<NodeId, Proposer>,
    pub(super) delayed: Delayed,
    pub(super) keys: super::idempotency::Keys,
    pub(super) broadcasts: Broadcasts,
    pub(super) cleanups: Cleanups,
    pub(super) downtime: Downtime,
    pub(super) totals: SessionTotals,
    pub(super) queues: QueueLedger,
    /// Messages that ended with their sessions. The next batch to end reports them.
    pub(super) ended_messages: u64,
    /// Sessions whose clients are connected, by process.
    pub(super) connected: BTreeMap<(NodeId, u64), u64>,
    /// Members of feeds that are woken at the end of the batch.
    pub(super) to_wake: Vec<std::task::Waker>,
    /// Wakes this node's task that validates wills and delayed messages.
    pub(super) validation_waker: Option<std::task::Waker>,
    /// Wakes this node's task that proposes the next batch of incremental work.
    pub(super) work_waker: Option<std::task::Waker>,
    /// Set while entries are replayed after a lost one.
    pub(super) replay: Option<Box<super::log_gap::Replay>>,
    pub(super) work: Meter,
    /// Emptied after each entry.
    pub(super) garbage: Vec<Garbage>,
    /// A buffer for the receivers of a message.
    pub(super) matched: Vec<IndexEntry>,
}

impl Bookkeeping {
    /// Counts a session as connected to a process.
    pub(super) fn add_connected(&mut self, holder: Option<SessionHolder>) {
        if let Some(holder) = holder {
            *self.connected.entry(process_of(holder)).or_default() += 1;
        }
    }

    /// The opposite of [`Self::add_connected`].
    pub(super) fn remove_connected(&mut self, holder: Option<SessionHolder>) {
        let Some(process) = holder.map(process_of) else { return };
        if let Some(count) = self.connected.get_mut(&process) {
            *count -= 1;
            if *count == 0 {
                self.connected.remove(&process);
            }
        }
    }

    /// Adds a session to the offline totals.
    pub(super) fn add_offline(&mut self, record: &SessionRecord) {
        self.totals.offline.add(OfflineTotals::of(record));
    }

    /// Subtracts a reconnected or deleted session from the offline totals.
    pub(super) fn remove_offline(&mut self, record: &SessionRecord) {
        self.totals.offline.subtract(OfflineTotals::of(record));
    }

    /// Adds a session to the totals.
    pub(super) fn add_session(&mut self, record: &SessionRecord) {
        self.totals.sessions += 1;
        self.queues.users.add(record.owner(), Load::one(0));
        self.add_connected(record.holder);
        if record.holder.is_none() {
            self.add_offline(record);
        }
        self.queues.update_totals(Load::default(), record.load());
    }
}

const fn process_of(holder: SessionHolder) -> (NodeId, u64) {
    (holder.node, holder.start)
}
