//! Bisects a rejected batch to isolate the offending items.

use std::ops::Range;

use crate::{AmbiguousError, Outcome, Result};

/// Writes `runs`, contiguous index ranges starting at 0, and returns each item's outcome.
///
/// `attempt` writes a range atomically. A rejected range is bisected until the bad items are
/// isolated. Writing stops at a failure or an ambiguous rejection, so a retry preserves order.
pub(crate) async fn write<F: Future<Output = Result<Outcome>>>(
    mut runs: Vec<Range<usize>>,
    attempt: impl Fn(Range<usize>) -> F,
) -> Vec<Outcome> {
    let count = runs.last().map_or(0, |run| run.end);
    let mut outcomes = Vec::with_capacity(count);
    runs.reverse();
    // The end of the last rejected range, and of the last one in which a part succeeded.
    let (mut failed_until, mut singled_until) = (0, 0);
    while let Some(run) = runs.pop() {
        match attempt(run.clone()).await {
            Ok(Outcome::Refused(_) | Outcome::Doubted(_)) if run.len() > 1 => {
                let middle = run.start.midpoint(run.end);
                failed_until = failed_until.max(run.end);
                runs.extend([middle..run.end, run.start..middle]);
            }
            Ok(Outcome::Doubted(uncertainty)) => {
                let is_isolated = run.end <= singled_until;
                outcomes.push(Outcome::Doubted(AmbiguousError { is_isolated, ..uncertainty }));
                outcomes.resize(count, Outcome::Untried);
                break;
            }
            Ok(Outcome::Delivered) => {
                singled_until = failed_until;
                outcomes.resize(run.end, Outcome::Delivered);
            }
            Ok(outcome) => outcomes.resize(run.end, outcome),
            Err(failure) => {
                outcomes.resize(count, failure.into());
                break;
            }
        }
    }
    outcomes
}

/// Returns ranges of adjacent items that can share a request.
pub(crate) fn adjacent_ranges<T>(
    items: &[T],
    is_alike: impl FnMut(&T, &T) -> bool,
) -> Vec<Range<usize>> {
    let mut end = 0;
    let range = |run: &[T]| {
        end += run.len();
        end - run.len()..end
    };
    items.chunk_by(is_alike).map(range).collect()
}
