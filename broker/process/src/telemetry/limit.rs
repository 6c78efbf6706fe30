//! Lines that clients can cause are limited in number.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::sync::lock;

/// Lines within [`WINDOW`].
const LINES_MAX: u32 = 5;

/// Over which lines are counted.
const WINDOW: Duration = Duration::from_secs(1);

/// The lines of one kind: a few a second, and then how many more there were.
#[derive(Debug)]
pub struct LineLimit {
    limit: Mutex<Limit>,
    /// What the others tell of.
    others: &'static str,
}

impl LineLimit {
    /// `others` names the lines, for the count of those that are left out.
    pub const fn new(others: &'static str) -> Self {
        Self { limit: Mutex::new(Limit::new()), others }
    }

    /// Whether one more line may be written; what is left out is counted and told.
    pub fn allows_one(&'static self) -> bool {
        match lock(&self.limit).ask(Instant::now()) {
            Verdict::Tell => return true,
            Verdict::LeaveOut { is_first: true } => drop(tokio::spawn(self.tell_count())),
            Verdict::LeaveOut { is_first: false } => {}
        }
        false
    }

    /// Says how many lines were left out, once the time is over that they are counted in.
    async fn tell_count(&self) {
        tokio::time::sleep(WINDOW).await;
        let count = lock(&self.limit).take_left_out();
        tracing::warn!(count, "{}; their lines are left out", self.others);
    }
}

/// The lines of late. Pure: the time is given.
#[derive(Debug)]
struct Limit {
    /// Since when they are counted; `None`: none yet.
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

/// What becomes of a line.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Tell,
    /// The first one: their count is to be told later.
    LeaveOut {
        is_first: bool,
    },
}

impl Limit {
    const fn new() -> Self {
        Self { since: None, lines: 0, left_out: 0 }
    }

    /// Asks for one more line.
    fn ask(&mut self, now: Instant) -> Verdict {
        if self.since.is_none_or(|since| now.saturating_duration_since(since) >= WINDOW) {
            (self.since, self.lines) = (Some(now), 0);
        }
        if self.lines < LINES_MAX {
            self.lines += 1;
            return Verdict::Tell;
        }
        self.left_out += 1;
        Verdict::LeaveOut { is_first: self.left_out == 1 }
    }

    /// How many were left out since this was asked last.
    fn take_left_out(&mut self) -> u64 {
        std::mem::take(&mut self.left_out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_a_few_lines_and_one_who_counts_the_others() {
        let mut limit = Limit::new();
        let start = Instant::now();
        let mut ask = |milliseconds| limit.ask(start + Duration::from_millis(milliseconds));
        for _ in 0..LINES_MAX {
            assert_eq!(ask(0), Verdict::Tell);
        }
        assert_eq!(ask(999), Verdict::LeaveOut { is_first: true });
        assert_eq!(ask(999), Verdict::LeaveOut { is_first: false });
        assert_eq!(ask(1_000), Verdict::Tell);
        assert_eq!(limit.take_left_out(), 2);
        assert_eq!(limit.take_left_out(), 0);
    }
}
