//! Decodes the replicated state from a snapshot. Queued messages stay in the file. Pure.

use std::sync::Arc;

use bytes::Buf;

use super::session_format::{ClaimedForm, record_of};
use super::{ConsumerState, Delayed, Records, ReplicatedSnapshot, StreamsState, Wills};
use crate::cluster_state::Feature;
use crate::message_store::{RangeReader, Source};
use crate::state::sessions::record::SessionRecord;

impl ReplicatedSnapshot {
    /// Reads the output of [`Self::write`] for this feature level, leaving trailing bytes. Returns
    /// `None` if it is invalid.
    pub(crate) fn read(
        reader: &mut RangeReader<'_>,
        source: &mut Source<'_>,
        feature_level: u16,
    ) -> Option<Self> {
        let bookkeeping = reader.take_part()?;
        let count = reader.take(8)?.get_u64_le();
        let mut messages = Vec::new();
        let mut records = Records::default();
        for _ in 0..count {
            let new = reader.take(4)?.get_u32_le();
            for _ in 0..new {
                messages.push(source.take_message(reader)?);
            }
            let mut record = match Feature::Claims.is_enabled_at(feature_level) {
                true => {
                    let ClaimedForm { session, claim } = reader.take_part()?;
                    SessionRecord { claim, ..record_of(session, &messages)? }
                }
                false => record_of(reader.take_part()?, &messages)?,
            };
            if source.has_links() {
                super::segment_links::read(&mut record, reader, source)?;
            }
            records.push(Arc::new(record));
        }
        let last = reader.take(8)?.get_u64_le();
        let count = reader.take(8)?.get_u64_le();
        let mut held = Vec::new();
        for _ in 0..count {
            held.push(reader.take_part()?);
        }
        let delayed = Delayed::from_parts(last, held);
        let mut snapshot = Self { bookkeeping, records, delayed, ..Self::default() };
        if Feature::Feeds.is_enabled_at(feature_level) {
            snapshot.feeds = super::feeds::read(reader, source)?;
        }
        if Feature::Broadcasts.is_enabled_at(feature_level) {
            snapshot.broadcasts = reader.take_part()?;
        }
        if Feature::Sweeps.is_enabled_at(feature_level) {
            snapshot.cleanups = reader.take_part()?;
        }
        if Feature::IdempotencyKeys.is_enabled_at(feature_level) {
            snapshot.keys = reader.take_part()?;
        }
        if Feature::KeptWills.is_enabled_at(feature_level) {
            snapshot.wills = Wills::read(reader)?;
        }
        if Feature::Streams.is_enabled_at(feature_level) {
            snapshot.streams = StreamsState::read(reader, source)?;
            super::feeds::read_positions(&mut snapshot.feeds, reader)?;
            snapshot.consumers = ConsumerState::read(reader)?;
        }
        if Feature::Orphans.is_enabled_at(feature_level) {
            snapshot.orphans = reader.take_part()?;
        }
        if Feature::WorkQueues.is_enabled_at(feature_level) {
            snapshot.windows = reader.take_part()?;
        }
        if Feature::GroupBackoff.is_enabled_at(feature_level) {
            snapshot.consumers.groups.set_schedules(reader.take_part()?);
        }
        if Feature::DeviceRegistry.is_enabled_at(feature_level) {
            snapshot.devices = super::DeviceTable::read(reader)?;
        }
        if Feature::Reserves.is_enabled_at(feature_level) {
            snapshot.consumers.groups.set_origins(reader.take_part()?);
        }
        if Feature::Dormancy.is_enabled_at(feature_level) {
            (snapshot.orphans.users, snapshot.downtime) = reader.take_part()?;
        }
        Some(snapshot)
    }
}
