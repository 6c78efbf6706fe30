//! Translates a [`MosquittoConfig`] to a broker configuration and compatibility warnings. Pure.

mod bridges;
mod compat_warnings;
mod console;
mod control_api_settings;
mod go_auth;
mod limits;
mod listeners;
mod log;
mod persistence;
mod policy;
mod protocol;
mod tls;

use std::fmt;
use std::path::{Path, PathBuf};

use broker_config::{Config, ConfigError, Delayed, Durability, Mqtt, Profile, RawConfig, Sys};

use crate::conf::{self, ConfSource, Line, Position};
use crate::database::DatabaseFile;
use crate::error::{ConfError, ConfErrors};
use crate::model::{Built, Listener, MosquittoConfig};
use persistence::Persistence;

pub use persistence::DATA_DIR;

/// Command-line options that supplement the file.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a> {
    /// `-p`, repeatable: the ports to use if the file has no listener.
    pub ports: &'a [u16],
    /// `-v`: everything is logged.
    pub verbose: bool,
    /// `-q`: nothing is logged.
    pub quiet: bool,
    /// `-d`: run as a daemon, without terminal output.
    pub is_daemon: bool,
    /// The directory for the temporary data of a broker without `persistence`.
    pub transient_dir: &'a Path,
}

/// A configuration problem that does not prevent startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The line.
    pub at: Option<Position>,
    /// A sentence that describes the difference from Mosquitto.
    pub message: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.at {
            Some(at) => write!(f, "{at}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// The translated broker configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Translation {
    /// The equivalent of `broker.toml`.
    pub config: RawConfig,
    /// Whether the file sets `user`. Otherwise Mosquitto runs as `mosquitto`.
    pub sets_user: bool,
    /// The data directory of releases that ignored `persistence_file`, if it differs.
    pub legacy_data_dir: Option<PathBuf>,
    /// Mosquitto's database, if it has `persistence` or the SQLite plugin.
    pub database: Option<DatabaseFile>,
    /// Differences from Mosquitto's behaviour, in line order.
    pub warnings: Vec<Warning>,
}

/// A best-effort translation, with its errors.
#[derive(Debug, Clone)]
pub struct ConfAnalysis {
    /// Its lines, with those of included files.
    pub lines: Vec<Line>,
    /// The model built from the valid lines.
    pub model: MosquittoConfig,
    /// The translation, with the same listeners as `model`. Unsafe to run if there are errors.
    pub translation: Translation,
    /// Errors for lines that are invalid or cannot be applied.
    pub errors: ConfErrors,
}

/// Reads a configuration with its includes, and translates it to a broker configuration.
///
/// `path` is the main file, or `None` if Mosquitto was started without one.
///
/// # Errors
/// Every line that is invalid, or cannot be applied or safely ignored.
pub fn translate(
    path: Option<&str>,
    source: &mut dyn ConfSource,
    options: Options<'_>,
) -> Result<Translation, ConfErrors> {
    let ConfAnalysis { translation, errors, .. } = analyse(path, source, options);
    errors.into_result().map(|()| translation)
}

/// Like [`translate`], for callers that report errors and continue.
pub fn analyse(
    path: Option<&str>,
    source: &mut dyn ConfSource,
    options: Options<'_>,
) -> ConfAnalysis {
    let (lines, errors) = match path {
        Some(path) => conf::read(path, source),
        None => Default::default(),
    };
    let mut built = MosquittoConfig::build(&lines);
    let mut all = errors.0;
    all.append(&mut built.errors.0);
    let Built { mut config, warnings, .. } = built;
    let mut translator = Translator { source, errors: all, warnings, chains: Vec::new() };
    translator.apply_command_line(&mut config, options);
    let raw = translator.raw_config(&config, options);
    let Translator { mut errors, mut warnings, .. } = translator;
    if errors.is_empty()
        && let Err(error) = Config::try_from(raw.clone())
    {
        errors.push(match error_position(&error, &config) {
            Some(at) => ConfError::Line { at, problem: error.to_string() },
            None => {
                let (path, reason) = (path.unwrap_or_default().to_owned(), error.to_string());
                ConfError::Unreadable { at: None, path, reason }
            }
        });
    }
    let place = |at: &Option<Position>| {
        let file = |at: &Position| lines.iter().position(|line| line.at == *at);
        at.as_ref().and_then(file).unwrap_or(usize::MAX)
    };
    warnings.sort_by_key(|warning| place(&warning.at));
    let sets_user = config.global.get("user").is_some();
    let persistence = Persistence::of(&config);
    let legacy_data_dir = persistence.and_then(Persistence::legacy_data_dir);
    let database = persistence.map(|persistence| DatabaseFile {
        path: persistence.database(),
        bridges: config.bridges.iter().map(bridges::session).collect(),
    });
    let translation = Translation { config: raw, sets_user, legacy_data_dir, database, warnings };
    ConfAnalysis { lines, model: config, translation, errors: ConfErrors(errors) }
}

/// The line that caused a validation error in the translated configuration.
fn error_position(error: &ConfigError, config: &MosquittoConfig) -> Option<Position> {
    match error {
        ConfigError::DuplicateAddress { address, .. } => {
            let mut later = config.listeners.iter().rev();
            later.find(|listener| listener.port == address.port())?.at.clone()
        }
        _ => None,
    }
}

struct Translator<'a> {
    source: &'a mut dyn ConfSource,
    errors: Vec<ConfError>,
    warnings: Vec<Warning>,
    chains: Vec<go_auth::Chain>,
}

