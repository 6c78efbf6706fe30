//! Reads durable sessions. Their messages stay in the file. Pure.

use std::sync::Arc;

use bytes::Buf;

use super::form::{ClaimedForm, record_of};
use super::{Records, ReplicatedSnapshot};
use crate::cluster_state::Feature;
use crate::state::consumer_groups::Reading;
use crate::state::delayed::Delayed;
use crate::state::sessions::record::SessionRecord;
use crate::stored::{RangeReader, Source};

impl ReplicatedSnapshot {
    /// Reads what [`Self::write`] wrote at this feature level, and leaves what is behind it. `None` for
    /// anything else.
    pub(crate) fn read(
        reader: &mut RangeReader<'_>,
        source: &mut Source<'_>,
        feature_level: u16,
    ) -> Option<Self> {
        let control = reader.take_part()?;
        let count = reader.take(8)?.get_u64_le();
        let mut messages = Vec::new();
        let mut records = Records::default();
        for _ in 0..count {
            let new = reader.take(4)?.get_u32_le();
            for _ in 0..new {
                messages.push(source.take_message(reader)?);
            }
            let mut record = match Feature::Claims.is_in(feature_level) {
                true => {
                    let ClaimedForm { session, claim } = reader.take_part()?;
                    SessionRecord { claim, ..record_of(session, &messages)? }
                }
                false => record_of(reader.take_part()?, &messages)?,
            };
            if source.has_links() {
                super::linked::read(&mut record, reader, source)?;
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
        let mut feeds = match Feature::Feeds.is_in(feature_level) {
            true => super::feeds::read(reader, source)?,
            false => Default::default(),
        };
        let broadcasts = match Feature::Broadcasts.is_in(feature_level) {
            true => reader.take_part()?,
            false => Default::default(),
        };
        let sweeps = match Feature::Sweeps.is_in(feature_level) {
            true => reader.take_part()?,
            false => Default::default(),
        };
        let keys = match Feature::IdempotencyKeys.is_in(feature_level) {
            true => reader.take_part()?,
            false => Default::default(),
        };
        let wills = match Feature::KeptWills.is_in(feature_level) {
            true => crate::state::wills::Wills::read(reader)?,
            false => Default::default(),
        };
        let (streams, reading) = match Feature::Streams.is_in(feature_level) {
            true => {
                let streams = crate::state::streams::StreamsState::read(reader, source)?;
                super::feeds::read_places(&mut feeds, reader)?;
                (streams, Reading::read(reader)?)
            }
            false => Default::default(),
        };
        Some(Self {
            control,
            records,
            delayed,
            keys,
            broadcasts,
            sweeps,
            feeds,
            streams,
            reading,
            wills,
        })
    }
}
