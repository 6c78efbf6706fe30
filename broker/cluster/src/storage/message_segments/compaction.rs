//! Selects message segments for compaction. Pure.

use std::collections::BTreeSet;

/// Sparse segments are tolerated below this fraction of the total. The oldest segment of a long
/// stream is often sparse, and empties without compaction.
const SPARSE_SHARE: u64 = 16;

/// A segment's usage at snapshot time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    pub(super) id: u64,
    pub(super) bytes: u64,
    pub(super) alive: u64,
    /// It may hold erased messages.
    pub(super) is_tainted: bool,
}

/// The maximum that one snapshot compacts out of `bytes`. That much disk space is reserved.
pub(super) fn compaction_budget(bytes: u64, segment_bytes: u64) -> u64 {
    (bytes / 8).max(segment_bytes).min(bytes / 2)
}

/// Returns the segments to compact, cheapest first, and whether more remain.
pub(super) fn choose_segments(
    mut all: Vec<Usage>,
    segment_bytes: u64,
    free_bytes: u64,
) -> (BTreeSet<u64>, bool) {
    let bytes = all.iter().map(|one| one.bytes).sum();
    let budget = compaction_budget(bytes, segment_bytes).min(free_bytes);
    // The reserve covers a sparse segment. A fuller one waits until its copy fits.
    all.retain(|one| one.alive * 2 < one.bytes || one.is_tainted && one.alive <= free_bytes);
    let pinned: u64 = all.iter().filter(|one| one.alive > 0).map(|one| one.bytes).sum();
    all.retain(|one| pinned * SPARSE_SHARE >= bytes || one.alive == 0 || one.is_tainted);
    all.sort_by_key(|one| one.alive);
    let mut copied = 0;
    let fits = |one: &&Usage| {
        copied += one.alive;
        copied <= budget.max(one.alive)
    };
    let chosen: BTreeSet<u64> = all.iter().take_while(fits).map(|one| one.id).collect();
    let has_more = chosen.len() < all.len();
    (chosen, has_more)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(alive: &[u64], is_tainted: bool) -> (Vec<u64>, bool) {
        let usage = |(id, &alive)| Usage { id, bytes: 100, alive, is_tainted };
        let (chosen, has_more) =
            choose_segments((0..).zip(alive).map(usage).collect(), 100, u64::MAX);
        (chosen.into_iter().collect(), has_more)
    }

    #[test]
    fn a_copy_that_would_fill_the_disk_is_postponed() {
        let usage = Usage { id: 0, bytes: 100, alive: 70, is_tainted: true };
        assert_eq!(choose_segments(vec![usage], 100, 69), ([].into(), false));
        assert_eq!(choose_segments(vec![usage], 100, 70), ([0].into(), false));
    }

    #[test]
    fn the_oldest_segment_of_a_long_stream_is_not_copied() {
        let alive = [&[0, 30][..], &[100; 20]].concat();
        assert_eq!(chosen(&alive, false), (vec![0], false));
    }

    #[test]
    fn segments_less_than_half_live_are_compacted_within_the_budget() {
        assert_eq!(chosen(&[50, 49, 100, 0], false), (vec![1, 3], false));
        assert_eq!(chosen(&[45, 40, 30, 20], false), (vec![1, 2, 3], true));
    }

    #[test]
    fn a_segment_with_erased_messages_is_compacted_however_full_it_is() {
        assert_eq!(chosen(&[99], true), (vec![0], false));
        assert_eq!(chosen(&[99, 98], true), (vec![1], true));
    }
}
