//! The legacy snapshot layout of durable sessions, used up to feature level 1. All messages precede
//! the sessions: `[u64 messages]`, then per message `[u32 length][message]`. Pure.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;

use super::session_format::record_of;
use super::{Records, ReplicatedSnapshot};
use crate::message_store::{Cache, MessageStore};
use crate::router::Message;
use crate::state::delayed::Delayed;

impl ReplicatedSnapshot {
    /// Reads the sessions, leaving trailing bytes. The first versions had no delayed messages.
    pub(crate) fn decode_legacy(bytes: &mut Bytes, has_delayed: bool) -> Option<Self> {
        let bookkeeping = decode_value(bytes)?;
        let count = bytes.try_get_u64_le().ok()?;
        let (cache, mut messages) = (Cache::default(), Vec::new());
        for _ in 0..count {
            messages.push(cache.keep(Arc::new(decode_value::<Message>(bytes)?)));
        }
        let count = bytes.try_get_u64_le().ok()?;
        let mut records = Records::default();
        for _ in 0..count {
            records.push(Arc::new(record_of(decode_value(bytes)?, &messages)?));
        }
        let delayed = match has_delayed {
            true => decode_delayed(bytes)?,
            false => Delayed::default(),
        };
        Some(Self { bookkeeping, records, delayed, ..Self::default() })
    }
}

fn decode_delayed(bytes: &mut Bytes) -> Option<Delayed> {
    let last = bytes.try_get_u64_le().ok()?;
    let count = bytes.try_get_u64_le().ok()?;
    let mut held = Vec::new();
    for _ in 0..count {
        held.push(decode_value(bytes)?);
    }
    Some(Delayed::from_parts(last, held))
}

fn decode_value<T: DeserializeOwned>(bytes: &mut Bytes) -> Option<T> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    if length > bytes.remaining() {
        return None;
    }
    postcard::from_bytes(&bytes.split_to(length)).ok()
}
