//! A sorted list stored in copy-on-write chunks. Pure.
//!
//! Unlike the standard B-tree, each call supplies the comparator, so an item can be a small index
//! to a key stored elsewhere. A clone costs one pointer per chunk.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

/// Distinct items in order. Each `order` compares an item with the one that is sought.
/// A chunk has up to `CHUNK` items.
#[derive(Debug, Clone)]
pub(crate) struct Sorted<T, const CHUNK: usize = 256> {
    /// No chunk is empty. They are ring buffers, so that removing the first item moves no others.
    chunks: Vec<Arc<VecDeque<T>>>,
    len: usize,
}

impl<T, const CHUNK: usize> Default for Sorted<T, CHUNK> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T: Clone, const CHUNK: usize> Sorted<T, CHUNK> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn first(&self) -> Option<&T> {
        self.chunks.first()?.front()
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.chunks.last()?.back()
    }

    /// The item at a position.
    pub(crate) fn nth(&self, mut position: usize) -> Option<&T> {
        for chunk in &self.chunks {
            match position.checked_sub(chunk.len()) {
                Some(behind) => position = behind,
                None => return chunk.get(position),
            }
        }
        None
    }

    pub(crate) fn get(&self, order: impl Fn(&T) -> Ordering) -> Option<&T> {
        let (chunk, at) = self.seek(|item| order(item).is_lt());
        self.chunks.get(chunk)?.get(at).filter(|item| order(item).is_eq())
    }

    /// Adds an item, and returns the equal one that it replaces.
    pub(crate) fn insert(&mut self, item: T, order: impl Fn(&T) -> Ordering) -> Option<T> {
        let (number, at) = self.seek(|item| order(item).is_lt());
        if self.chunks.is_empty() {
            self.chunks = vec![Arc::default()];
        }
        let chunk = Arc::make_mut(&mut self.chunks[number]);
        if let Some(equal) = chunk.get_mut(at).filter(|item| order(item).is_eq()) {
            return Some(std::mem::replace(equal, item));
        }
        if chunk.len() == chunk.capacity() {
            // Doubling would leave a third of the memory unused.
            chunk.reserve_exact(chunk.len().clamp(1, CHUNK / 8));
        }
        chunk.insert(at, item);
        self.len += 1;
        if chunk.len() >= CHUNK {
            let lengths = [CHUNK / 2, chunk.len() - CHUNK / 2];
            let halves = lengths.map(|length| Arc::new(chunk.drain(..length).collect()));
            self.chunks.splice(number..=number, halves);
        }
        None
    }

    /// Appends an item that sorts after all others.
    pub(crate) fn push(&mut self, item: T) {
        self.len += 1;
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push_back(item),
            _ => self.chunks.push(Arc::new([item].into())),
        }
    }

    pub(crate) fn remove(&mut self, order: impl Fn(&T) -> Ordering) -> Option<T> {
        let (number, at) = self.seek(|item| order(item).is_lt());
        self.chunks.get(number)?.get(at).filter(|item| order(item).is_eq())?;
        let chunk = Arc::make_mut(&mut self.chunks[number]);
        let item = chunk.remove(at);
        self.len -= 1;
        if chunk.is_empty() {
            self.chunks.remove(number);
        } else if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
        item
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    pub(crate) fn append_to(&self, into: &mut Vec<T>) {
        for (front, back) in self.chunks.iter().map(|chunk| chunk.as_slices()) {
            into.extend_from_slice(front);
            into.extend_from_slice(back);
        }
    }

    /// The items after the prefix that satisfies the predicate.
    pub(crate) fn iter_after(
        &self,
        is_passed: &dyn Fn(&T) -> bool,
    ) -> impl Iterator<Item = &T> + use<'_, T, CHUNK> {
        let (number, at) = self.seek(is_passed);
        let mut chunks = self.chunks[number..].iter();
        let first = chunks.next().map(|chunk| chunk.range(at..)).unwrap_or_default();
        first.chain(chunks.flat_map(|chunk| chunk.iter()))
    }

    /// The chunk and index of the first item that fails `is_passed`, or the end of the last chunk.
    fn seek(&self, is_passed: impl Fn(&T) -> bool) -> (usize, usize) {
        let is_all_passed = |chunk: &Arc<VecDeque<T>>| chunk.back().is_some_and(&is_passed);
        match self.chunks.split_last() {
            None => (0, 0),
            // Fast path: timestamps and snapshot sessions arrive in order.
            Some((last, others)) if is_all_passed(last) => (others.len(), last.len()),
            Some((_, others)) => {
                let number = others.partition_point(is_all_passed);
                (number, self.chunks[number].partition_point(&is_passed))
            }
        }
    }
}

/// As a map.
impl<K: Ord + Clone, V: Clone> Sorted<(K, V)> {
    pub(crate) fn value(&self, key: &K) -> Option<&V> {
        self.get(|(other, _)| other.cmp(key)).map(|(_, value)| value)
    }

    pub(crate) fn set(&mut self, key: &K, value: V) {
        self.insert((key.clone(), value), |(other, _)| other.cmp(key));
    }

    pub(crate) fn take(&mut self, key: &K) -> Option<V> {
        self.remove(|(other, _)| other.cmp(key)).map(|(_, value)| value)
    }
}

impl<T: Clone + serde::Serialize> serde::Serialize for Sorted<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(Vec::from_iter(self.iter()))
    }
}

impl<'de, T: Clone + serde::Deserialize<'de>, const CHUNK: usize> serde::Deserialize<'de>
    for Sorted<T, CHUNK>
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let items = Vec::<T>::deserialize(deserializer)?;
        let chunks = items.chunks(CHUNK / 2).map(|chunk| Arc::new(chunk.to_vec().into())).collect();
        Ok(Self { chunks, len: items.len() })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_list_behaves_as_a_map_and_a_clone_is_unaffected_by_changes() {
        let (mut sorted, mut map, mut clones) =
            (Sorted::<_>::default(), BTreeMap::new(), Vec::new());
        for key in (0..2_003).step_by(2) {
            sorted.push((key, 0));
            map.insert(key, 0);
        }
        for step in 0..12_000_usize {
            let key = step * 7_919 % 2_003;
            if step % 3 == 0 || step > 9_000 {
                assert_eq!(sorted.take(&key), map.remove(&key));
            } else {
                sorted.set(&key, step);
                map.insert(key, step);
            }
            assert_eq!(sorted.value(&(key + 1)), map.get(&(key + 1)));
            if step % 500 == 0 {
                clones.push((sorted.clone(), Vec::from_iter(map.clone()), key));
            }
        }
        assert!(sorted.chunks.is_empty());
        for (clone, list, key) in clones {
            assert!(clone.iter().eq(&list) && clone.chunks.iter().all(|it| it.len() <= 256));
            assert!(clone.iter_after(&|it| it.0 <= key).eq(list.iter().filter(|it| it.0 > key)));
            assert_eq!((clone.len(), clone.nth(key)), (list.len(), list.get(key)));
        }
    }
}
