//! `[log]`: its keys, their defaults and their ranges. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::raw::is_yes;
use crate::validate::{named, range};

/// `local7`, the last one of RFC 5424.
const SYSLOG_FACILITY_MAX: u8 = 23;

/// `[log]`: what is logged, how, and where to; to several places at once, or to none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// One JSON object a line, or text for people.
    pub format: LogFormat,
    /// Least severity that is written.
    pub level: LogLevel,
    /// How each line says when it was written, as `strftime` has it, in local time; empty: it does not.
    /// Absent: RFC 3339 in UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_format: Option<String>,
    /// Whether lines go to standard error (default).
    #[serde(skip_serializing_if = "is_yes")]
    pub stderr: bool,
    /// Whether they go to standard output.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stdout: bool,
    /// A file that they are appended to; opened anew at HUP, for who has moved it away.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<PathBuf>,
    /// The facility, 0 to 23, under which the system's log (`/dev/log`) gets them; 3 is that of
    /// daemons. Absent: it gets none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub syslog_facility: Option<u8>,
}

impl Default for Log {
    /// All that matters, to standard error.
    fn default() -> Self {
        Self {
            format: LogFormat::default(),
            level: LogLevel::default(),
            time_format: None,
            stderr: true,
            stdout: false,
            file: None,
            syslog_facility: None,
        }
    }
}

impl Log {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        range("log.syslog_facility", self.syslog_facility.unwrap_or(0), 0, SYSLOG_FACILITY_MAX)?;
        named("log.file", self.file.as_ref(), "a path")
    }
}

/// Shape of a log line.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One JSON object a line.
    #[default]
    Json,
    /// Text for people.
    Text,
}

/// Least severity that is written.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// A person must look.
    Error,
    /// Unexpected, but work goes on.
    Warn,
    /// Changes of state.
    #[default]
    Info,
    /// For finding faults.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// The word in the file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}
