//! Per-topic message statistics since the driver's last poll. Pure.

use std::collections::HashMap;

use super::{TEXT_BYTES_MAX, is_secret};
use crate::codec::packet::Publish;
use crate::types::{Millis, QoS};

/// Limits on topics and topic bytes. Further topics are aggregated by first level.
const TOPICS_MAX: usize = 8192;
const BYTES_MAX: usize = 2 << 20;
/// Maximum first levels for that aggregation. Further ones count only in the total.
const FIRST_LEVELS_MAX: usize = 256;
const PAYLOAD_BYTES_MAX: usize = 1024;
/// The mean sampling interval doubles after this many samples, so the cost grows logarithmically
/// with the message count.
const LOOKS_PER_STEP: u64 = 10_000;

/// Messages, and the bytes of their payloads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    /// Number of messages.
    pub messages: u64,
    /// Their payloads' bytes.
    pub bytes: u64,
}

impl std::ops::AddAssign for Count {
    fn add_assign(&mut self, other: Self) {
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

/// The last message of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LastSeen {
    /// Arrival time, in Unix milliseconds.
    pub at_ms: u64,
    /// Its QoS.
    pub qos: QoS,
    /// Its RETAIN flag.
    pub retain: bool,
    /// The size of its payload.
    pub bytes: u64,
    /// A prefix of the payload, if payloads were requested.
    pub payload: Option<Vec<u8>>,
}

/// One engine's topic statistics.
#[derive(Debug, Default)]
pub struct TopicStats {
    /// All messages. This number is exact.
    pub messages: u64,
    /// By topic.
    pub topics: HashMap<Box<str>, (Count, LastSeen)>,
    /// Topics beyond the limit, aggregated by first level.
    pub others: HashMap<Box<str>, Count>,
    /// The messages of those topics.
    pub unlisted: u64,
    has_payloads: bool,
    bytes: usize,
    samples: u64,
    /// The values of `messages` at the last and the next sample.
    last_sample_at: u64,
    next_sample_at: u64,
}

impl TopicStats {
    pub(super) fn new(has_payloads: bool) -> Self {
        Self { has_payloads, ..Self::default() }
    }

    /// Whether messages were skipped. They are attributed to the next sampled message.
    #[must_use]
    pub const fn is_sampled(&self) -> bool {
        self.samples < self.messages
    }

    pub(super) fn record_publish(&mut self, now: Millis, publish: &Publish<'_>) {
        self.messages += 1;
        if self.messages < self.next_sample_at {
            return;
        }
        let messages = self.messages - std::mem::replace(&mut self.last_sample_at, self.messages);
        self.samples += 1;
        // A fixed interval would keep sampling the same few devices if they publish in rotation.
        let spread = (2_u64 << (self.samples / LOOKS_PER_STEP).min(24)) - 1;
        let mixed = (self.samples ^ now.0).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let chance = (mixed ^ mixed >> 32).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        self.next_sample_at = self.messages + 1 + chance % spread;
        self.record_sample(
            now,
            publish,
            Count { messages, bytes: messages * publish.payload.len() as u64 },
        );
    }

    fn record_sample(&mut self, now: Millis, publish: &Publish<'_>, count: Count) {
        let Publish { topic, payload, qos, retain, .. } = *publish;
        if topic.len() > TEXT_BYTES_MAX {
            return self.count_unlisted(topic, count);
        }
        let has_space = self.topics.len() < TOPICS_MAX && self.bytes < BYTES_MAX;
        let (total, last) = match self.topics.get_mut(topic) {
            Some(known) => known,
            None if has_space => {
                self.bytes += topic.len();
                let payload = (self.has_payloads && !is_secret(topic)).then(Vec::new);
                let new = (Count::default(), LastSeen { payload, ..LastSeen::default() });
                self.topics.entry(topic.into()).or_insert(new)
            }
            None => return self.count_unlisted(topic, count),
        };
        *total += count;
        (last.at_ms, last.qos, last.retain) = (now.0, qos, retain);
        last.bytes = payload.len() as u64;
        if let Some(kept) = &mut last.payload {
            let before = kept.capacity();
            payload[..payload.len().min(PAYLOAD_BYTES_MAX)].clone_into(kept);
            self.bytes += kept.capacity() - before;
        }
    }

    fn count_unlisted(&mut self, topic: &str, count: Count) {
        self.unlisted += count.messages;
        let level = topic.split('/').next().unwrap_or_default();
        if let Some(known) = self.others.get_mut(level) {
            *known += count;
        } else if self.others.len() < FIRST_LEVELS_MAX && level.len() <= TEXT_BYTES_MAX {
            self.others.insert(level.into(), count);
        }
    }
}
