//! Cron schedules, for backups and maintenance windows. Pure.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use croner_jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::Timestamp;

/// A five-field cron expression in a time zone, known to fire at least once.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

/// Why a schedule is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// The expression can't be read.
    #[error(
        "{expression:?} is not a cron schedule ({cause}): write minute, hour, day of month, month \
         and day of week, as in \"0 3 * * *\""
    )]
    Malformed {
        /// The user's text.
        expression: String,
        /// The parser's error.
        cause: String,
    },
    /// No date matches, as with 30 February.
    #[error("the schedule {0:?} never fires: choose a day that its month has")]
    NeverFires(String),
    /// The time zone database has no such name.
    #[error("{0:?} is not a time zone: use an IANA name, such as Europe/Berlin or UTC")]
    UnknownZone(String),
}

impl Schedule {
    /// Reads an expression such as `0 3 * * *` or `@daily`. The default zone is UTC.
    ///
    /// # Errors
    /// The expression is malformed or never fires, or the zone is unknown.
    pub fn parse(expression: &str, zone: Option<&str>) -> Result<Self, ScheduleError> {
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
        let cron = parser.build().parse(expression).map_err(|error| ScheduleError::Malformed {
            expression: expression.to_owned(),
            cause: error.to_string().trim_end_matches('.').to_owned(),
        })?;
        let zone = match zone {
            Some(name) => TimeZoneDatabase::bundled()
                .get(name)
                .map_err(|_| ScheduleError::UnknownZone(name.to_owned()))?,
            None => TimeZone::UTC,
        };
        let schedule = Self { cron, zone };
        match schedule.next_after(Timestamp::UNIX_EPOCH) {
            Some(_) => Ok(schedule),
            None => Err(ScheduleError::NeverFires(expression.to_owned())),
        }
    }

    /// The first time after `time` at which the schedule fires.
    #[must_use]
    pub fn next_after(&self, time: Timestamp) -> Option<Timestamp> {
        let whole = croner_jiff::Timestamp::from_second(time.as_second()).ok()?;
        let next = self
            .cron
            .find_next_occurrence(&whole.to_zoned_datetime(self.zone.clone()), false)
            .ok()?;
        Timestamp::from_second(next.timestamp().as_second()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(expression: &str, zone: Option<&str>, after: &str) -> String {
        let schedule = Schedule::parse(expression, zone).unwrap();
        schedule.next_after(after.parse().unwrap()).unwrap().to_string()
    }

    #[test]
    fn a_schedule_fires_by_the_clock_of_its_zone() {
        assert_eq!(next("0 3 * * *", None, "2026-01-01T03:00:00.5Z"), "2026-01-02T03:00:00Z");
        assert_eq!(next("@daily", None, "2026-01-01T03:00:00Z"), "2026-01-02T00:00:00Z");
        let berlin = Some("Europe/Berlin");
        assert_eq!(next("0 3 * * *", berlin, "2026-01-01T00:00:00Z"), "2026-01-01T02:00:00Z");
        assert_eq!(next("0 3 * * *", berlin, "2026-07-01T00:00:00Z"), "2026-07-01T01:00:00Z");
    }

    #[test]
    fn a_bad_schedule_says_what_to_change() {
        for (expression, zone, advice) in [
            ("0 3 30 2 *", None, "never fires"),
            ("nightly", None, "as in \"0 3 * * *\""),
            ("0 0 3 * * *", None, "is not a cron schedule"),
            ("0 3 * * *", Some("Berlin"), "Europe/Berlin"),
        ] {
            let message = Schedule::parse(expression, zone).unwrap_err().to_string();
            assert!(message.contains(advice), "{message}");
        }
    }
}
