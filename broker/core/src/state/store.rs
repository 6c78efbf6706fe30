//! The replicated state as of the last applied log entry. Pure; read by workers while the cluster
//! thread writes.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::bookkeeping::{Bookkeeping, SessionTotals};
use super::consumer_groups::ConsumerStore;
use super::delayed::validated_topics::ValidatedTopics;
use super::feeds::FeedStore;
use super::orphans::Orphans;
use super::reassigned_messages::Reassigned;
use super::sessions::queue_ledger::cost;
use super::sessions::record::SessionRecord;
use super::sessions::subscription_index::Place;
use super::streams::StreamStore;
use super::{SessionKey, SessionLimits, SessionStore, WillStore, shard_of};
use crate::budget::{Budget, Load};
use crate::cluster_state::{FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR, Feature};
use crate::message_store::{Cache, MessageStore};
use crate::session::Since;
use crate::time::ClusterTime;
use crate::types::{Millis, NodeId};

/// This node's copy of the replicated state. Each part has its own type.
#[derive(Debug)]
pub struct ReplicatedState {
    pub(super) seed: u64,
    /// Maximum recipients per batch.
    pub(crate) batch_size: u64,
    /// Until when this node's view of sessions is considered current, in cluster time.
    confirmed_until: AtomicU64,
    /// A copy of the totals after the last batch, so that publishers need not wait for the lock.
    queued_messages: AtomicU64,
    queued_bytes: AtomicU64,
    /// The same for each team with a quota.
    pub(super) team_uses: Mutex<super::TeamUses>,
    pub(super) has_unvalidated: AtomicBool,
    /// The last time at which a connected session with a long queue made progress.
    pub(super) congested_at: AtomicU64,
    /// Whether a queue may be near its allowance of a shared limit.
    pub(super) is_crowded: AtomicBool,
    pub(super) has_broadcast_backlog: AtomicBool,
    bookkeeping: Mutex<Bookkeeping>,
    pub(super) validated_topics: Mutex<ValidatedTopics>,
    pub(super) sessions: SessionStore,
    pub(super) wills: WillStore,
    pub(super) devices: super::DeviceStore,
    pub(super) consumers: ConsumerStore,
    pub(super) orphans: Mutex<Orphans>,
    pub(super) reassigned: Mutex<Reassigned>,
    pub(super) quota_debts: Mutex<super::quota_debts::QuotaDebts>,
    pub(crate) markers: super::full_queues::Markers,
    feeds: FeedStore,
    streams: StreamStore,
    messages: Arc<dyn MessageStore>,
    is_disk_low: AtomicBool,
    pub(super) allowance: super::DiskAllowance,
    burst_bytes_max: AtomicU64,
    is_traced: AtomicBool,
    feature_level: AtomicU16,
    started_at: AtomicU32,
}

impl Default for ReplicatedState {
    fn default() -> Self {
        Self::new(0x5DEE_CE66_D012_4567, Arc::new(Cache::default()))
    }
}

impl ReplicatedState {
    /// Creates an empty state that stores queued messages in `messages`. `seed` is node-local and
    /// does not affect replicated state. An unpredictable seed prevents clients from forcing hash
    /// collisions between topic levels.
    #[must_use]
    pub fn new(seed: u64, messages: Arc<dyn MessageStore>) -> Self {
        Self {
            seed,
            batch_size: super::sessions::batched_fan_out::SESSIONS_AT_ONCE,
            sessions: SessionStore::new(seed),
            queued_messages: AtomicU64::default(),
            queued_bytes: AtomicU64::default(),
            team_uses: Mutex::default(),
            confirmed_until: AtomicU64::new(u64::MAX),
            has_unvalidated: AtomicBool::default(),
            congested_at: AtomicU64::default(),
            is_crowded: AtomicBool::default(),
            has_broadcast_backlog: AtomicBool::default(),
            bookkeeping: Mutex::default(),
            validated_topics: Mutex::default(),
            wills: WillStore::default(),
            devices: super::DeviceStore::default(),
            consumers: ConsumerStore::default(),
            orphans: Mutex::default(),
            reassigned: Mutex::default(),
            quota_debts: Mutex::default(),
            markers: Default::default(),
            feeds: FeedStore::default(),
            streams: StreamStore::default(),
            messages,
            is_disk_low: AtomicBool::default(),
            allowance: super::DiskAllowance::default(),
            burst_bytes_max: u64::MAX.into(),
            is_traced: AtomicBool::default(),
            feature_level: AtomicU16::default(),
            started_at: AtomicU32::default(),
        }
    }

    /// The durable sessions.
    #[must_use]
    pub const fn sessions(&self) -> &SessionStore {
        &self.sessions
    }

    /// The wills of in-memory sessions.
    #[must_use]
    pub const fn wills(&self) -> &WillStore {
        &self.wills
    }

    /// The positions of stream consumers.
    #[must_use]
    pub(crate) const fn consumers(&self) -> &ConsumerStore {
        &self.consumers
    }

