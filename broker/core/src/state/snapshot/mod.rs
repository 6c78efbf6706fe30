//! Snapshots of the replicated state, and their encoding. Pure.
//!
//! Layout, little endian: `[u32 length][control][u64 sessions]`, then per session `[u32 messages]`,
//! the messages that no earlier session has, in file format (`message_store/message_format.rs`), and `[u32
//! length][session]`, with its claim from feature level 3. Queues refer to messages by global
//! index. Delayed messages follow: `[u64 last number][u64 messages]`, then per message `[u32
//! length][message]`. Length-prefixed parts are postcard. Level 5 appends the feeds (`feeds.rs`),
//! and level 7 `[u32 length][broadcasts][u32 length][cleanups]` and the wills (`wills/table.rs`).
//! Level 8 adds the streams (`streams/snapshot.rs`) and their readers, and `[u32
//! length][idempotency keys]` before the wills. Level 9 appends `[u32 length][orphans][u32
//! length][windows of busy members][u32 length][schedules of consumer groups]`, and the
//! device registry (`devices/table.rs`). Level 10 appends `[u32 length][origins of consumer groups]
//! [u32 length][orphaned users and downtime]`.
//!
//! With links, a session has no preceding messages and an empty queue. The actual queue follows it
//! (`segment_links.rs`).

mod damaged_messages;
mod feeds;
mod legacy;
mod portable_sessions;
mod read;
mod segment_links;
mod session_format;
mod write;

use std::sync::Arc;
use std::task::Waker;

use super::bookkeeping::Bookkeeping;
use super::consumer_groups::ConsumerState;
use super::delayed::Delayed;
use super::devices::DeviceTable;
use super::feeds::FeedsState;
use super::orphans::Orphans;
use super::sessions::batched_fan_out::Broadcasts;
use super::sessions::bulk_cleanup::Cleanups;
use super::sessions::shard::Shard;
use super::sessions::subscription_index::{Index, Place};
use super::sessions::table::Records;
use super::streams::StreamsState;
use super::wills::Wills;
use super::{Garbage, ReplicatedState, SessionTotals, lock};
use crate::state::sessions::Windows;
use broker_policy::team::Quotas;

pub use damaged_messages::{DamageScan, DamagedMessage, Loss, MessageAddress};
pub use portable_sessions::PlainSession;
use session_format::ControlForm;

/// The replicated state as of one moment: cheap to take, expensive to write.
#[derive(Debug, Clone, Default)]
pub struct ReplicatedSnapshot {
    bookkeeping: ControlForm,
    records: Records,
    delayed: Delayed,
    keys: super::idempotency::Keys,
    broadcasts: Broadcasts,
    cleanups: Cleanups,
    feeds: FeedsState,
    pub(crate) streams: StreamsState,
    pub(crate) orphans: Orphans,
    pub(crate) downtime: super::sessions::downtime::Downtime,
    consumers: ConsumerState,
    wills: Wills,
    windows: Windows,
    devices: DeviceTable,
}

/// A snapshot with its indexes rebuilt.
#[derive(Debug)]
pub(crate) struct PreparedSnapshot {
    bookkeeping: Bookkeeping,
    shards: Vec<Shard>,
    index: Index,
    orphans: Orphans,
    feeds: FeedsState,
    streams: StreamsState,
    consumers: ConsumerState,
    wills: Wills,
    windows: Windows,
    devices: DeviceTable,
}

impl ReplicatedState {
    /// The state as of now.
    pub(crate) fn snapshot(&self) -> ReplicatedSnapshot {
        let control = self.bookkeeping();
        let index = self.sessions.read_index();
        let form = ControlForm {
            attachments: control.attachments,
            proposers: control.proposers.clone(),
            turns: index.last_picks.clone(),
        };
        let (delayed, broadcasts) = (control.delayed.clone(), control.broadcasts.clone());
        drop(index);
        let records =
            Records(Arc::new(std::array::from_fn(|at| self.sessions.shard_at(at).table.clone())));
        let feeds = self.feeds().state().clone();
        let orphans = lock(&self.orphans).clone();
        ReplicatedSnapshot {
            bookkeeping: form,
            orphans,
            records,
            delayed,
            keys: control.keys.clone(),
            broadcasts,
            cleanups: control.cleanups.clone(),
            downtime: control.downtime.clone(),
            feeds,
            streams: self.streams().snapshot(),
            consumers: self.consumers.lock().clone(),
            wills: self.wills.lock().clone(),
            devices: self.devices.lock().clone(),
            windows: lock(&self.sessions.windows).clone(),
        }
    }

