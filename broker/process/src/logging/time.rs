//! Timestamp formatting for log lines.

use std::fmt;

use broker_config::Log;
use jiff::Zoned;
use jiff::fmt::strtime::{BrokenDownTime, Config};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// The timestamp format.
pub(super) enum Clock {
    Rfc3339,
    /// A `strftime` format, in local time.
    Format(String),
}

impl Clock {
    pub(super) fn new(log: &Log) -> Self {
        match log.time_format.as_deref() {
            None | Some("") => Self::Rfc3339,
            Some(format) => Self::Format(format.to_owned()),
        }
    }
}

impl FormatTime for Clock {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        match self {
            Self::Rfc3339 => SystemTime.format_time(w),
            Self::Format(format) => w.write_str(&formatted(&Zoned::now(), format)),
        }
    }
}

/// Unknown conversion specifiers are copied verbatim, as in C.
fn formatted(time: &Zoned, format: &str) -> String {
    let config = Config::new().lenient(true);
    let time = BrokenDownTime::from(time);
    time.to_string_with_config(&config, format).unwrap_or_else(|_| format.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_use_the_configured_format() {
        let time: Zoned = "2026-12-19T01:02:03+01:00[+01:00]".parse().unwrap();
        assert_eq!(formatted(&time, "%Y-%m-%dT%H:%M:%S%z:"), "2026-12-19T01:02:03+0100:");
        assert_eq!(formatted(&time, "%!"), "%!");
    }
}
