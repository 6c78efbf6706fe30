//! A hash index from (parent, level) to child node. Pure.
//!
//! One table serves the whole tree, so nodes need no maps. A slot stores 32 hash bits and the node
//! index, so a miss touches no node. Uses linear probing with backward-shift deletion. A large
//! table is partitioned, and partitions grow independently, so no insertion moves millions of
//! entries.

/// The index of a node in its tree.
pub(super) type NodeIndex = u32;

/// The sentinel for an absent node.
pub(super) const NO_NODE: NodeIndex = u32::MAX;

const SLOTS_MIN: usize = 16;
/// The maximum number of entries before the index is partitioned.
const WHOLE_MAX: usize = 12_288;
/// The number of high hash bits that select a partition.
const PART_BITS: u32 = 8;
const EMPTY: Slot = Slot { hash: 0, node: NO_NODE };

#[derive(Debug, Clone, Copy)]
struct Slot {
    hash: u32,
    node: NodeIndex,
}

/// Maps string hashes to indices below `u32::MAX`. The caller stores and compares the strings.
#[derive(Debug, Clone)]
pub struct LevelIndex {
    /// Empty once the index is partitioned.
    whole: Table,
    parts: Box<[Table]>,
    seed: u64,
}

impl LevelIndex {
    /// An empty index. An unpredictable seed keeps clients from choosing texts that collide.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { whole: Table::default(), parts: Box::default(), seed }
    }

    /// The hash of a level below `parent`.
    #[inline]
    #[must_use]
    pub fn hash(&self, parent: u32, level: &[u8]) -> u32 {
        hash_bytes(level, self.seed ^ u64::from(parent).wrapping_mul(MULTIPLIERS[2]))
    }

    /// Finds the entry with this hash that satisfies `is_wanted`.
    #[inline]
    pub fn find(&self, hash: u32, is_wanted: impl FnMut(u32) -> bool) -> Option<u32> {
        self.parts.get(part_of(hash)).unwrap_or(&self.whole).find(hash, is_wanted)
    }

    /// Adds an entry, which must not be present.
    pub fn insert(&mut self, hash: u32, node: u32) {
        if self.whole.len == WHOLE_MAX {
            self.parts = vec![Table::default(); 1 << PART_BITS].into();
            let slots = std::mem::take(&mut self.whole).slots;
            for slot in slots.into_iter().filter(|slot| slot.node != NO_NODE) {
                self.table(slot.hash).insert(slot.hash, slot.node);
            }
        }
        self.table(hash).insert(hash, node);
    }

    /// Removes an entry, which must be present with this hash.
    pub fn remove(&mut self, hash: u32, node: u32) {
        self.table(hash).remove(hash, node);
    }

    fn table(&mut self, hash: u32) -> &mut Table {
        self.parts.get_mut(part_of(hash)).unwrap_or(&mut self.whole)
    }
}

#[inline]
const fn part_of(hash: u32) -> usize {
    (hash >> (u32::BITS - PART_BITS)) as usize
}

#[derive(Debug, Clone, Default)]
struct Table {
    /// The length is a power of two, or zero before the first insertion.
    slots: Vec<Slot>,
    len: usize,
}

impl Table {
    #[inline]
    fn find(&self, hash: u32, mut is_wanted: impl FnMut(NodeIndex) -> bool) -> Option<NodeIndex> {
        if self.slots.is_empty() {
            return None;
        }
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        loop {
            let slot = self.slots[at];
            if slot.node == NO_NODE {
                return None;
            }
            if slot.hash == hash && is_wanted(slot.node) {
                return Some(slot.node);
            }
            at = (at + 1) & mask;
        }
    }

    fn insert(&mut self, hash: u32, node: NodeIndex) {
        if (self.len + 1) * 4 > self.slots.len() * 3 {
            self.resize((self.slots.len() * 2).max(SLOTS_MIN));
        }
        self.len += 1;
        self.place(Slot { hash, node });
    }

    fn remove(&mut self, hash: u32, node: NodeIndex) {
        if self.slots.is_empty() {
            return;
        }
        let mask = self.slots.len() - 1;
        let mut hole = hash as usize & mask;
        while self.slots[hole].node != node {
            if self.slots[hole].node == NO_NODE {
                return;
            }
            hole = (hole + 1) & mask;
        }
        let mut at = hole;
        loop {
            at = (at + 1) & mask;
            let slot = self.slots[at];
            if slot.node == NO_NODE {
                break;
            }
            // An entry may fill the hole unless its home slot comes after the hole.
            let home = slot.hash as usize & mask;
            if at.wrapping_sub(home) & mask >= at.wrapping_sub(hole) & mask {
                self.slots[hole] = slot;
                hole = at;
            }
        }
        self.slots[hole] = EMPTY;
        self.len -= 1;
        if self.len * 8 < self.slots.len() && self.slots.len() > SLOTS_MIN {
            self.resize(self.slots.len() / 2);
        }
    }

