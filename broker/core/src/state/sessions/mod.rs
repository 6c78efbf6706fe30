//! Durable sessions: those with a Session Expiry Interval above zero, sharded by client ID.
//!
//! Only the Raft log changes a session's subscriptions, QoS 1 and 2 messages and will. The engine with
//! the client's connection reads them, and proposes the client's acknowledgements.

pub(super) mod admin_scan;
mod attach;
pub(super) mod batched_fan_out;
#[cfg(test)]
mod bounded_work_test;
pub(super) mod bulk_cleanup;
#[cfg(test)]
mod bulk_cleanup_test;
#[cfg(test)]
mod claims_test;
pub(super) mod detach;
pub(super) mod dormancy;
pub(super) mod downtime;
#[cfg(test)]
mod groups_test;
pub(super) mod inspect;
#[cfg(test)]
mod long_queue_test;
mod member_selection;
mod message_expiry;
mod queue;
pub(super) mod queue_age;
pub(super) mod queue_entry;
pub(super) mod queue_ledger;
#[cfg(test)]
mod queue_ledger_test;
pub(super) mod reassignment;
pub(super) mod record;
mod removed_queues;
pub(super) mod rewind;
pub(super) mod shard;
pub(super) mod shared_subscription;
pub(super) mod subscription_index;
pub(super) mod table;
pub(super) mod team_queues;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{DurableRoute, Outbound, SHARDS, SessionHolder, lock, shard_of};
use crate::budget::Load;
use crate::session::SubscriptionState;
use crate::topic::is_shared;
use crate::types::{Claim, Millis, NodeId, PacketId, QoS};
use shard::Shard;
use subscription_index::Index;
use table::Table;

/// The session state that a worker loads after attaching.
#[derive(Debug, Clone, PartialEq)]
pub struct SessionView {
    /// Its Subscriptions.
    pub subscriptions: Vec<SubscriptionState>,
    /// QoS 2 messages that the client has published and not released.
    pub inbound_qos2: Vec<PacketId>,
    /// Number of the first message that is not done.
    pub first_seq: u64,
    /// The last message that may have been sent on an earlier connection.
    pub sent_to: u64,
}

/// All durable sessions, and the index of their subscriptions.
#[derive(Debug)]
pub struct SessionStore {
    shards: [Mutex<Shard>; SHARDS],
    index: RwLock<Index>,
    /// Incremented on each change to the subscription index that affects routes.
    version: AtomicU64,
    has_subscriptions: AtomicBool,
    unreachable: Mutex<Vec<NodeId>>,
    pub(super) windows: Mutex<Windows>,
    /// Sessions that publishers have waited for: their oldest message, and since when. Not replicated.
    pub(super) awaited: Mutex<BTreeMap<super::SessionKey, super::throttling::Awaited>>,
}

/// The in-flight windows of group members that have been busy since they connected.
pub(super) type Windows = crate::sorted_list::Sorted<(super::SessionKey, reassignment::Window)>;

/// Whether this subscription's QoS 1 and 2 messages are routed through the filter trie.
pub(super) fn is_indexed(subscription: &SubscriptionState) -> bool {
    subscription.options.qos != QoS::AtMostOnce && !is_shared(&subscription.filter)
}

/// Whether its session is a member of a durable group.
pub(super) fn is_membership(subscription: &SubscriptionState) -> bool {
    subscription.options.qos != QoS::AtMostOnce && is_shared(&subscription.filter)
}

