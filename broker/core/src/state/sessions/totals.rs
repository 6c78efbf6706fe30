//! How much one shard holds. Pure.

use crate::state::{SHARDS, SessionStore};

/// How much one shard holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShardTotals {
    /// Sessions.
    pub sessions: u64,
    /// Those whose client is connected somewhere.
    pub connected: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Messages that wait or are on their way.
    pub messages: u64,
    /// Their bytes, counted in each session.
    pub bytes: u64,
}

impl SessionStore {
    /// How much each shard holds, by its number. It reads every session, in short steps.
    pub fn shard_totals(&self) -> impl ExactSizeIterator<Item = ShardTotals> + '_ {
        let mut all = [ShardTotals::default(); SHARDS];
        self.scan(|number, _, record| {
            let totals = &mut all[number];
            totals.sessions += 1;
            totals.connected += u64::from(record.holder.is_some());
            totals.subscriptions += record.subscriptions.len() as u64;
            totals.messages += record.messages;
            totals.bytes += record.bytes;
        });
        all.into_iter()
    }
}
