//! What is due, by the clock of whoever proposes to look: broadcasts, delayed wills and messages, and
//! Session Expiry.

use super::apply::Applying;
use super::batch::OperationOutcome;
use super::leave::take_will;
use super::{Loss, SHARDS};
use crate::types::Millis;

impl Applying<'_> {
    pub(super) fn expire(&mut self, sessions_max: u32) -> OperationOutcome {
        self.spread();
        let mut left = sessions_max - self.publish_delayed(sessions_max);
        for number in 0..SHARDS {
            while left > 0 {
                let due = self.store.shard_at(number).due(self.now);
                let Some(key) = due else { break };
                left -= 1;
                let (now, mut will, mut is_over) = (self.now, None, false);
                self.store.shard_at(number).change(key.as_str(), |record| {
                    if record.will_at <= now {
                        record.will_at = Millis::NEVER;
                        will = take_will(record);
                    }
                    is_over = record.expires_at <= now;
                    if is_over {
                        // Messages of groups go to other members.
                        let own = record.queue.iter().filter(|entry| entry.share().is_none());
                        let messages = own.filter_map(|entry| entry.message.as_ref());
                        self.applied.note_undelivered(now, record, messages, Loss::Expired);
                    }
                });
                if let Some(will) = will {
                    self.publish_will(will);
                }
                if is_over {
                    self.control.totals.expired += 1;
                    self.end_session(key.as_str());
                }
            }
        }
        OperationOutcome::Done
    }
}
