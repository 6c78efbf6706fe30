//! [`MosquittoConfig`] -> the broker's own configuration, and what will not be as it was. Pure.

mod bridges;
mod console;
mod control;
mod go_auth;
mod limits;
mod listeners;
mod log;
mod persistence;
mod policy;
mod protocol;
mod tls;
mod tolerated;

use std::fmt;
use std::path::{Path, PathBuf};

use broker_config::{Config, ConfigError, Delayed, Durability, Mqtt, Profile, RawConfig, Sys};

use crate::conf::{self, Line, Position, Source};
use crate::database::DatabaseFile;
use crate::fault::{Fault, Faults};
use crate::model::{Built, Listener, MosquittoConfig};
use persistence::Persistence;

pub use persistence::DATA_FOLDER;

/// What the command line adds to the file.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a> {
    /// `-p`, once or more: the ports, where the file has no listener.
    pub ports: &'a [u16],
    /// `-v`: everything is logged.
    pub verbose: bool,
    /// `-q`: nothing is logged.
    pub quiet: bool,
    /// `-d`: nobody reads what the process prints.
    pub is_daemon: bool,
    /// Where files lie that need not outlive the process: those of a broker without `persistence`.
    pub transient_dir: &'a Path,
}

/// What is to be told of a configuration that the broker starts with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The line.
    pub at: Option<Position>,
    /// What will not be as it was, as a sentence.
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

/// The broker's own configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Translation {
    /// What `broker.toml` would say.
    pub config: RawConfig,
    /// Whether the file says which user the broker becomes; else Mosquitto becomes `mosquitto`.
    pub names_user: bool,
    /// The data folder of versions that ignored `persistence_file`, if it differs from today's.
    pub earlier_data_dir: Option<PathBuf>,
    /// Mosquitto's database, if it has `persistence` or the SQLite plugin.
    pub database: Option<DatabaseFile>,
    /// What will not be as it was, in the order of the lines.
    pub warnings: Vec<Warning>,
}

/// A configuration as far as it could be understood.
#[derive(Debug, Clone)]
pub struct Survey {
    /// Its lines, with those of included files.
    pub lines: Vec<Line>,
    /// The meaning of the correct lines.
    pub model: MosquittoConfig,
    /// Their translation; its listeners are those of `model`. With faults, it is not safe to run.
    pub translation: Translation,
    /// The lines that are wrong, or can't be honoured.
    pub faults: Faults,
}

/// Reads a configuration and what it includes, and says it in the broker's own words.
///
/// `path`: the main file; `None`: Mosquitto was started without one.
///
/// # Errors
/// Every line that is wrong, or that can't be honoured and matters.
pub fn translate(
    path: Option<&str>,
    source: &mut dyn Source,
    options: Options<'_>,
) -> Result<Translation, Faults> {
    let Survey { translation, faults, .. } = survey(path, source, options);
    faults.into_result().map(|()| translation)
}

/// As [`translate`], for a caller that reports faults and goes on.
pub fn survey(path: Option<&str>, source: &mut dyn Source, options: Options<'_>) -> Survey {
    let (lines, faults) = match path {
        Some(path) => conf::read(path, source),
        None => Default::default(),
    };
    let mut built = MosquittoConfig::build(&lines);
    let mut all = faults.0;
    all.append(&mut built.faults.0);
    let Built { mut config, warnings, .. } = built;
    let mut translator = Translator { source, faults: all, warnings, chains: Vec::new() };
    translator.command_line(&mut config, options);
    let raw = translator.raw(&config, options);
    let Translator { mut faults, mut warnings, .. } = translator;
    if faults.is_empty()
        && let Err(error) = Config::try_from(raw.clone())
    {
        faults.push(match place_of(&error, &config) {
            Some(at) => Fault::Line { at, problem: error.to_string() },
            None => {
                let (path, reason) = (path.unwrap_or_default().to_owned(), error.to_string());
                Fault::Unreadable { at: None, path, reason }
            }
        });
    }
    let place = |at: &Option<Position>| {
        let file = |at: &Position| lines.iter().position(|line| line.at == *at);
        at.as_ref().and_then(file).unwrap_or(usize::MAX)
    };
    warnings.sort_by_key(|warning| place(&warning.at));
    let names_user = config.global.get("user").is_some();
    let persistence = Persistence::of(&config);
    let earlier_data_dir = persistence.and_then(Persistence::earlier_data_dir);
    let database = persistence.map(|persistence| DatabaseFile {
        path: persistence.database(),
        bridges: config.bridges.iter().map(bridges::session).collect(),
    });
    let translation = Translation { config: raw, names_user, earlier_data_dir, database, warnings };
    Survey { lines, model: config, translation, faults: Faults(faults) }
}

/// The line that a fault of the whole configuration is about.
fn place_of(error: &ConfigError, config: &MosquittoConfig) -> Option<Position> {
    match error {
        ConfigError::DuplicateAddress { address, .. } => {
            let mut later = config.listeners.iter().rev();
            later.find(|listener| listener.port == address.port())?.at.clone()
        }
        _ => None,
    }
}

struct Translator<'a> {
    source: &'a mut dyn Source,
    faults: Vec<Fault>,
    warnings: Vec<Warning>,
    chains: Vec<go_auth::Chain>,
}

impl Translator<'_> {
    fn warn(&mut self, at: Option<&Position>, message: impl Into<String>) {
        self.warnings.push(Warning { at: at.cloned(), message: message.into() });
    }

    fn refuse(&mut self, at: &Position, name: &str, why: impl Into<String>) {
        let (at, name) = (at.clone(), name.to_owned());
        self.faults.push(Fault::Refused { at, name, why: why.into() });
    }

    /// As Mosquitto does: `-p` is for a configuration without listeners.
    fn command_line(&mut self, config: &mut MosquittoConfig, options: Options<'_>) {
        let Some((first, more)) = options.ports.split_first() else { return };
        if !config.is_local {
            let why = "the configuration has listeners of its own";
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

    fn raw(&mut self, config: &MosquittoConfig, options: Options<'_>) -> RawConfig {
        self.plugins(config);
        self.tolerated(config);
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
            bridges: self.bridges(config, is_persistent),
            authentication: self.sources(),
            control: self.control(config),
            // To Mosquitto these topics are like others.
            delayed: Delayed { messages_max: 0, ..Delayed::default() },
            log: self.log(config, options),
            ..RawConfig::default()
        }
    }

    fn plugins(&mut self, config: &MosquittoConfig) {
        for plugin in config.plugins.iter().filter(|plugin| !plugin.is_known()) {
            let why = format!(
                "{:?} is none of the plugins that are known here: mosquitto_dynamic_security, \
                 mosquitto_password_file, mosquitto_acl_file, mosquitto_persist_sqlite, go-auth. \
                 An extension can replace it: see docs/migrate/plugins.md",
                plugin.path
            );
            self.refuse(&plugin.at, "plugin", why);
        }
    }
}

fn sys(config: &MosquittoConfig) -> Sys {
    let asked = config.global.integer("sys_interval").and_then(|n| u16::try_from(n).ok());
    asked.map_or_else(Sys::default, |interval_seconds| Sys { interval_seconds })
}
