//! Checksums of the replicated state, and the decision whether a replica has diverged. Pure.
//!
//! The checksum must be equal on all brokers at the same log index. It therefore covers only
//! encodings that the feature level fixes: record digests instead of JSON, and the metadata of
//! queued messages instead of their locations.

use std::io;

use broker_policy::digest::digest_of;

use super::StateSnapshot;
use crate::message_store::Sink;

#[derive(Default)]
struct Hasher {
    crc: crc32fast::Hasher,
    bytes: u64,
}

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.crc.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl StateSnapshot {
    /// The state's checksum. Reads no file, but is slow for a large state.
    #[must_use]
    pub fn checksum(&self) -> u64 {
        let mut hasher = Hasher::default();
        // An encoding error depends only on the state.
        let _ = self.write_canonical(&mut hasher);
        hasher.bytes << 32 | u64::from(hasher.crc.finalize())
    }

    /// Writes the bytes that [`Self::checksum`] covers.
    ///
    /// # Errors
    /// `out` fails.
    pub fn write_canonical(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let (sink, policy) = (&mut Sink::canonical(out), &self.records.policy);
        sink.put_part(&(self.feature_level, Some(policy.serial())))?;
        sink.put_list(policy.records().records(), |_, record| digest_of(record))?;
        // Origins may differ, because snapshots below feature level 4 dropped them.
        sink.put_list(policy.records().labels(), |_, label| label.owner())?;
        let records = &self.records;
        sink.put_part(&(&records.audit_trail, &records.applied, &records.calendar))?;
        for item in self.retained.iter() {
            sink.put_part(&(&*item.topic, &*item.message))?;
        }
        self.sessions.write(sink)
    }
}

/// The checksum that a majority of the voters, and at least two, report. `voters` has an element
/// for every voter: `None` if its checksum is unknown.
#[must_use]
pub fn majority_checksum(voters: &[Option<u64>]) -> Option<u64> {
    let count = |checksum: &u64| voters.iter().flatten().filter(|it| *it == checksum).count();
    voters.iter().flatten().copied().find(|it| count(it) > (voters.len() / 2).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_can_contradict_a_broker() {
        let (a, b, c) = (Some(1), Some(2), Some(3));
        for voters in [&[a, b, b][..], &[None, b, b], &[a, b, b, b, None], &[b, b]] {
            assert_eq!(majority_checksum(voters), b);
        }
        for voters in [&[b][..], &[a, b], &[a, b, c], &[a, b, None], &[a, b, b, None], &[]] {
            assert_eq!(majority_checksum(voters), None);
        }
    }
}
