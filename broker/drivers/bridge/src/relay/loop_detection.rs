//! Loop detection for bridges.
//!
//! An MQTT 5.0 message carries its path in a User Property. MQTT 3 has no properties, so the bridge
//! tracks recently sent messages.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use broker_core::codec::packet::Publish;
use broker_core::types::Millis;

use super::NotForwarded;

/// The User Property that contains a payload checksum and the sites and topics already visited.
pub const PATH: &str = "dunlin-path";
/// Maximum bridges that a message may cross. Stops loops whose prefixes grow each round.
const CROSSINGS_MAX: usize = 8;
/// How often an MQTT 3 message may return before it counts as a loop.
const ROUNDS_MAX: u64 = 4;
/// The history has two generations, which rotate when the current one is full or old.
const GENERATION_ENTRIES_MAX: usize = 50_000;
const GENERATION_MILLISECONDS: u64 = 10_000;

/// Hashes a site and topic with FNV-1a, so that other clusters compute the same value.
pub(crate) fn hop_hash(site: u64, topic: &str) -> u64 {
    let bytes = site.to_be_bytes().into_iter().chain(topic.bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

fn checksum(payload: &[u8]) -> String {
    format!("{:08x}", crc32fast::hash(payload))
}

/// Returns the path without its checksum. If an application copies a request's properties to its
/// response, the different payload starts a new path.
fn path_steps<'a>(publish: &Publish<'a>) -> &'a str {
    let path = publish.properties.user_properties.iter().find(|(name, _)| *name == PATH);
    path.and_then(|(_, value)| value.strip_prefix(&checksum(publish.payload))).unwrap_or_default()
}

/// Adds the hop count of a rule's message to its path, or starts a path with it.
#[must_use]
pub fn with_hops(payload: &[u8], path: Option<String>, hops: u8) -> String {
    format!("{},h{hops}", path.unwrap_or_else(|| checksum(payload)))
}

/// The hop count before the message crossed a bridge; 0 if its path has none.
#[must_use]
pub fn carried_hops(publish: &Publish<'_>) -> u8 {
    let counts =
        path_steps(publish).split(',').filter_map(|step| step.strip_prefix('h')?.parse().ok());
    counts.max().unwrap_or(0)
}

/// The path of a message after it has crossed from one [`hop_hash`] to another.
pub(super) fn extend_path(
    publish: &Publish<'_>,
    from: u64,
    to: u64,
) -> Result<String, NotForwarded> {
    let (mut path, before) = (checksum(publish.payload), path_steps(publish));
    let places = || before.split(',').filter_map(|place| u64::from_str_radix(place, 16).ok());
    if places().any(|place| place == from || place == to) {
        return Err(NotForwarded::Skip);
    }
    if places().count() >= CROSSINGS_MAX {
        return Err(NotForwarded::Refuse(format!(
            "the message has crossed {CROSSINGS_MAX} bridges: check their prefixes for a loop"
        )));
    }
    let _ = write!(path, "{before},{from:x}");
    Ok(path)
}

/// The message's User Properties, with this path in place of the old one.
pub(super) fn with_path<'a>(
    publish: &Publish<'a>,
    path: Option<&'a str>,
) -> Vec<(&'a str, &'a str)> {
    let others = publish.properties.user_properties.iter().filter(|(name, _)| *name != PATH);
    others.chain(path.map(|path| (PATH, path))).collect()
}

/// A value for each recent message, by topic and payload.
#[derive(Default)]
struct Recent<V> {
    young: HashMap<u64, V>,
    old: HashMap<u64, V>,
    since: Millis,
}

impl<V: Default> Recent<V> {
    fn entry_for(&mut self, now: Millis, topic: &str, payload: &[u8]) -> &mut V {
        let age = now.since(self.since);
        if age >= GENERATION_MILLISECONDS || self.young.len() >= GENERATION_ENTRIES_MAX {
            (self.old, self.since) = (std::mem::take(&mut self.young), now);
            if age >= 2 * GENERATION_MILLISECONDS {
                self.old.clear();
            }
        }
        let mut hasher = DefaultHasher::new();
        (topic, payload).hash(&mut hasher);
        let key = hasher.finish();
        self.young.entry(key).or_insert_with(|| self.old.remove(&key).unwrap_or_default())
    }
}

/// Expected echoes from a remote broker without No Local.
///
/// Each suppresses one identical message. If that was another client's, the echo replaces it.
#[derive(Default)]
pub(super) struct Echoes(Recent<u64>);

impl Echoes {
    pub(super) fn expect_echo(&mut self, now: Millis, topic: &str, payload: &[u8]) {
        *self.0.entry_for(now, topic, payload) += 1;
    }

    pub(super) fn take_echo(&mut self, now: Millis, topic: &str, payload: &[u8]) -> bool {
        let count = self.0.entry_for(now, topic, payload);
        std::mem::replace(count, count.saturating_sub(1)) > 0
    }
}

/// The direction and origin of an MQTT 3 message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Crossing {
    /// Outbound, published by a local client.
    Original,
    /// Outbound, received from another bridge.
    Through,
    /// Inbound.
    In,
}

#[derive(Default)]
struct SeenCounts {
    originals: u64,
    through: Returns,
    incoming: Returns,
}

#[derive(Default)]
struct Returns {
    seen: u64,
    stopped: u64,
}

/// Breaks MQTT 3 loops at the broker where the message originated.
///
/// An identical message may be new, so it is dead-lettered rather than dropped, at most once per
/// direction for each original.
#[derive(Default)]
pub(super) struct LoopDetector(Recent<SeenCounts>);

impl LoopDetector {
    /// `publish` has its local topic.
    pub(super) fn check_crossing(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        passage: Crossing,
    ) -> Result<(), NotForwarded> {
        let SeenCounts { originals, through, incoming } =
            self.0.entry_for(now, publish.topic, publish.payload);
        *originals += u64::from(passage == Crossing::Original);
        let returns = match passage {
            Crossing::Through if *originals > 0 => through,
            // Without a second bridge there is no ring.
            Crossing::In if through.seen > 0 => incoming,
            _ => return Ok(()),
        };
        returns.seen += 1;
        if returns.seen < ROUNDS_MAX * *originals || returns.stopped >= *originals {
            return Ok(());
        }
        returns.stopped += 1;
        Err(NotForwarded::Refuse("message loop detected: use MQTT 5.0 in a ring of bridges".into()))
    }
}
