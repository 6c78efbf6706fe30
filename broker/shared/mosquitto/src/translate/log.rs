//! Translates log levels and destinations. Pure.

use std::path::PathBuf;

use broker_config::{Log, LogFormat, LogLevel};

use super::{Options, Translator};
use crate::error::ConfError;
use crate::model::{MosquittoConfig, Setting};

/// `daemon`, Mosquitto's default syslog facility.
const SYSLOG_DAEMON: u8 = 3;

/// `local0`, selected by `log_facility 0`.
const SYSLOG_LOCAL: u8 = 16;

impl Translator<'_> {
    pub(super) fn log(&mut self, config: &MosquittoConfig, options: Options<'_>) -> Log {
        let nowhere = Log { stderr: false, format: LogFormat::Text, ..Log::default() };
        let (to, level) = (self.destinations(config, options), self.level(config));
        let time_format = match config.global.bool("log_timestamp") {
            Some(false) => Some(String::new()),
            _ => config.global.text("log_timestamp_format").map(str::to_owned),
        };
        match (options.quiet, options.verbose, level) {
            (true, ..) | (_, false, None) => nowhere,
            (_, true, _) => Log { level: LogLevel::Debug, time_format, ..to },
            (_, _, Some(level)) => Log { level, time_format, ..to },
        }
    }

    /// Each `log_dest` adds a destination, and `none` clears the earlier ones.
    fn destinations(&mut self, config: &MosquittoConfig, options: Options<'_>) -> Log {
        let nowhere = Log { stderr: false, format: LogFormat::Text, ..Log::default() };
        let facility = match config.global.integer("log_facility") {
            Some(local) => SYSLOG_LOCAL + u8::try_from(local).unwrap_or(0),
            None => SYSLOG_DAEMON,
        };
        let (mut to, mut is_set, mut unknown) = (nowhere.clone(), false, false);
        for setting in config.global.all("log_dest") {
            let (word, rest) = setting.text.split_once(' ').unwrap_or((&setting.text, ""));
            is_set = true;
            match (word, rest.trim()) {
                ("none", _) => (to, unknown) = (nowhere.clone(), false),
                ("stderr", _) => to.stderr = true,
                ("stdout", _) => to.stdout = true,
                ("syslog", _) => to.syslog_facility = Some(facility),
                ("file", "") => {
                    self.report_unknown_value(setting, "log_dest", "a path after `file`")
                }
                ("file", path) => to.file = Some(PathBuf::from(path)),
                ("topic" | "dlt" | "android", _) => {
                    unknown = true;
                    let message = format!(
                        "log_dest {word}: not supported; if no other destination is set, logs go \
                         to standard error"
                    );
                    self.warn(Some(&setting.at), message);
                }
                _ => {
                    let words = "one of stderr, stdout, syslog, topic, file or none";
                    self.report_unknown_value(setting, "log_dest", words);
                }
            }
        }
        if unknown && to == nowhere {
            to.stderr = true;
        }
        match (is_set, options.is_daemon) {
            (true, _) => to,
            // Nobody reads a daemon's standard error.
            (false, true) => Log { syslog_facility: Some(facility), ..nowhere },
            (false, false) => Log { stderr: true, ..nowhere },
        }
    }

    /// `None` disables logging. Each `log_type` adds a type, and `none` clears the earlier ones.
    fn level(&mut self, config: &MosquittoConfig) -> Option<LogLevel> {
        let mut level = Some(LogLevel::default());
        let mut is_first = true;
        for setting in config.global.all("log_type") {
            let word = setting.text.split(' ').next().unwrap_or_default();
            let this = match word {
                "none" => None,
                "error" => Some(LogLevel::Error),
                "warning" => Some(LogLevel::Warn),
                "notice" | "information" | "websockets" | "internal" => Some(LogLevel::Info),
                "subscribe" | "unsubscribe" | "debug" | "all" => Some(LogLevel::Debug),
                _ => {
                    let words = "one of debug, error, warning, notice, information, none or all";
                    self.report_unknown_value(setting, "log_type", words);
                    continue;
                }
            };
            level = match (level, this) {
                (Some(level), Some(this)) if !is_first => Some(more_verbose(level, this)),
                _ => this,
            };
            is_first = false;
        }
        level
    }

    fn report_unknown_value(&mut self, setting: &Setting, name: &'static str, expected: &str) {
        let (at, value) = (setting.at.clone(), setting.text.clone());
        self.errors.push(ConfError::Value { at, name, value, expected: expected.to_owned() });
    }
}

/// The more verbose level.
fn more_verbose(one: LogLevel, other: LogLevel) -> LogLevel {
    let rank = |level| match level {
        LogLevel::Error => 0,
        LogLevel::Warn => 1,
        LogLevel::Info => 2,
        LogLevel::Debug => 3,
        LogLevel::Trace => 4,
    };
    if rank(other) > rank(one) { other } else { one }
}