    /// The queues of rules and bridges.
    #[must_use]
    pub const fn feeds(&self) -> &FeedStore {
        &self.feeds
    }

    /// The streams.
    #[must_use]
    pub const fn streams(&self) -> &StreamStore {
        &self.streams
    }

    /// Cluster time, and its conversion to dates and message IDs.
    #[must_use]
    pub const fn time(&self) -> &ClusterTime {
        &self.streams.time
    }

    /// The store of queued messages.
    #[must_use]
    pub fn messages(&self) -> &Arc<dyn MessageStore> {
        &self.messages
    }

    /// Whether this node or the quorum is so short of disk space that new data must be rejected.
    #[must_use]
    pub fn is_disk_low(&self) -> bool {
        self.is_disk_low.load(Ordering::Relaxed)
    }

    /// Sets [`Self::is_disk_low`]. Does not affect replicated state.
    pub fn set_disk_low(&self, is_low: bool) {
        self.is_disk_low.store(is_low, Ordering::Relaxed);
    }

    /// The uncommitted payload bytes of all engines that the disks can absorb.
    pub(crate) fn burst_bytes_max(&self) -> u64 {
        self.burst_bytes_max.load(Ordering::Relaxed)
    }

    /// Limits the engines' uncommitted payload bytes. Does not affect replicated state.
    pub fn set_burst_bytes_max(&self, bytes: u64) {
        self.burst_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Records the process start time, used as the enqueue time of messages from a snapshot.
    pub fn set_started_at(&self, now: Millis) {
        self.started_at.store(Since::at(now).0, Ordering::Relaxed);
    }

    pub(super) fn started_at(&self) -> Since {
        Since(self.started_at.load(Ordering::Relaxed))
    }

    /// Sets whether a local trace needs dropped deliveries. Does not affect replicated state.
    pub(crate) fn set_traced(&self, is_traced: bool) {
        self.is_traced.store(is_traced, Ordering::Relaxed);
    }

    /// Whether a feed or a trace needs each dropped delivery.
    pub(super) fn lists_undelivered(&self) -> bool {
        self.is_traced.load(Ordering::Relaxed) || self.feeds.matches_topic(super::UNDELIVERED_TOPIC)
    }

    /// Whether the feature is enabled, as of the last applied entry.
    pub(super) fn has_feature(&self, feature: Feature) -> bool {
        feature.is_enabled_at(self.feature_level.load(Ordering::Relaxed))
    }

    /// Whether the feature level is high enough to propose entries, take snapshots and serve clients.
    #[must_use]
    pub fn has_reached_floor(&self) -> bool {
        self.feature_level.load(Ordering::Relaxed) >= FEATURE_LEVEL_FLOOR
    }

    /// The limits adjusted for the cluster's feature level.
    pub(super) fn effective_limits(&self, limits: SessionLimits) -> SessionLimits {
        SessionLimits {
            has_long_queues: self.has_feature(Feature::LongQueues),
            has_bounded_searches: self.has_feature(Feature::BoundedSearches),
            ..limits
        }
    }

    /// Applies an entry that raises the feature level.
    pub(crate) fn raise_feature_level(&self, level: u16) {
        // Only a new cluster skips all earlier levels.
        let is_new = self.feature_level.load(Ordering::Relaxed) <= FEATURE_LEVEL_FIRST;
        if is_new && Feature::DeviceRegistry.is_enabled_at(level) {
            self.devices.mark_as_default();
        }
        self.set_feature_level(level);
    }

    /// Sets the cluster's feature level.
    pub fn set_feature_level(&self, level: u16) {
        self.feature_level.store(level, Ordering::Relaxed);
        self.publish_totals(&self.bookkeeping());
    }

    /// Whether this node's view of durable subscriptions is confirmed as current at `now`. Always
    /// true unless [`Self::require_confirmation`] was called.
    #[must_use]
    pub fn is_confirmed_at(&self, now: Millis) -> bool {
        now.0 < self.confirmed_until.load(Ordering::Acquire)
    }

    /// Whether this is the only replica, which needs no confirmation.
    #[must_use]
    pub fn is_only_replica(&self) -> bool {
        self.confirmed_until.load(Ordering::Acquire) == u64::MAX
    }

    /// Marks this replica as current until at least `until`.
    pub fn confirm_until(&self, until: Millis) {
        self.confirmed_until.fetch_max(until.0, Ordering::AcqRel);
    }

    /// Marks this replica as unconfirmed until the next [`Self::confirm_until`].
    pub fn require_confirmation(&self) {
        self.confirmed_until.store(0, Ordering::Release);
    }

    /// The session totals.
    #[must_use]
    pub fn totals(&self) -> SessionTotals {
        let control = self.bookkeeping();
        let (delayed_messages, delayed_bytes) = control.delayed.totals();
        let idempotency_keys = control.keys.len() as u64;
        let Load { count: messages, bytes } = control.queues.queued;
        SessionTotals {
            messages,
            bytes,
            delayed_messages,
            delayed_bytes,
            idempotency_keys,
            ..control.totals
        }
    }

    /// Messages queued in all sessions after the last batch.
    #[must_use]
    pub fn queued_messages(&self) -> u64 {
        self.queued_messages.load(Ordering::Relaxed)
    }

    /// Their bytes. Below feature level 10, a message counts in each session.
    #[must_use]
    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// What they count towards the total queue limits.
    #[must_use]
    pub fn queue_use(&self) -> Load {
        self.queue_use_with(Load::default())
    }

    /// The same after more messages.
    pub(super) fn queue_use_with(&self, more: Load) -> Load {
        let all = Load { count: self.queued_messages(), bytes: self.queued_bytes() } + more;
        if self.has_feature(Feature::Reserves) { cost(all.count, all.bytes) } else { all }
    }

    /// Whether the total limit leaves room in any queue for a message of this size.
    pub(crate) fn has_queue_capacity(&self, limit: Load, bytes: u64) -> bool {
        let budget = Budget { used: self.queue_use_with(Load::one(bytes)), limit };
        budget.is_within_limit() || self.has_feature(Feature::Reserves) && !budget.is_exhausted()
    }

    pub(super) fn publish_totals(&self, control: &Bookkeeping) {
        let bytes = match self.has_feature(Feature::Reserves) {
            true => {
                *lock(&self.team_uses) = control.queues.teams.measure();
                control.queues.payload_bytes() + control.broadcasts.payload_bytes(&control.queues)
            }
            false => control.queues.queued.bytes,
        };
        self.queued_messages.store(control.queues.queued.count, Ordering::Relaxed);
        self.queued_bytes.store(bytes, Ordering::Relaxed);
        self.has_broadcast_backlog.store(control.broadcasts.is_half_full(), Ordering::Relaxed);
        self.has_unvalidated.store(!control.delayed.unvalidated().is_empty(), Ordering::Release);
    }

    /// The next deadline of a will, delayed message, work batch or expiry, if any.
    #[must_use]
    pub fn next_due(&self) -> Option<Millis> {
        if self.bookkeeping().has_pending_work() {
            return Some(Millis(0));
        }
        let keys = self.bookkeeping().keys.next_due();
        let orphans = lock(&self.orphans).next_due();
        let devices = self.devices.lock().next_due();
        let due = [keys, orphans, devices, self.sessions.next_due(), self.streams.next_due()];
        due.into_iter().flatten().chain(self.bookkeeping().delayed.next_due()).min()
    }

    /// The processes with attached sessions, wills, devices or feed members, unless known to have ended.
    #[must_use]
    pub fn processes(&self) -> Vec<(NodeId, u64)> {
        let mut processes = self.feeds.processes();
        let control = self.bookkeeping();
        processes
            .extend(control.connected.keys().filter(|it| !control.cleanups.is_detaching(**it)));
        processes
            .extend(self.wills.lock().live_workers().map(|holder| (holder.node, holder.start)));
        processes
            .extend(self.devices.lock().live_workers().map(|holder| (holder.node, holder.start)));
        processes.extend(self.consumers.lock().groups.processes());
        processes.sort_unstable();
        processes.dedup();
        processes
    }

    /// The start counter and sequence number of a node's last applied batch, or zeros.
    #[must_use]
    pub fn last_proposal_of(&self, node: NodeId) -> (u64, u64) {
        self.bookkeeping().proposers.get(&node).map_or((0, 0), |it| (it.start, it.last))
    }

    pub(super) fn bookkeeping(&self) -> MutexGuard<'_, Bookkeeping> {
        lock(&self.bookkeeping)
    }

