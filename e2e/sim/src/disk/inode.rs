//! A simulated file: its content in the page cache, and on the disk. Pure.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use crate::random::Random;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;

/// An `EIO` error.
pub(super) fn eio() -> io::Error {
    io::Error::from_raw_os_error(5)
}

#[derive(Debug, Default)]
pub(crate) struct Inode {
    /// What a read returns.
    pub(crate) cached: Vec<u8>,
    /// What survives a power loss.
    durable: Vec<u8>,
    /// The sectors that the next sync writes.
    dirty: BTreeSet<usize>,
    /// A sector that cannot be read until it is rewritten.
    unreadable: Option<usize>,
}

fn sectors(bytes: Range<usize>) -> Range<usize> {
    bytes.start / SECTOR..bytes.end.div_ceil(SECTOR)
}

impl Inode {
    pub(super) fn read(&self, buffer: &mut [u8], offset: usize) -> io::Result<()> {
        let wanted = sectors(offset..offset + buffer.len());
        if self.unreadable.is_some_and(|sector| wanted.contains(&sector)) {
            return Err(eio());
        }
        io::Read::read_exact(&mut self.cached.get(offset..).unwrap_or_default(), buffer)
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let range = offset..offset + bytes.len();
        self.resize(self.cached.len().max(range.end));
        self.cached[range.clone()].copy_from_slice(bytes);
        self.touch(range);
    }

    pub(super) fn resize(&mut self, length: usize) {
        let before = self.cached.len();
        if length != before {
            resize(&mut self.cached, length);
            self.touch(before.min(length)..before.max(length));
        }
    }

    fn touch(&mut self, bytes: Range<usize>) {
        let sectors = sectors(bytes);
        self.unreadable.take_if(|sector| sectors.contains(sector));
        self.dirty.extend(sectors);
    }

    pub(super) fn sync(&mut self) {
        resize(&mut self.durable, self.cached.len());
        for sector in std::mem::take(&mut self.dirty) {
            let range = sector * SECTOR..self.cached.len().min((sector + 1) * SECTOR);
            if let Some(bytes) = self.cached.get(range.clone()) {
                self.durable[range].copy_from_slice(bytes);
            }
        }
    }

    /// As on Linux, the sectors stay in the cache, but no later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        self.dirty.clear();
    }

    /// Writes dirty sectors back and drops the cache, which reveals what a failed sync has lost.
    pub(super) fn evict(&mut self) {
        self.sync();
        self.cached.clone_from(&self.durable);
    }

    /// Keeps any subset of the unsynced sectors, and any length between the old and the new one.
    pub(super) fn lose_power(&mut self, random: &mut Random) {
        let (old, new) = (self.durable.len(), self.cached.len());
        if new < old && random.percent(50) {
            self.dirty.clear();
            return self.cached.clone_from(&self.durable);
        }
        self.cached.truncate(old + random.place(new.saturating_sub(old) + 1));
        self.dirty.retain(|_| random.percent(50));
        self.evict();
    }

    /// Changes the content behind the broker's back.
    pub(crate) fn corrupt(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.cached);
        self.durable.clone_from(&self.cached);
    }

    pub(crate) const fn make_unreadable(&mut self, offset: usize) {
        self.unreadable = Some(offset / SECTOR);
    }
}

/// [`Vec::resize`] is slow in an unoptimised build.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.append(&mut vec![0; length - bytes.len()]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_power_loss_keeps_synced_sectors_and_any_subset_of_the_others() {
        let after_power_loss = |seed| {
            let mut file = Inode::default();
            file.write(&[1; 3 * SECTOR], 0);
            file.sync();
            file.write(&[2; 2 * SECTOR], SECTOR);
            file.lose_power(&mut Random::new(seed, "disk"));
            [0, 1, 2].map(|sector| file.cached[sector * SECTOR])
        };
        let seen: BTreeSet<_> = (0..40).map(after_power_loss).collect();
        assert_eq!(seen, BTreeSet::from([[1, 1, 1], [1, 1, 2], [1, 2, 1], [1, 2, 2]]));
    }

    #[test]
    fn a_second_sync_does_not_write_what_a_failed_one_has_dropped() {
        let mut file = Inode::default();
        file.write(&[1], 0);
        file.fail_sync();
        file.sync();
        assert_eq!(file.cached, [1]);
        file.evict();
        assert_eq!(file.cached, [0]);
    }
}
