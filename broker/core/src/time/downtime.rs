//! A single broker's downtime, which only its own clock measured. Deterministic.
//!
//! Stream retention uses *retention time*: cluster time with each such downtime removed, and then
//! added in full once the clock has gone uncorrected for long enough.

use serde::{Deserialize, Serialize};

use super::replicated_offsets::Offsets;
use super::{TimeMark, difference};
use crate::types::Millis;

const HOUR: u64 = 60 * 60_000;

/// The longest ordinary downtime: a long weekend.
pub(super) const PLAUSIBLE_GAP_MILLIS_MAX: u64 = 4 * 24 * HOUR;

/// Maximum unconfirmed downtimes. Beyond it, the oldest is confirmed early.
const PENDING_MAX: usize = 64;

/// The running time after which a jump or a downtime of this size is trusted. An unusual one leaves
/// time for a person to correct the clock.
const fn confirmation_millis(millis: i64) -> u64 {
    if millis.unsigned_abs() > PLAUSIBLE_GAP_MILLIS_MAX { 24 * HOUR } else { HOUR }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Pending {
    /// The cluster time at which the broker started.
    end: Millis,
    /// The duration by the system clock, including later corrections. Negative if it is behind.
    millis: i64,
    confirm_at: Millis,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Downtimes {
    /// Retention time minus cluster time.
    pub(super) retention: Offsets,
    /// Oldest first.
    pending: Vec<Pending>,
    /// How far the clock has been set back. Setting it forward again is not downtime.
    behind: i64,
    /// When the last jump of the date is confirmed.
    jump_confirm_at: Millis,
}

impl Downtimes {
    /// Applies a mark that follows an entry at `latest`, and changes the date offset by `jump`.
    pub(super) fn apply(&mut self, mark: TimeMark, latest: Millis, jump: i64) {
        let confirm_at = |millis| mark.at.plus(confirmation_millis(millis));
        if mark.is_unconfirmed {
            for earlier in &mut self.pending {
                earlier.confirm_at = earlier.confirm_at.plus(mark.at.since(latest));
            }
            let millis = difference(mark.at, latest).max(0);
            self.retention.shift(mark.at, -millis);
            self.pending.push(Pending { end: mark.at, millis, confirm_at: confirm_at(millis) });
        }
        if jump != 0 {
            self.jump_confirm_at = self.jump_confirm_at.max(confirm_at(jump));
            if let Some(last) = self.pending.last_mut() {
                last.millis = last.millis.saturating_add(jump);
                last.confirm_at = confirm_at(last.millis);
            } else {
                self.behind = self.behind.saturating_sub(jump).max(0);
            }
        }
        self.confirm(mark.at);
    }

    /// Adds the downtimes that are confirmed at `now` to the retention time.
    pub(super) fn confirm(&mut self, now: Millis) {
        // A slow clock that may still be corrected must not cancel earlier downtime.
        let is_settled =
            self.pending.last().is_none_or(|it| it.millis >= 0 || it.confirm_at <= now);
        while let Some(&Pending { end, mut millis, confirm_at }) = self.pending.first()
            && ((is_settled && confirm_at <= now) || self.pending.len() > PENDING_MAX)
        {
            self.pending.remove(0);
            // A fast clock that is corrected across a reboot causes a negative downtime.
            for later in &mut self.pending {
                let excess = millis.min(later.millis.saturating_neg()).max(0);
                (millis, later.millis) = (millis - excess, later.millis + excess);
            }
            // A much shorter downtime cannot contain the correction of a slow clock.
            let is_correction = millis < 0 || millis >= self.behind / 2;
            let correction = if is_correction { millis.min(self.behind) } else { 0 };
            self.behind = self.behind.saturating_sub(correction);
            self.retention.shift(end, millis - correction);
        }
    }

    pub(super) fn is_date_confirmed(&self, now: Millis) -> bool {
        self.pending.is_empty() && self.jump_confirm_at <= now
    }
}
