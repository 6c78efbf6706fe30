//! Timed work, driven by cluster time: broadcasts, bulk cleanups, delayed wills and
//! messages, session expiry, orphans, devices and stream retention.

use super::sessions::detach::take_will;
use super::sessions::record::SPAN_MAX;
use super::{Applier, OperationOutcome, SHARDS};
use crate::cluster_state::Feature;
use crate::loss_reason::LossReason;
use crate::types::Millis;

impl Applier<'_> {
    pub(super) fn expire(&mut self, sessions_max: u32) -> OperationOutcome {
        self.expire_orphans();
        self.expire_devices();
        self.store.streams().trim(self.now);
        let has_both =
            !self.bookkeeping.broadcasts.is_empty() && !self.bookkeeping.cleanups.is_empty();
        let is_short = self.store.has_feature(Feature::ShortBatches);
        let share = self.store.batch_budget() >> (u8::from(has_both) + u8::from(is_short));
        self.advance_broadcasts(share);
        self.advance_cleanup(share);
        self.bookkeeping.keys.expire(self.now, super::idempotency::REMOVED_BY_EXPIRE);
        let end = match self.store.has_feature(Feature::Sweeps) {
            true => self.bookkeeping.work.total + self.store.batch_budget() / 2,
            false => u64::MAX,
        };
        let mut left = sessions_max - self.publish_delayed(sessions_max, end);
        for number in 0..SHARDS {
            while left > 0 && self.bookkeeping.work.total < end {
                let due = self.store.sessions.shard_at(number).first_due_session(self.now);
                let Some(key) = due else { break };
                left -= 1;
                self.remove_if_cleanup_pending(key.as_str());
                self.exclude_downtime(key.as_str());
                let (now, mut will, mut is_over) = (self.now, None, false);
                self.store.sessions.shard_at(number).change(key.as_str(), |record| {
                    if record.will_at <= now {
                        record.will_at = Millis::NEVER;
                        will = take_will(record);
                    }
                    is_over = record.expires_at <= now;
                    if is_over && !record.is_remnant() {
                        self.bookkeeping.totals.expired += 1;
                        // Shared subscription messages are reassigned to other members.
                        let own = record
                            .queue
                            .iter()
                            .take(SPAN_MAX)
                            .filter(|entry| entry.share().is_none());
                        let messages = own.filter_map(|entry| entry.message());
                        self.applied.record_undelivered(now, record, messages, LossReason::Expired);
                    }
                });
                if let Some(will) = will {
                    self.publish_will(will);
                }
                if is_over {
                    self.end_session(key.as_str());
                }
            }
        }
        OperationOutcome::Done
    }
}
