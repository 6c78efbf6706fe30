//! Incremental scans, which visit a large table in batches so that a worker stays responsive.

use std::ops::Range;

/// The budget of a batch that may close connections or parse certificates: about a millisecond.
pub const BATCH_BUDGET: usize = 512;

/// The progress of a scan over numbered slots. The default is a finished scan.
#[derive(Debug, Clone, Copy, Default)]
#[must_use]
pub struct Scan {
    next: usize,
    remaining: usize,
    slot_count: usize,
}

impl Scan {
    /// A scan of these slots, in ascending order.
    pub fn new(slots: Range<usize>) -> Self {
        Self { next: slots.start, remaining: slots.len(), slot_count: slots.end }
    }

    /// Starts a full round at the current position and wraps around, so frequent restarts starve no slot.
    pub const fn restart(self, slot_count: usize) -> Self {
        Self { remaining: slot_count, slot_count, ..self }
    }

    /// Visits slots until the `budget` is spent. A slot costs 1, plus the work that `visit` returns.
    pub fn advance(mut self, mut budget: usize, mut visit: impl FnMut(usize) -> usize) -> Self {
        while let Some(slot) = self.cursor().filter(|_| budget > 0) {
            (self.next, self.remaining) = (slot + 1, self.remaining - 1);
            budget = (budget - 1).saturating_sub(visit(slot));
        }
        self
    }

    /// The first slot of the next batch, or `None` if the scan is finished.
    #[must_use]
    pub fn cursor(self) -> Option<usize> {
        (self.remaining > 0).then(|| self.next % self.slot_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_with_its_budget_and_a_restart_visits_every_slot_once_from_the_cursor() {
        let (scan, mut visited) = (Scan::new(0..4).advance(4, |_| 1), Vec::new());
        let scan = scan.restart(5).advance(99, |slot| {
            visited.push(slot);
            0
        });
        assert_eq!((visited, scan.cursor()), (vec![2, 3, 4, 0, 1], None));
    }
}
