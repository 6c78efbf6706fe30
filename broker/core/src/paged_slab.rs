//! A paged slab for large values. Pure.
//!
//! An ordinary slab doubles, which copies all values at once and leaves the old allocation unused.

const PAGE_SLOTS: usize = 64;

/// Slots that one call of [`RollingSums::refresh`] reads.
const SUMMED_SLOTS: usize = 65_536;

/// Values in numbered slots. The slot that was freed last is used first.
#[derive(Debug)]
pub(crate) struct Slots<T> {
    pages: Vec<Box<[Option<T>; PAGE_SLOTS]>>,
    free: Vec<usize>,
    len: usize,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self { pages: Vec::new(), free: Vec::new(), len: 0 }
    }
}

impl<T> Slots<T> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Every slot in use is below this number. It never falls.
    pub(crate) const fn capacity(&self) -> usize {
        self.len + self.free.len()
    }

    /// The slot of the next value.
    pub(crate) fn vacant(&self) -> usize {
        self.free.last().copied().unwrap_or(self.len)
    }

    pub(crate) fn insert(&mut self, value: T) -> usize {
        let slot = self.free.pop().unwrap_or(self.len);
        if slot / PAGE_SLOTS == self.pages.len() {
            self.grow();
        }
        self.pages[slot / PAGE_SLOTS][slot % PAGE_SLOTS] = Some(value);
        self.len += 1;
        slot
    }

    #[cold]
    fn grow(&mut self) {
        self.pages.push(Box::new([const { None }; PAGE_SLOTS]));
    }

    pub(crate) fn try_remove(&mut self, slot: usize) -> Option<T> {
        let value = self.pages.get_mut(slot / PAGE_SLOTS)?[slot % PAGE_SLOTS].take()?;
        self.free.push(slot);
        self.len -= 1;
        Some(value)
    }

    #[inline]
    pub(crate) fn get(&self, slot: usize) -> Option<&T> {
        self.pages.get(slot / PAGE_SLOTS)?[slot % PAGE_SLOTS].as_ref()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: usize) -> Option<&mut T> {
        self.pages.get_mut(slot / PAGE_SLOTS)?[slot % PAGE_SLOTS].as_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &T)> {
        (0..self.capacity()).filter_map(|slot| Some((slot, self.get(slot)?)))
    }
}

/// Sums over a table's values, refreshed incrementally for very large tables.
#[derive(Debug, Default)]
pub(crate) struct RollingSums<const N: usize> {
    parts: Vec<[u64; N]>,
    /// The part that was read last.
    last: usize,
}

impl<const N: usize> RollingSums<N> {
    /// Recomputes the next part, and uses cached sums for the others.
    pub(crate) fn refresh<T>(&mut self, slots: &Slots<T>, of: impl Fn(&T) -> [u64; N]) -> [u64; N] {
        let add = |sums: [u64; N], one: [u64; N]| std::array::from_fn(|at| sums[at] + one[at]);
        self.parts.resize(slots.capacity() / SUMMED_SLOTS + 1, [0; N]);
        self.last = (self.last + 1) % self.parts.len();
        let part = (self.last * SUMMED_SLOTS..slots.capacity()).take(SUMMED_SLOTS);
        self.parts[self.last] = part.filter_map(|slot| slots.get(slot)).map(of).fold([0; N], add);
        self.parts.iter().copied().fold([0; N], add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_over_a_large_table_read_one_part_at_a_time() {
        let (mut slots, mut sums) = (Slots::default(), RollingSums::default());
        slots.insert(());
        assert_eq!([1, 2].map(|each| sums.refresh(&slots, |()| [each])), [[1], [2]]);
        (0..SUMMED_SLOTS).for_each(|_| _ = slots.insert(()));
        let all = SUMMED_SLOTS as u64 + 1;
        assert_eq!(
            [1, 1, 0, 0].map(|each| sums.refresh(&slots, |()| [each])),
            [[3], [all], [all - 1], [0]]
        );
    }

    #[test]
    fn keys_are_assigned_as_in_a_slab_and_values_never_move() {
        let (mut slots, mut slab) = (Slots::default(), slab::Slab::new());
        assert_eq!(slots.insert(0), slab.insert(0));
        let first = slots.get(0).map(std::ptr::from_ref);
        for value in 1..500 {
            assert_eq!(slots.vacant(), slab.vacant_key());
            assert_eq!(slots.insert(value), slab.insert(value));
            for slot in [value / 2, value / 3, value * 2].into_iter().filter(|_| value % 5 == 0) {
                assert_eq!(slots.try_remove(slot), slab.try_remove(slot));
            }
            assert!(slots.len() == slab.len() && slots.iter().eq(slab.iter()));
        }
        assert_eq!(slots.get(0).map(std::ptr::from_ref), first);
    }
}