impl Translator<'_> {
    fn warn(&mut self, at: Option<&Position>, message: impl Into<String>) {
        self.warnings.push(Warning { at: at.cloned(), message: message.into() });
    }

    fn reject(&mut self, at: &Position, name: &str, why: impl Into<String>) {
        let (at, name) = (at.clone(), name.to_owned());
        self.errors.push(ConfError::Refused { at, name, why: why.into() });
    }

    /// As in Mosquitto, `-p` applies only if no listener is configured.
    fn apply_command_line(&mut self, config: &mut MosquittoConfig, options: Options<'_>) {
        let Some((first, more)) = options.ports.split_first() else { return };
        if !config.is_local {
            let why = "the configuration already defines listeners";
            return self.warn(None, format!("-p {first} is ignored: {why}"));
        }
        config.listeners[0].port = *first;
        for port in more {
            if config.listeners.iter().all(|listener| listener.port != *port) {
                config.listeners.push(Listener { port: *port, ..config.listeners[0].clone() });
                let number = config.listeners.len() - 1;
                let plugins = config.plugins.iter_mut().map(|plugin| &mut plugin.listeners);
                plugins.filter(|own| own.contains(&0)).for_each(|own| own.push(number));
            }
        }
    }

    fn raw_config(&mut self, config: &MosquittoConfig, options: Options<'_>) -> RawConfig {
        self.plugins(config);
        self.add_compat_warnings(config);
        let data_dir = self.persistence(config);
        let is_persistent = data_dir.is_some();
        let mqtt = Mqtt { profile: Profile::Mosquitto, ..self.mqtt(config) };
        let (listeners, tls, policy) = self.listeners(config, &mqtt);
        RawConfig {
            data_dir: data_dir.unwrap_or_else(|| options.transient_dir.to_owned()),
            pid_file: config.global.text("pid_file").map(PathBuf::from),
            user: config.global.text("user").filter(|name| *name != "root").map(str::to_owned),
            durability: if is_persistent { Durability::Local } else { Durability::Memory },
            console: self.console(config, tls.is_some()),
            tls,
            policy,
            listeners,
            sessions: self.sessions(config, is_persistent),
            mqtt,
            retained: limits::retained(config),
            limits: self.limits(config),
            sys: sys(config),
            bridges: self.translate_bridges(config, is_persistent),
            authentication: self.providers(),
            control: self.translate_control(config),
            // Mosquitto treats delayed-publish topics as ordinary topics.
            delayed: Delayed { messages_max: 0, ..Delayed::default() },
            log: self.log(config, options),
            ..RawConfig::default()
        }
    }

    fn plugins(&mut self, config: &MosquittoConfig) {
        for plugin in config.plugins.iter().filter(|plugin| !plugin.is_supported()) {
            let why = format!(
                "{:?} is not one of the supported plugins: mosquitto_dynamic_security, \
                 mosquitto_password_file, mosquitto_acl_file, mosquitto_persist_sqlite, go-auth. \
                 An extension can replace it: see docs/migrate/plugins.md",
                plugin.path
            );
            self.reject(&plugin.at, "plugin", why);
        }
    }
}

fn sys(config: &MosquittoConfig) -> Sys {
    let asked = config.global.integer("sys_interval").and_then(|n| u16::try_from(n).ok());
    asked.map_or_else(Sys::default, |interval_seconds| Sys { interval_seconds })
}