    fn resize(&mut self, slots: usize) {
        let old = std::mem::replace(&mut self.slots, vec![EMPTY; slots]);
        for slot in old {
            if slot.node != NO_NODE {
                self.place(slot);
            }
        }
    }

    fn place(&mut self, slot: Slot) {
        let mask = self.slots.len() - 1;
        let mut at = slot.hash as usize & mask;
        while self.slots[at].node != NO_NODE {
            at = (at + 1) & mask;
        }
        self.slots[at] = slot;
    }
}

/// Odd, with about half of their bits set.
const MULTIPLIERS: [u64; 3] = [0x9E37_79B9_7F4A_7C15, 0xC2B2_AE3D_27D4_EB4F, 0xD6E8_FEB8_6659_FD93];

/// Both halves of the 128-bit product, folded.
#[inline]
const fn fold(a: u64, b: u64) -> u64 {
    let product = (a as u128) * (b as u128);
    product as u64 ^ (product >> 64) as u64
}

/// A keyed hash that reads eight bytes at a time.
#[inline]
fn hash_bytes(bytes: &[u8], seed: u64) -> u32 {
    let mut state = seed ^ (bytes.len() as u64).wrapping_mul(MULTIPLIERS[0]);
    let (words, rest) = bytes.as_chunks();
    for &word in words {
        state = fold(state ^ u64::from_le_bytes(word), MULTIPLIERS[1]);
    }
    let mut tail = 0;
    for &byte in rest {
        tail = tail << 8 | u64::from(byte);
    }
    let hash = fold(state ^ tail, MULTIPLIERS[0]);
    (hash ^ hash >> 32) as u32
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// Few distinct hashes, so that probe runs are long and wrap around.
    #[test]
    fn entries_survive_removals_of_their_neighbours() {
        let mut index = Table::default();
        let mut model = HashMap::new();
        let mut state = 1_u64;
        for step in 0..20_000_u32 {
            state = fold(state ^ u64::from(step), MULTIPLIERS[0]);
            let hash = if state & 1 == 0 { u32::MAX - (state >> 8) as u32 % 5 } else { step };
            if state & 6 == 0 {
                let victim = model.keys().copied().min();
                if let Some(node) = victim {
                    let hash = model.remove(&node).unwrap();
                    index.remove(hash, node);
                }
            } else {
                index.insert(hash, step);
                model.insert(step, hash);
            }
        }
        assert_eq!(index.len, model.len());
        for (&node, &hash) in &model {
            assert_eq!(index.find(hash, |found| found == node), Some(node));
        }
        for (node, hash) in model.drain() {
            index.remove(hash, node);
        }
        assert_eq!((index.len, index.slots.len()), (0, SLOTS_MIN));
    }

    #[test]
    fn a_large_index_has_only_small_tables_and_finds_everything() {
        let mut index = LevelIndex::new(7);
        let hash = |node: u32| hash_bytes(&node.to_le_bytes(), 7);
        (0..50_000).for_each(|node| index.insert(hash(node), node));
        assert!(index.parts.iter().chain([&index.whole]).all(|table| table.len < 500));
        (0..50_000).step_by(2).for_each(|node| index.remove(hash(node), node));
        for node in 0..50_000 {
            assert_eq!(index.find(hash(node), |found| found == node).is_some(), node % 2 == 1);
        }
    }

    #[test]
    fn levels_of_equal_prefix_and_other_parents_hash_apart() {
        let index = LevelIndex::new(7);
        let hashes = [
            index.hash(0, b""),
            index.hash(1, b""),
            index.hash(0, b"\0"),
            index.hash(0, b"a"),
            index.hash(1, b"a"),
            index.hash(0, b"device-1"),
            index.hash(0, b"device-12"),
            LevelIndex::new(8).hash(0, b"a"),
        ];
        for (at, hash) in hashes.iter().enumerate() {
            assert!(!hashes[..at].contains(hash), "hash {at} collides");
        }
    }
}
