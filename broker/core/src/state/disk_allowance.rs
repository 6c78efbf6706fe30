//! Limits the disk space that clients take with sessions, subscriptions and wills. See ADR 20.
//!
//! A request is charged before it is proposed. Charges are later reduced to the state's actual
//! growth, so a reconnect that leaves nothing behind is free. Nothing here is replicated.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use super::{ReplicatedState, lock};

/// The accounted size of a session, will or stream reader, excluding its text.
pub(crate) const ENTRY_BYTES: u64 = 256;

/// The accounted size of a subscription.
pub(crate) const fn subscription_bytes(filter: &str) -> u64 {
    filter.len() as u64 + 16
}

/// One request may take this fraction of what is left, so large ones cannot lock out small ones.
const REQUEST_SHARE: u64 = 4;

/// What a request needs disk space for. Earlier variants are rejected first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskUse {
    /// A queued copy of a retained or stream message.
    Copy,
    /// A will, a subscription or an enrolment.
    Device,
    /// A new durable session, which may belong to a consumer.
    Session,
    /// A known consumer, or a `$CONTROL` command.
    Priority,
}

impl DiskUse {
    /// The cluster-wide use of the reserve at which it is rejected.
    const fn limit(self) -> u64 {
        match self {
            Self::Copy => 512 << 10,
            Self::Device => 1_024 << 10,
            Self::Session => 1_280 << 10,
            Self::Priority => 1_536 << 10,
        }
    }
}

#[derive(Debug, Default)]
struct Account {
    /// The brokers that share the limits; 0 before the first measurement.
    brokers: u64,
    /// Added to each limit: free space, or metadata removed under disk pressure.
    extra: u64,
    /// The metadata bytes when disk pressure began, and the fewest message bytes since.
    baseline: Option<(u64, u64)>,
    growth: u64,
    /// Charges before and since the last [`DiskAllowance::refund_unused`].
    settled: u64,
    recent: u64,
}

/// A broker's share of the disk reserve.
#[derive(Debug, Default)]
pub struct DiskAllowance {
    account: Mutex<Account>,
    is_in_reserve: AtomicBool,
    record_bytes: AtomicU64,
    will_bytes: Arc<AtomicU64>,
}

/// Disk space for an unreplicated will. Released on drop.
#[derive(Debug)]
pub(crate) struct WillSpace(Arc<AtomicU64>, u64);

impl Drop for WillSpace {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

impl DiskAllowance {
    /// Charges a request. Returns false if it must be rejected.
    #[must_use]
    pub fn try_charge(&self, purpose: DiskUse, bytes: u64) -> bool {
        let mut account = lock(&self.account);
        let limit = (purpose.limit() + account.extra).checked_div(account.brokers);
        let left = limit.unwrap_or(u64::MAX).saturating_sub(account.settled + account.recent);
        let fits = bytes <= left / REQUEST_SHARE;
        account.recent += if fits { bytes } else { 0 };
        fits
    }

    /// Whether a message can be copied to a session's queue.
    pub(crate) fn try_charge_copy(&self, bytes: usize) -> bool {
        !self.is_in_reserve() || self.try_charge(DiskUse::Copy, bytes as u64)
    }

    /// Refunds unused charges from before the previous call, which have had time to commit.
    pub fn refund_unused(&self) {
        let mut account = lock(&self.account);
        account.settled = account.settled.min(account.growth) + std::mem::take(&mut account.recent);
    }

    /// Whether the quorum has only its reserve left.
    #[must_use]
    pub fn is_in_reserve(&self) -> bool {
        self.is_in_reserve.load(Relaxed)
    }

    /// Accounts for a change in the records' size.
    pub fn add_record_bytes(&self, bytes: i64) {
        self.record_bytes.fetch_add(bytes.cast_unsigned(), Relaxed);
    }

    /// The space needed to publish this broker's unreplicated wills.
    #[must_use]
    pub fn will_bytes(&self) -> u64 {
        self.will_bytes.load(Relaxed)
    }

    pub(crate) fn reserve_for_will(&self, bytes: u64) -> WillSpace {
        self.will_bytes.fetch_add(bytes, Relaxed);
        WillSpace(Arc::clone(&self.will_bytes), bytes)
    }
}

impl ReplicatedState {
    /// This broker's share of the disk reserve.
    #[must_use]
    pub const fn allowance(&self) -> &DiskAllowance {
        &self.allowance
    }

    /// The approximate snapshot size of sessions, subscriptions, wills, consumers and records.
    #[must_use]
    pub fn metadata_bytes(&self) -> u64 {
        let consumers = self.consumers.lock().bytes();
        let records = self.allowance.record_bytes.load(Relaxed);
        self.sessions.metadata_bytes() + self.wills.totals().1 + consumers + records
    }

    /// Updates the allowance. `headroom` is the quorum's free space beyond its reserve, if any.
    pub fn measure_allowance(&self, headroom: Option<u64>, brokers: usize, retained_bytes: u64) {
        let wills = self.allowance.will_bytes();
        let spare = headroom.and_then(|bytes| bytes.checked_sub(wills));
        let stored = spare.is_none().then(|| {
            let queued = self.queued_bytes() + self.feeds().totals().1 + self.streams().totals().1;
            (self.metadata_bytes() + wills, queued + retained_bytes)
        });
        self.allowance.is_in_reserve.store(spare.is_none(), Relaxed);
        let mut account = lock(&self.allowance.account);
        account.brokers = brokers.max(1) as u64;
        let Some((metadata, messages)) = stored else {
            // Metadata is written to the log, and to consecutive snapshots.
            (account.baseline, account.growth, account.extra) = (None, 0, spare.unwrap_or(0) / 4);
            return;
        };
        // Removed messages earn no credit, because they stay on disk until a compaction.
        let (before, fewest) = account.baseline.unwrap_or((metadata, messages));
        let after = metadata + messages.saturating_sub(fewest);
        account.baseline = Some((before, fewest.min(messages)));
        (account.growth, account.extra) =
            (after.saturating_sub(before), before.saturating_sub(after));
    }
}
