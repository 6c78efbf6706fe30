//! Adapts the batch size to what a target accepts. Pure.
//!
//! Error codes do not show whether a smaller batch would succeed: a proxy may just close the
//! connection. So any failure of a reachable target reduces the batch size.

/// Successful batches required before a failed larger size is tried again.
const PASSES_BEFORE_RETRY: u8 = 32;

/// The limit of one action.
#[derive(Default)]
pub(super) struct BatchLimit {
    rows_max: Option<usize>,
    /// The last successful limit, while a higher one is being tried.
    proven: Option<usize>,
    successes_needed: u8,
    has_failed: bool,
}

impl BatchLimit {
    /// How many of `rows` the next attempt may have.
    pub(super) fn cap(&self, rows: usize) -> usize {
        self.rows_max.map_or(rows, |max| max.min(rows))
    }

    /// Records a successful batch of this size.
    pub(super) fn record_success(&mut self, rows: usize) {
        self.has_failed = false;
        if self.rows_max.is_some_and(|max| rows >= max) {
            self.successes_needed = self.successes_needed.saturating_sub(1);
            if self.successes_needed == 0 {
                (self.proven, self.rows_max) = (Some(rows), rows.checked_mul(2));
            }
        }
    }

    /// Records that a whole batch failed although the target is reachable.
    pub(super) fn record_failure(&mut self, rows: usize) {
        // The first retry is the same request, so that the target can recognise a duplicate.
        if !std::mem::replace(&mut self.has_failed, true) || self.cap(rows) < rows {
            return;
        }
        (self.rows_max, self.successes_needed) = match self.proven.take().filter(|it| *it < rows) {
            Some(proven) => (Some(proven), PASSES_BEFORE_RETRY),
            None => (Some(rows.div_ceil(4)), 0),
        };
    }
}

#[test]
fn a_targets_batch_limit_is_learned_with_few_failures_and_forgotten_when_it_is_lifted() {
    for most in [1, 2, 7, 100, 499] {
        let (mut limit, mut failures) = (BatchLimit::default(), 0);
        for _ in 0..200 {
            let rows = limit.cap(500);
            failures += usize::from(rows > most);
            if rows > most { limit.record_failure(rows) } else { limit.record_success(rows) }
        }
        assert!(failures < 20 && limit.cap(500) > most / 2, "{most}: {failures}");
        (0..50).for_each(|_| limit.record_success(limit.cap(500)));
        assert_eq!(limit.cap(500), 500);
    }
}
