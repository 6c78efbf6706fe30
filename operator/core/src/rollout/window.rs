//! Maintenance windows: the times in which brokers may be restarted. Pure.

use std::time::Duration;

use jiff::Timestamp;
use operator_api::cluster::MaintenanceWindow;
use operator_api::measure;

use crate::cluster::{Problem, ProblemReason};
use crate::cron_schedule::Schedule;

/// A shorter window could open and close between two reconciles.
const SHORTEST: Duration = Duration::from_mins(1);
/// The longest window: a month.
const LONGEST: Duration = Duration::from_hours(744);

/// A cluster's windows. Without any, brokers may be restarted at any time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Windows(Vec<(Schedule, Duration)>);

impl Windows {
    /// Reads the windows of a spec, and adds a problem for each bad one.
    pub(crate) fn read(written: &[MaintenanceWindow], problems: &mut Vec<Problem>) -> Self {
        let mut windows = Vec::new();
        for (at, window) in written.iter().enumerate() {
            match parse_window(window) {
                Ok(window) => windows.push(window),
                Err(why) => {
                    let message = format!("rollout.maintenanceWindows[{at}]: {why}");
                    problems.push(Problem::new(ProblemReason::InvalidValue, message));
                }
            }
        }
        Self(windows)
    }

    /// When the next window opens; `None` if restarts are allowed now.
    pub(crate) fn closed_until(&self, now: Timestamp) -> Option<Timestamp> {
        let not_yet_over = self.0.iter().filter_map(|(schedule, duration)| {
            schedule.next_after(now.checked_sub(*duration).ok()?)
        });
        not_yet_over.min().filter(|opens| *opens > now)
    }
}

fn parse_window(window: &MaintenanceWindow) -> Result<(Schedule, Duration), String> {
    let schedule = Schedule::parse(&window.schedule, window.time_zone.as_deref());
    let duration = measure::duration(&window.duration)
        .filter(|duration| (SHORTEST..=LONGEST).contains(duration))
        .ok_or("duration must be from 1m to 31d")?;
    Ok((schedule.map_err(|error| error.to_string())?, duration))
}