    /// Builds the input of [`Self::swap`]. Slow, but locks no session.
    pub(crate) fn prepare(
        &self,
        snapshot: ReplicatedSnapshot,
        quotas: &Quotas,
    ) -> PreparedSnapshot {
        let ControlForm { attachments, proposers, turns } = snapshot.bookkeeping;
        let ReplicatedSnapshot { delayed, broadcasts, cleanups, keys, downtime, .. } = snapshot;
        let empty = Bookkeeping::default();
        let mut bookkeeping = Bookkeeping {
            attachments,
            proposers,
            delayed,
            broadcasts,
            cleanups,
            keys,
            downtime,
            ..empty
        };
        bookkeeping.queues.teams.update_quotas(quotas);
        let (mut index, mut shards) = (Index::new(self.seed), Vec::new());
        for (number, mut table) in Arc::unwrap_or_clone(snapshot.records.0).into_iter().enumerate()
        {
            for slot in Vec::from_iter(table.slots_after(None)) {
                let Some(record) = table.at(slot) else { continue };
                bookkeeping.add_session(record);
                bookkeeping.queues.teams.add_session(record);
                for message in record.queue.iter().filter_map(|entry| entry.stored()) {
                    bookkeeping.queues.add_entries(message, 1, message.is_shared());
                }
                for at in 0..record.subscriptions.len() {
                    index.add(&mut table, Place::new(number, slot), at);
                }
            }
            shards.push(Shard::new(self.seed, table));
        }
        for (key, last) in turns.iter().filter(|(key, _)| index.groups.contains_key(key)) {
            index.last_picks.set(key, last.clone());
        }
        let ReplicatedSnapshot { orphans, feeds, streams, consumers, wills, windows, .. } =
            snapshot;
        PreparedSnapshot {
            bookkeeping,
            shards,
            index,
            orphans,
            feeds,
            streams,
            consumers,
            wills,
            windows,
            devices: snapshot.devices,
        }
    }

    /// Replaces the state and returns the old one. Concurrent route lookups see the old routes.
    pub(crate) fn swap(&self, prepared: PreparedSnapshot) -> Garbage {
        let PreparedSnapshot { mut bookkeeping, mut shards, mut index, mut wills, .. } = prepared;
        let mut current = self.bookkeeping();
        let SessionTotals { operations, full, expired, .. } = current.totals;
        bookkeeping.totals = SessionTotals { operations, full, expired, ..bookkeeping.totals };
        self.publish_totals(&bookkeeping);
        std::mem::swap(&mut *current, &mut bookkeeping);
        for (number, shard) in shards.iter_mut().enumerate() {
            std::mem::swap(&mut *self.sessions.shard_at(number), shard);
        }
        std::mem::swap(&mut *self.sessions.write_index(), &mut index);
        std::mem::swap(&mut *self.wills.lock(), &mut wills);
        self.sessions.index_changed();
        drop(current);
        bookkeeping
            .validation_waker
            .take()
            .into_iter()
            .chain(bookkeeping.work_waker.take())
            .for_each(Waker::wake);
        *lock(&self.orphans) = prepared.orphans;
        *lock(&self.sessions.windows) = prepared.windows;
        let reading = std::mem::replace(&mut *self.consumers.lock(), prepared.consumers);
        let streams = self.streams().replace(prepared.streams, self.feeds());
        let feeds = self.feeds().replace(prepared.feeds);
        let devices = self.devices.replace(prepared.devices);
        Box::new((bookkeeping, shards, index, wills, streams, reading, feeds, devices))
    }

    /// Replaces the state with a snapshot.
    #[cfg(test)]
    pub(crate) fn install(&self, snapshot: ReplicatedSnapshot) {
        let quotas = self.bookkeeping().queues.teams.quotas().clone();
        self.swap(self.prepare(snapshot, &quotas));
    }
}
