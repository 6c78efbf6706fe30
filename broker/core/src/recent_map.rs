//! A map that forgets its oldest entries. Pure.

use std::collections::HashMap;

/// Keeps at least the last `N` inserted keys, and at most twice as many. Keys are hashes.
#[derive(Debug)]
pub(crate) struct RecentMap<V, const N: usize> {
    newer: HashMap<u64, V, foldhash::fast::FixedState>,
    older: HashMap<u64, V, foldhash::fast::FixedState>,
}

impl<V, const N: usize> Default for RecentMap<V, N> {
    fn default() -> Self {
        Self { newer: HashMap::default(), older: HashMap::default() }
    }
}

impl<V: Copy, const N: usize> RecentMap<V, N> {
    pub(crate) fn get(&self, key: u64) -> Option<V> {
        self.newer.get(&key).or_else(|| self.older.get(&key)).copied()
    }

    pub(crate) fn insert(&mut self, key: u64, value: V) {
        if self.newer.len() == N {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_value_of_a_recent_key_is_kept_and_old_keys_are_forgotten() {
        let mut map = RecentMap::<u64, 4>::default();
        for key in 0..20 {
            map.insert(key, key);
            map.insert(100, key);
            assert_eq!(map.get(100), Some(key));
            assert_eq!(map.get(key.saturating_sub(2)), Some(key.saturating_sub(2)));
        }
        assert_eq!(map.get(11), None);
    }
}
