//! Thresholds for certificate expiry warnings.

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// The shortest lifetime for which renewal is due 30 days before expiry.
const FULL_LIFE: i64 = 90 * DAY;

/// A larger bundle is treated as a general trust store, such as the system's, in which some
/// certificates are always close to expiry.
pub const BUNDLE_MAX: usize = 16;

/// The start time of the warning that a long-lived certificate gets `days` before expiry.
///
/// Renewal is due with a third of the lifetime left, so thresholds scale down for lifetimes below
/// 90 days. The first threshold also allows time for a scheduled renewal to complete.
#[must_use]
pub fn warning_time(not_before: i64, not_after: i64, days: i64) -> i64 {
    let life = (not_after - not_before).max(0);
    let scaled = |seconds: i64| seconds * life.min(FULL_LIFE) / FULL_LIFE;
    let overdue = (life / 3 - scaled(HOUR).max(5 * MINUTE)).max(0);
    not_after - scaled(days * DAY).min(overdue)
}
