//! Certificate expiry thresholds of 30, 14 and 7 days. Pure.

use broker_certificates::expiry::warning_time;
use jiff::Timestamp;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// How close a certificate is to expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// 30 days are left.
    NotRenewed,
    /// 14 days are left.
    Expiring,
    /// 7 days are left.
    AboutToExpire,
    /// The certificate has expired.
    Expired,
}

impl Stage {
    const ALL: [Self; 4] = [Self::NotRenewed, Self::Expiring, Self::AboutToExpire, Self::Expired];

    /// The reason of a condition or an Event.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotRenewed => "CertificateNotRenewed",
            Self::Expiring => "CertificateExpiring",
            Self::AboutToExpire => "CertificateAboutToExpire",
            Self::Expired => "CertificateExpired",
        }
    }

    /// The days that a long-lived certificate has left when the stage begins.
    #[must_use]
    pub fn days_left(self) -> i64 {
        match self {
            Self::NotRenewed => 30,
            Self::Expiring => 14,
            Self::AboutToExpire => 7,
            Self::Expired => 0,
        }
    }

    /// The phrase that precedes the expiry time in a message.
    pub(super) fn expiry_phrase(self) -> &'static str {
        match self {
            Self::NotRenewed => "is due for renewal and expires",
            Self::Expiring => "expires soon,",
            Self::AboutToExpire => "is about to expire,",
            Self::Expired => "has expired",
        }
    }
}

/// A certificate's validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its start.
    pub not_before: Timestamp,
    /// Its end.
    pub not_after: Timestamp,
}

impl Validity {
    /// The stage at `now`; `None` before the first.
    #[must_use]
    pub fn stage(self, now: Timestamp) -> Option<Stage> {
        Stage::ALL.into_iter().rev().find(|stage| now.as_second() >= self.stage_start(*stage))
    }

    /// When the next stage starts; `None` after expiry.
    #[must_use]
    pub fn next_threshold(self, now: Timestamp) -> Option<Timestamp> {
        let starts = Stage::ALL.into_iter().map(|stage| self.stage_start(stage));
        Timestamp::from_second(starts.filter(|start| *start > now.as_second()).min()?).ok()
    }

    /// The expiry, rounded down by a small fraction of the lifetime. In a large fleet the earliest
    /// expiry changes every few minutes, which must not cause status writes.
    pub(super) fn rounded_end(self) -> Timestamp {
        let step = [DAY, HOUR].into_iter().find(|step| self.lifetime_seconds() >= 30 * step);
        let end = self.not_after.as_second();
        let rounded = end - end.rem_euclid(step.unwrap_or(5 * MINUTE));
        Timestamp::from_second(rounded).unwrap_or(self.not_after)
    }

    fn lifetime_seconds(self) -> i64 {
        (self.not_after.as_second() - self.not_before.as_second()).max(0)
    }

    /// Unix seconds.
    fn stage_start(self, stage: Stage) -> i64 {
        warning_time(self.not_before.as_second(), self.not_after.as_second(), stage.days_left())
    }
}
