//! Installs a snapshot in two steps: a long one on any thread, and a swap. Pure.

use std::sync::Arc;
use std::task::Waker;

use super::consumer_groups::Reading;
use super::control::{Control, SessionTotals};
use super::sessions::index::{Index, Place};
use super::sessions::shard::Shard;
use super::sessions::table::Records;
use super::store::{ReplicatedState, Turns};
use super::wills::Wills;
use super::work::Garbage;
use crate::state::feeds::FeedsState;
use crate::state::streams::StreamsState;

/// A snapshot with its indexes rebuilt.
#[derive(Debug)]
pub(crate) struct PreparedSnapshot {
    control: Control,
    shards: Vec<Shard>,
    index: Index,
    feeds: FeedsState,
    streams: StreamsState,
    reading: Reading,
    wills: Wills,
}

impl PreparedSnapshot {
    pub(super) fn new(
        seed: u64,
        mut control: Control,
        records: Records,
        turns: Turns,
        (feeds, streams, reading): (FeedsState, StreamsState, Reading),
        wills: Wills,
    ) -> Self {
        let (mut index, mut shards) = (Index::new(seed), Vec::new());
        for (number, mut table) in Arc::unwrap_or_clone(records.0).into_iter().enumerate() {
            for slot in Vec::from_iter(table.slots_after(None)) {
                let Some(record) = table.at(slot) else { continue };
                control.enter(record);
                for at in 0..record.subscriptions.len() {
                    index.add(&mut table, Place::new(number, slot), at);
                }
            }
            shards.push(Shard::new(seed, table));
        }
        for (key, last) in turns {
            if let Some(group) = index.groups.get_mut(&key) {
                group.last = Some(last);
            }
        }
        Self { control, shards, index, feeds, streams, reading, wills }
    }
}

impl ReplicatedState {
    /// Replaces everything, and returns the earlier state. Whoever asks for routes meanwhile gets
    /// those of before.
    pub(crate) fn swap(&self, prepared: PreparedSnapshot) -> Garbage {
        let PreparedSnapshot {
            mut control,
            mut shards,
            mut index,
            feeds,
            streams,
            reading,
            mut wills,
        } = prepared;
        let mut current = self.control();
        let SessionTotals { operations, full, expired, .. } = current.totals;
        control.totals = SessionTotals { operations, full, expired, ..control.totals };
        self.publish_totals(&control);
        std::mem::swap(&mut *current, &mut control);
        for (number, shard) in shards.iter_mut().enumerate() {
            std::mem::swap(&mut *self.sessions.shard_at(number), shard);
        }
        std::mem::swap(&mut *self.sessions.write_index(), &mut index);
        std::mem::swap(&mut *self.wills.lock(), &mut wills);
        self.sessions.index_changed();
        drop(current);
        control.judge.take().into_iter().chain(control.keeper.take()).for_each(Waker::wake);
        let reading = std::mem::replace(&mut *self.consumers.lock(), reading);
        let streams = self.streams().replace(streams, self.feeds());
        Box::new((control, shards, index, wills, streams, reading, self.feeds().replace(feeds)))
    }
}