impl SessionStore {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            shards: std::array::from_fn(|_| Mutex::new(Shard::new(seed, Table::default()))),
            index: RwLock::new(Index::new(seed)),
            version: AtomicU64::default(),
            has_subscriptions: AtomicBool::default(),
            unreachable: Mutex::default(),
            windows: Mutex::default(),
            awaited: Mutex::default(),
        }
    }

    /// Whether there is a session of this Client Identifier.
    #[must_use]
    pub fn contains(&self, client_id: &str) -> bool {
        self.shard(client_id).get(client_id).is_some()
    }

    /// Whether the session is still attached to this connection.
    #[must_use]
    pub fn is_attached(&self, client_id: &str, attachment: u64) -> bool {
        let shard = self.shard(client_id);
        let record = shard.get(client_id);
        record.is_some_and(|r| r.attachment == attachment && r.holder.is_some())
    }

    /// Where the session's client is connected, and its attachment ID.
    #[must_use]
    pub fn attachment_of(&self, client_id: &str) -> Option<(SessionHolder, u64)> {
        let shard = self.shard(client_id);
        let record = shard.get(client_id)?;
        record.holder.map(|holder| (holder, record.attachment))
    }

    /// The messages in a session's queue, including those in flight.
    pub(crate) fn queued(&self, client_id: &str) -> Option<Load> {
        self.shard(client_id).get(client_id).map(|it| Load { count: it.messages, bytes: it.bytes })
    }

    /// The stored username of a session, which is empty if it is anonymous.
    #[must_use]
    pub fn username(&self, client_id: &str) -> Option<Arc<str>> {
        Some(self.shard(client_id).get(client_id)?.username.as_deref().unwrap_or_default().into())
    }

    /// The index version. A cached [`DurableRoute`] is valid while it is unchanged.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Fills in a topic's durable recipients.
    pub fn fill_route(&self, topic: &str, route: &mut DurableRoute) {
        if self.has_subscriptions.load(Ordering::Acquire) {
            self.read_index().fill_route(topic, route);
        } else {
            *route = DurableRoute::default();
        }
    }

    /// The session, if it is still attached to this connection.
    #[must_use]
    pub fn view(&self, client_id: &str, attachment: u64) -> Option<SessionView> {
        let shard = self.shard(client_id);
        let record = shard.get(client_id).filter(|record| record.attachment == attachment)?;
        Some(SessionView {
            subscriptions: record.subscriptions.to_vec(),
            inbound_qos2: record.inbound.iter().copied().collect(),
            first_seq: record.first_seq,
            sent_to: record.sent_to,
        })
    }

    /// Appends a limited number of outbound messages starting at `from`, and returns the next
    /// sequence number. Returns `None` if the session is no longer attached to this connection.
    #[must_use]
    pub fn read(
        &self,
        client_id: &str,
        attachment: u64,
        from: u64,
        count_max: usize,
        into: &mut Vec<Outbound>,
    ) -> Option<u64> {
        let shard = self.shard(client_id);
        let record = shard.get(client_id)?;
        let is_held = record.attachment == attachment && record.holder.is_some();
        (is_held && record.sent_before_rewind().is_none())
            .then(|| record.read(from..record.window_end(), count_max, into))
    }

    /// The number of queued messages, if the session exists.
    pub(crate) fn backlog(&self, client_id: &str) -> Option<u64> {
        self.shard(client_id).get(client_id).map(|record| record.messages)
    }

    /// The groups that a session has left with unacknowledged messages up to `sent_to`.
    pub(crate) fn former_groups(&self, client_id: &str, sent_to: u64) -> BTreeSet<Arc<str>> {
        self.shard(client_id).get(client_id).map(|it| it.former_groups(sent_to)).unwrap_or_default()
    }

    /// The sequence number of the session's next message.
    pub(crate) fn next_seq(&self, client_id: &str) -> Option<u64> {
        self.shard(client_id).get(client_id).map(|record| record.next_seq())
    }

    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.shards.iter().map(|shard| lock(shard).metadata_bytes).sum()
    }

    /// Records whether the link to `node` is down. Does not affect replicated state.
    pub fn set_unreachable(&self, node: NodeId, is_unreachable: bool) {
        let mut nodes = lock(&self.unreachable);
        nodes.retain(|other| *other != node);
        nodes.extend(is_unreachable.then_some(node));
    }

    /// The attachment of a session with a will and an older connection on an unreachable node.
    pub(crate) fn stranded_will(&self, client_id: &str, claim: Claim) -> Option<u64> {
        if lock(&self.unreachable).is_empty() {
            return None;
        }
        let shard = self.shard(client_id);
        let record = shard.get(client_id).filter(|it| it.will.is_some() && it.claim < claim)?;
        let node = record.holder?.node;
        lock(&self.unreachable).contains(&node).then_some(record.attachment)
    }

    pub(super) fn shard(&self, client_id: &str) -> MutexGuard<'_, Shard> {
        lock(&self.shards[shard_of(client_id)])
    }

    pub(super) fn shard_at(&self, number: usize) -> MutexGuard<'_, Shard> {
        lock(&self.shards[number])
    }

    pub(super) fn read_index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write_index(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Invalidates cached durable routes.
    pub(super) fn index_changed(&self) {
        self.has_subscriptions.store(!self.read_index().is_empty(), Ordering::Release);
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// When a session expires or its will is due next.
    pub(super) fn next_due(&self) -> Option<Millis> {
        self.shards.iter().filter_map(|shard| lock(shard).next_due()).min()
    }
}
