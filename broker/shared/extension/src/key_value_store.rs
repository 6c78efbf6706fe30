//! An extension's key-value store on one broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const KEY_BYTES_MAX: usize = 1_024;
/// Overhead per entry, in addition to key and value.
const ENTRY_BYTES: usize = 128;
/// Expired entries that each write removes, even if the store has free space.
const SWEPT: usize = 2;
/// Maximum entries that one write removes, to bound its time.
const SWEPT_MAX: usize = 512;
/// The expiry time of an entry that never expires.
const NEVER: u64 = u64::MAX;

/// A value and its expiry time in milliseconds.
type Entry = (Box<[u8]>, u64);

#[derive(Debug, Default)]
pub(crate) struct Store {
    entries: BTreeMap<Arc<[u8]>, Entry>,
    expiries: BTreeSet<(u64, Arc<[u8]>)>,
    bytes: usize,
}

/// The expiry time for a TTL in seconds; 0 means no expiry.
pub(crate) const fn expiry_time(now: u64, seconds: u32) -> u64 {
    if seconds == 0 { NEVER } else { now + seconds as u64 * 1_000 }
}

impl Store {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns a value and its expiry time.
    pub(crate) fn get(&self, now: u64, key: &[u8]) -> Option<(&[u8], u64)> {
        self.entries.get(key).filter(|(_, end)| now < *end).map(|(value, end)| (&**value, *end))
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        if let Some((key, (value, end))) = self.entries.remove_entry(key) {
            self.bytes -= ENTRY_BYTES + key.len() + value.len();
            self.expiries.remove(&(end, key));
        }
    }

    /// Stores a value. A full store rejects it and evicts no live entry.
    pub(crate) fn set(
        &mut self,
        now: u64,
        key: &[u8],
        (value, end): (&[u8], u64),
        bytes_max: usize,
    ) -> Result<(), String> {
        if key.len() > KEY_BYTES_MAX {
            return Err(format!("a store key must be at most {KEY_BYTES_MAX} bytes"));
        }
        let size = |value: &[u8]| ENTRY_BYTES + key.len() + value.len();
        let fits = |store: &Self| {
            let freed = store.entries.get(key).map_or(0, |(old, _)| size(old));
            store.bytes - freed + size(value) <= bytes_max
        };
        for swept in 0..SWEPT_MAX {
            let Some((_, oldest)) = self.expiries.first().filter(|(end, _)| *end <= now) else {
                break;
            };
            if swept >= SWEPT && fits(self) {
                break;
            }
            self.remove(&Arc::clone(oldest));
        }
        if !fits(self) {
            return Err(
                "the store is full: delete keys, set a lifetime on them, or raise its size limit"
                    .into(),
            );
        }
        self.remove(key);
        self.bytes += size(value);
        let key = Arc::<[u8]>::from(key);
        self.expiries.extend((end != NEVER).then(|| (end, Arc::clone(&key))));
        self.entries.insert(key, (value.into(), end));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_store_refuses_new_keys_until_old_ones_expire() {
        let (mut store, max) = (Store::default(), 2 * (ENTRY_BYTES + 2));
        store.set(0, b"a", (b"1", expiry_time(0, 1)), max).unwrap();
        store.set(0, b"b", (b"2", expiry_time(0, 0)), max).unwrap();
        assert!(store.set(999, b"c", (b"3", NEVER), max).unwrap_err().contains("full"));
        assert!(store.set(999, b"b", (b"longer", NEVER), max).is_err());
        store.set(999, b"b", (b"4", NEVER), max).unwrap();
        assert_eq!((store.get(999, b"a").is_some(), store.get(1_000, b"a")), (true, None));
        store.set(1_000, b"c", (b"3", NEVER), max).unwrap();
        assert_eq!((store.get(NEVER - 1, b"b"), store.bytes()), (Some((&b"4"[..], NEVER)), max));
    }
}
