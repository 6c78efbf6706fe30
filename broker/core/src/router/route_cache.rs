//! The route cache, which avoids matching a recently used topic again. Pure.

use super::recipients::Route;

/// Number of cache slots. Each topic maps to one slot, and a collision evicts its route.
const SLOTS: usize = 4096;
/// Targets in all routes kept, so that memory is bounded whatever the fan-out.
const TARGETS_MAX: usize = 1 << 20;

/// A bounded, direct-mapped route cache.
#[derive(Debug, Default)]
pub(super) struct RouteCache {
    slots: Vec<Option<Box<Route>>>,
    targets: usize,
}

impl RouteCache {
    /// Takes the route in the topic's slot, which may be another topic's, or creates one.
    #[inline]
    pub(super) fn take(&mut self, hash: u64) -> Box<Route> {
        let taken = self.slots.get_mut(place(hash)).and_then(Option::take);
        let route = taken.unwrap_or_default();
        self.targets -= route.size();
        route
    }

    pub(super) fn routes(&mut self) -> impl Iterator<Item = &mut Route> {
        self.slots.iter_mut().flatten().map(|route| &mut **route)
    }

    /// Returns a route to its slot.
    #[inline]
    pub(super) fn put(&mut self, route: Box<Route>) {
        let size = route.size();
        if self.targets + size > TARGETS_MAX {
            return;
        }
        if self.slots.is_empty() {
            self.slots.resize_with(SLOTS, || None);
        }
        self.targets += size;
        let place = place(route.hash);
        self.slots[place] = Some(route);
    }
}

const fn place(hash: u64) -> usize {
    // The upper bits are the well mixed ones.
    (hash >> 52) as usize % SLOTS
}

/// A string hash that is equal on all nodes. Crafted collisions only cause cache evictions.
pub(crate) fn hash_topic(topic: &str) -> u64 {
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let mut hash = topic.len() as u64;
    let mut chunks = topic.as_bytes().chunks_exact(8);
    for chunk in &mut chunks {
        let word = u64::from_le_bytes(chunk.try_into().unwrap_or_default());
        hash = (hash.rotate_left(5) ^ word).wrapping_mul(FACTOR);
    }
    // The remaining bytes, padded with zeros. A copy of them would cost a call and a stalled load.
    let rest = chunks.remainder();
    let tail = match topic.as_bytes().last_chunk() {
        Some(last) => u64::from_le_bytes(*last).unbounded_shr(64 - 8 * rest.len() as u32),
        None => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let hash = (hash.rotate_left(5) ^ tail).wrapping_mul(FACTOR);
    hash ^ hash >> 29
}

/// Maps the upper 32 bits of a hash uniformly to `0..bound`.
pub(crate) const fn scale(hash: u64, bound: u32) -> u32 {
    (((hash >> 32) * bound as u64) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_the_same_in_every_version() {
        let known = [0x6693_4298_9886_43C8, 0x2107_D1E0_C365_5B39, 0x516D_4682_5630_CD5B];
        assert_eq!(["a/b", "plant/12", "plant/12/pump"].map(hash_topic), known);
    }

    #[test]
    fn a_route_comes_back_until_another_topic_wants_its_place() {
        let mut cache = RouteCache::default();
        let hash = hash_topic("a/b");
        let mut route = cache.take(hash);
        (route.topic, route.hash, route.stamp) = ("a/b".into(), hash, 7);
        cache.put(route);
        let route = cache.take(hash);
        assert_eq!((&*route.topic, route.stamp), ("a/b", 7));
        assert_eq!(cache.take(hash).stamp, 0);
    }

    #[test]
    fn topics_that_differ_little_spread_over_the_places() {
        let places: std::collections::HashSet<_> =
            (0..1000).map(|n| place(hash_topic(&format!("fleet/device-{n}/state")))).collect();
        assert!(places.len() > 800, "{}", places.len());
    }
}
