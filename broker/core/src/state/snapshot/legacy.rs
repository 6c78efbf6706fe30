//! The legacy snapshot layout of durable sessions, used up to feature level 1. All messages precede
//! the sessions: `[u64 messages]`, then per message `[u32 length][message]`. Pure.

use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;

use super::session_format::{form_of, record_of};
use super::write::Places;
use super::{Records, ReplicatedSnapshot};
use crate::message_store::{Cache, MessageStore, Sink};
use crate::router::Message;
use crate::state::delayed::Delayed;
use crate::state::sessions::queue_entry::Entry;

impl ReplicatedSnapshot {
    /// Writes the sessions for members that may support no newer layout.
    pub(crate) fn write_legacy(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.put_part(&self.bookkeeping)?;
        let queues = || self.records.iter().flat_map(|record| record.queue.iter());
        let messages = || queues().filter_map(Entry::stored);
        // Messages are renumbered each time, deterministically.
        let mut all = Places::default();
        let count = messages().filter(|message| all.assign_index(message).1).count();
        sink.put(&(count as u64).to_le_bytes())?;
        all = Places::default();
        for message in messages() {
            if all.assign_index(message).1 {
                sink.put_part(&*message.load().map_err(io::Error::other)?)?;
            }
        }
        all = Places::default();
        sink.put(&(self.records.len() as u64).to_le_bytes())?;
        for record in &self.records {
            let place = |entry: &Entry| entry.stored().map(|message| all.assign_index(message).0);
            let places: Vec<Option<u32>> = record.queue.iter().map(place).collect();
            sink.put_part(&form_of(record, &places))?;
        }
        self.write_delayed(sink)
    }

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

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::message_store::Sink;
    use crate::state::testing::{Machine, session};
    use crate::state::{ReplicatedSnapshot, ReplicatedState};
    use crate::types::QoS;

    #[test]
    fn sessions_round_trip_through_the_first_level_layout_wherever_messages_are_stored() {
        let mut machine = Machine::new();
        for client in ["a", "b"] {
            let attachment = machine.attach(client);
            machine.subscribe(session(client, attachment), "t/#", QoS::ExactlyOnce);
        }
        for payload in ["one", "two"] {
            machine.publish("t/x", payload, QoS::ExactlyOnce);
        }
        machine.restore();
        let mut bytes = Vec::new();
        machine.store.snapshot().write_legacy(&mut Sink::new(&mut bytes)).unwrap();
        // The format before feature levels: the message count and first message follow the control
        // part.
        let behind = 4 + u32::from_le_bytes(bytes[..4].try_into().unwrap()) as usize;
        assert_eq!(bytes[behind..behind + 8], 2u64.to_le_bytes());
        let first = crate::state::testing::message("t/x", "one", QoS::ExactlyOnce);
        let first = postcard::to_vec(&first).unwrap();
        assert_eq!(bytes[behind + 12..behind + 12 + first.len()], first);

        let mut bytes = Bytes::from(bytes);
        let read = ReplicatedSnapshot::decode_legacy(&mut bytes, true).unwrap();
        assert!(bytes.is_empty());
        let before = machine.encoded();
        machine.store = ReplicatedState::default();
        machine.store.install(read);
        assert_eq!(machine.encoded(), before);
        assert_eq!(machine.payloads("b"), ["one", "two"]);
    }
}
