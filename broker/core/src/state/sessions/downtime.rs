//! Keeps the cluster's downtime from counting towards the broker's cap on session expiry.
//! Deterministic.

use serde::{Deserialize, Serialize};

use crate::state::Applier;
use crate::types::Millis;

/// A shorter time without batches is a restart, and would only displace an outage from the list.
const OUTAGE_MILLIS_MIN: u64 = 10 * 60_000;
const OUTAGES_MAX: usize = 16;

/// The periods in which the cluster was down. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Downtime {
    last_batch: Option<Millis>,
    /// The start and end of each, the oldest first.
    outages: Vec<(Millis, Millis)>,
}

impl Downtime {
    /// Notes a batch. If it is the first of its process, the time since the last was an outage.
    #[inline]
    pub(in crate::state) fn record_batch(&mut self, now: Millis, is_first: bool) {
        if is_first
            && let Some(last) = self.last_batch.filter(|it| now.since(*it) >= OUTAGE_MILLIS_MIN)
        {
            self.outages.drain(..usize::from(self.outages.len() == OUTAGES_MAX));
            self.outages.push((last, now));
        }
        self.last_batch = self.last_batch.max(Some(now));
    }

    /// Makes the time until the next batch count as uptime.
    pub(crate) const fn clear_last_batch(&mut self) {
        self.last_batch = None;
    }

    fn millis_since(&self, since: Millis) -> u64 {
        self.outages.iter().map(|(start, end)| end.since(since.max(*start))).sum()
    }
}

impl Applier<'_> {
    /// Extends an offline session by the downtime since its client left, if the cap applies to it.
    pub(in crate::state) fn exclude_downtime(&self, client_id: &str) {
        let (downtime, cap) = (&self.bookkeeping.downtime, self.limits.expiry_max_seconds);
        if downtime.outages.is_empty() {
            return;
        }
        self.store.sessions.shard(client_id).change(client_id, |record| {
            if record.expires_at > self.now || record.expiry_seconds < cap || record.is_remnant() {
                return;
            }
            let left_at = Millis(
                record.expires_at.0.saturating_sub(u64::from(record.expiry_seconds) * 1_000),
            );
            let seconds = u64::from(cap) + downtime.millis_since(left_at) / 1_000;
            record.expiry_seconds =
                record.expiry_seconds.max(seconds.try_into().unwrap_or(u32::MAX));
            record.expires_at = left_at.plus_seconds(record.expiry_seconds);
        });
    }
}
