//! When the end of a certificate is near enough for a warning.

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// The shortest life of a certificate that is renewed 30 days before its end.
const FULL_LIFE: i64 = 90 * DAY;

/// More certificates than this in one place are a general trust store, such as a system's. Some of its
/// members are always near their end.
pub const BUNDLE_MAX: usize = 16;

/// When the warning begins that a long-lived certificate gets with so many `days` left.
///
/// Renewal is due with a third of the life left, so the thresholds shrink with a life below 90 days.
/// The first one also leaves a punctual renewal the time to happen.
#[must_use]
pub fn threshold(not_before: i64, not_after: i64, days: i64) -> i64 {
    let life = (not_after - not_before).max(0);
    let scaled = |seconds: i64| seconds * life.min(FULL_LIFE) / FULL_LIFE;
    let overdue = (life / 3 - scaled(HOUR).max(5 * MINUTE)).max(0);
    not_after - scaled(days * DAY).min(overdue)
}
