//! `[log]`: logging settings. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::raw::is_yes;
use crate::validate::{check_path, check_range};

/// `local7`, the highest facility in RFC 5424.
const SYSLOG_FACILITY_MAX: u8 = 23;

/// `[log]`: log level, format and any number of destinations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// The log line format.
    pub format: LogFormat,
    /// The minimum severity logged.
    pub level: LogLevel,
    /// The `strftime` format of timestamps, in local time; empty omits them. Default: RFC 3339 in
    /// UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_format: Option<String>,
    /// Whether to log to standard error (default).
    #[serde(skip_serializing_if = "is_yes")]
    pub stderr: bool,
    /// Whether to log to standard output.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stdout: bool,
    /// A log file to append to; reopened on SIGHUP for log rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<PathBuf>,
    /// Enables syslog (`/dev/log`) with this facility, 0 to 23; 3 is `daemon`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub syslog_facility: Option<u8>,
}

impl Default for Log {
    /// Logs to standard error.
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
        check_range(
            "log.syslog_facility",
            self.syslog_facility.unwrap_or(0),
            0,
            SYSLOG_FACILITY_MAX,
        )?;
        check_path("log.file", self.file.as_ref(), "a path")
    }
}

/// The log line format.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One JSON object per line.
    #[default]
    Json,
    /// Human-readable text.
    Text,
}

/// The minimum severity logged.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Failures that need attention.
    Error,
    /// Unexpected but recoverable events.
    Warn,
    /// State changes.
    #[default]
    Info,
    /// Troubleshooting detail.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// Returns the value as spelt in `broker.toml`.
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
