//! The route cache, which avoids matching a recently used topic again. Pure.

use super::recipients::Route;

/// Number of cache slots. Each topic maps to one slot.
const SLOTS: usize = 4096;
/// One collision in this many evicts the slot's route. The others reuse one spare route, which stays
/// in the CPU's cache while a fleet's many topics pass through.
const COLLISIONS_PER_EVICTION: u8 = 17;
/// Targets in all routes kept, so that memory is bounded whatever the fan-out.
const TARGETS_MAX: usize = 1 << 20;

/// A bounded, direct-mapped route cache.
#[derive(Debug, Default)]
pub(super) struct RouteCache {
    slots: Vec<Option<Box<Route>>>,
    /// The hash of each slot's route, so that a collision does not touch the route.
    hashes: Vec<u32>,
    spare: Option<Box<Route>>,
    collisions: u8,
    targets: usize,
}

impl RouteCache {
    /// Takes the topic's route, another topic's route to overwrite, or a new one.
    #[inline]
    pub(super) fn take(&mut self, hash: u64) -> Box<Route> {
        let taken = match self.hashes.get(slot_index(hash)) == Some(&(hash as u32)) {
            true => self.slots[slot_index(hash)].take(),
            false => self.take_other(slot_index(hash)),
        };
        let route = taken.unwrap_or_default();
        self.targets -= route.size();
        route
    }

    #[inline(never)]
    fn take_other(&mut self, place: usize) -> Option<Box<Route>> {
        let slot = self.slots.get_mut(place).filter(|slot| slot.is_some())?;
        self.collisions = (self.collisions + 1) % COLLISIONS_PER_EVICTION;
        if self.collisions == 0 { slot.take() } else { self.spare.take() }
    }

    pub(super) fn routes(&mut self) -> impl Iterator<Item = &mut Route> {
        self.slots.iter_mut().chain([&mut self.spare]).flatten().map(|route| &mut **route)
    }

    /// Returns a route to its slot, or makes it the spare if that is occupied.
    #[inline]
    pub(super) fn put(&mut self, route: Box<Route>) {
        let size = route.size();
        if self.targets + size > TARGETS_MAX {
            return;
        }
        if self.slots.is_empty() {
            self.slots.resize_with(SLOTS, || None);
            self.hashes.resize(SLOTS, 0);
        }
        self.targets += size;
        let place = slot_index(route.hash);
        if self.slots[place].is_none() {
            self.hashes[place] = route.hash as u32;
            self.slots[place] = Some(route);
        } else if let Some(replaced) = self.spare.replace(route) {
            self.targets -= replaced.size();
        }
    }
}

const fn slot_index(hash: u64) -> usize {
    // The upper bits are the well mixed ones.
    (hash >> 52) as usize % SLOTS
}

/// A string hash that is equal on all nodes. Crafted collisions only cause cache evictions.
pub(crate) fn hash_topic(topic: &str) -> u64 {
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let mut hash = topic.len() as u64;
    let (words, rest) = topic.as_bytes().as_chunks();
    for &word in words {
        hash = (hash.rotate_left(5) ^ u64::from_le_bytes(word)).wrapping_mul(FACTOR);
    }
    // The remaining bytes, padded with zeros. A copy of them would cost a call and a stalled load.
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
    fn a_route_stays_cached_until_another_topic_evicts_it() {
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
    fn a_colliding_topic_takes_the_slot_only_after_several_uses() {
        let mut cache = RouteCache::default();
        let mut is_cached = |hash| {
            let mut route = cache.take(hash);
            let is_cached = std::mem::replace(&mut route.hash, hash) == hash;
            cache.put(route);
            is_cached
        };
        assert_eq!([1, 2, 3, 1].map(&mut is_cached), [false, false, false, true]);
        (0..COLLISIONS_PER_EVICTION).for_each(|_| _ = is_cached(2));
        assert_eq!([3, 2, 1].map(is_cached), [false, true, false]);
    }

    #[test]
    fn similar_topics_spread_over_the_cache_slots() {
        let places: std::collections::HashSet<_> =
            (0..1000).map(|n| slot_index(hash_topic(&format!("fleet/device-{n}/state")))).collect();
        assert!(places.len() > 800, "{}", places.len());
    }
}
