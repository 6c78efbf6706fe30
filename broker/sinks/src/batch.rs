//! Finds the items that make a target refuse a whole batch.

use std::ops::Range;

use crate::{Outcome, Result};

/// Writes `runs`, which cover the positions from 0 in order, and gives each position its outcome.
///
/// `attempt` writes all of a range or nothing. A refused range is halved until the bad items stand
/// alone. Nothing is written after a failure, so a retry keeps the order.
pub(crate) async fn write<F: Future<Output = Result<Outcome>>>(
    mut runs: Vec<Range<usize>>,
    attempt: impl Fn(Range<usize>) -> F,
) -> Vec<Outcome> {
    let count = runs.last().map_or(0, |run| run.end);
    let mut outcomes = Vec::with_capacity(count);
    runs.reverse();
    while let Some(run) = runs.pop() {
        match attempt(run.clone()).await {
            Ok(Outcome::Refused(_)) if run.len() > 1 => {
                let middle = run.start.midpoint(run.end);
                runs.extend([middle..run.end, run.start..middle]);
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

/// The ranges of neighbours that may share a request.
pub(crate) fn runs<T>(items: &[T], is_alike: impl FnMut(&T, &T) -> bool) -> Vec<Range<usize>> {
    let mut end = 0;
    let range = |run: &[T]| {
        end += run.len();
        end - run.len()..end
    };
    items.chunk_by(is_alike).map(range).collect()
}