    /// Adds a session that has no Subscriptions.
    pub(super) fn insert(&self, control: &mut Bookkeeping, record: Arc<SessionRecord>) {
        control.add_session(&record);
        self.sessions.shard(record.client_id.as_str()).insert(record);
    }

    /// Removes a session and all state derived from it.
    pub(super) fn remove(
        &self,
        control: &mut Bookkeeping,
        client_id: &str,
    ) -> Option<Arc<SessionRecord>> {
        let number = shard_of(client_id);
        let mut shard = self.sessions.shard_at(number);
        let slot = shard.slot_of(client_id)?;
        let mut has_changed = false;
        for ended in shard.table.at(slot)?.subscriptions.iter() {
            has_changed |=
                self.sessions.write_index().remove(&shard.table, Place::new(number, slot), ended);
        }
        if has_changed {
            self.sessions.index_changed();
        }
        let record = shard.remove(slot)?;
        self.consumers.lock().on_session_ended(client_id);
        lock(&self.sessions.windows).take(&record.client_id);
        control.totals.sessions -= 1;
        control.queues.users.remove(record.owner(), Load::one(0));
        control.remove_connected(record.holder);
        if record.holder.is_none() {
            control.remove_offline(&record);
        }
        control.queues.update_totals(record.load(), Load::default());
        control.broadcasts.on_session_ended(&record.client_id);
        Some(record)
    }
}

/// Each group's previous recipient.
pub(super) type Turns = crate::sorted_list::Sorted<(Arc<str>, SessionKey)>;

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
