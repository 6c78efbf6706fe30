//! Rate limiting for log lines that clients can trigger.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::poison_free_lock::lock;

/// Maximum lines per [`WINDOW`].
const LINES_MAX: u32 = 5;

const WINDOW: Duration = Duration::from_secs(1);

/// Allows a few log lines of one kind per second, then logs how many were suppressed.
#[derive(Debug)]
pub struct LogRateLimit {
    limit: Mutex<Limit>,
    /// Describes the suppressed lines.
    others: &'static str,
}

impl LogRateLimit {
    /// `others` is the message logged with the count of suppressed lines.
    pub const fn new(others: &'static str) -> Self {
        Self { limit: Mutex::new(Limit::new()), others }
    }

    /// Whether another line may be logged. Suppressed lines are counted and reported.
    pub fn allows_line(&'static self) -> bool {
        match lock(&self.limit).check_line(Instant::now()) {
            LineAction::Tell => return true,
            LineAction::LeaveOut { is_first: true } => drop(tokio::spawn(self.report_suppressed())),
            LineAction::LeaveOut { is_first: false } => {}
        }
        false
    }

    /// Logs the number of suppressed lines when the window ends.
    async fn report_suppressed(&self) {
        tokio::time::sleep(WINDOW).await;
        let count = lock(&self.limit).take_suppressed();
        tracing::warn!(count, "{}; log lines suppressed", self.others);
    }
}

/// Line counts for the current window. Pure: time is a parameter.
#[derive(Debug)]
struct Limit {
    /// The start of the window; `None` before the first line.
    since: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

/// Whether a line is written or suppressed.
#[derive(Debug, PartialEq, Eq)]
enum LineAction {
    Tell,
    /// Suppressed. The first such line schedules the summary.
    LeaveOut {
        is_first: bool,
    },
}

impl Limit {
    const fn new() -> Self {
        Self { since: None, lines: 0, suppressed: 0 }
    }

    /// Decides whether to write the next line.
    fn check_line(&mut self, now: Instant) -> LineAction {
        if self.since.is_none_or(|since| now.saturating_duration_since(since) >= WINDOW) {
            (self.since, self.lines) = (Some(now), 0);
        }
        if self.lines < LINES_MAX {
            self.lines += 1;
            return LineAction::Tell;
        }
        self.suppressed += 1;
        LineAction::LeaveOut { is_first: self.suppressed == 1 }
    }

    /// Returns and resets the suppressed count.
    fn take_suppressed(&mut self) -> u64 {
        std::mem::take(&mut self.suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_per_second_and_suppressed_lines_are_counted() {
        let mut limit = Limit::new();
        let start = Instant::now();
        let mut ask = |milliseconds| limit.check_line(start + Duration::from_millis(milliseconds));
        for _ in 0..LINES_MAX {
            assert_eq!(ask(0), LineAction::Tell);
        }
        assert_eq!(ask(999), LineAction::LeaveOut { is_first: true });
        assert_eq!(ask(999), LineAction::LeaveOut { is_first: false });
        assert_eq!(ask(1_000), LineAction::Tell);
        assert_eq!(limit.take_suppressed(), 2);
        assert_eq!(limit.take_suppressed(), 0);
    }
}
