//! Loads the configuration file and derives each component's settings.

use std::path::{Path, PathBuf};

use broker_config::{
    Authentication, Config, Discovery as ConfiguredDiscovery, EntryError, ParseError,
};
use broker_core::cluster_state::{FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX, RetainedLimits};
use broker_core::engine::EngineConfig;
use broker_core::state::SessionLimits;
use broker_mosquitto::{ConfError, ConfErrors};
use broker_policy::Digest;

use super::mosquitto_conf::{TempDataDir, translate_mosquitto};
use super::privileges;
use crate::args::MosquittoArgs;
use broker_cluster::Discovery;
use broker_cluster::inter_thread::WORKERS_MAX;
use broker_cluster::raft::COMMAND_BYTES_MAX;

/// A configuration and the digest of its text.
#[derive(Debug)]
pub struct LoadedConfig {
    /// The parsed configuration.
    pub config: Config,
    /// SHA-256 of the file in lower-case hex; identifies the active configuration to the operator.
    pub digest: String,
    /// Warnings to report.
    pub warnings: Vec<String>,
    /// The data directory, if it is temporary.
    pub(super) temp_data_dir: Option<TempDataDir>,
    /// The directory in which an earlier version stored this broker's data.
    pub(super) legacy_data_dir: Option<PathBuf>,
    /// The `mosquitto.db` to import into an empty data directory.
    pub(super) database: Option<broker_mosquitto::DatabaseFile>,
}

/// The configuration can't be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file can't be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The OS error.
        source: std::io::Error,
    },
    /// The file is invalid.
    #[error("{}", path.display())]
    Parse {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: ParseError,
    },
    /// A rule's query, a template, a target or a schema is invalid.
    #[error("{}: {error}", path.display())]
    Rule {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: EntryError,
    },
    /// A sink's driver can't use its table.
    #[error("{}: sink {name:?}: {fault}", path.display())]
    Sink {
        /// The file.
        path: PathBuf,
        /// The sink.
        name: String,
        /// The driver's error.
        fault: broker_sinks::Fault,
    },
    /// A `mosquitto.conf` can't be used.
    #[error(transparent)]
    Mosquitto(#[from] ConfErrors),
    /// A TOML file was given in place of a `mosquitto.conf`.
    #[error("{0} is not a mosquitto.conf: use mqtt-broker run --config {0}")]
    NotMosquitto(String),
    /// The temporary data directory cannot be created.
    #[error("cannot create the temporary data directory {}", path.display())]
    TransientFolder {
        /// The directory.
        path: PathBuf,
        /// The OS error.
        source: std::io::Error,
    },
    /// No configuration file was specified.
    #[error("specify the configuration: --config FILE, or --mosquitto-conf FILE")]
    NoFile,
}

impl LoadError {
    /// Mosquitto's equivalent error messages, if any.
    #[must_use]
    pub fn mosquitto_messages(&self) -> Vec<String> {
        match self {
            Self::Mosquitto(ConfErrors(faults)) => {
                faults.iter().filter_map(ConfError::mosquitto_message).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Reads and validates the file, applying environment overrides.
///
/// # Errors
/// [`LoadError`] if it is unreadable or invalid.
pub fn load(path: &Path) -> Result<LoadedConfig, LoadError> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| LoadError::Read { path: path.to_owned(), source })?;
    let mut config = Config::parse_with(&text, |name| std::env::var(name).ok())
        .map_err(|source| LoadError::Parse { path: path.to_owned(), source })?;
    let mut warnings = super::schema_files::read(&mut config.integrations.schemas)
        .map_err(|error| LoadError::Rule { path: path.to_owned(), error })?;
    broker_kinds::extensions::files::read_modules(&mut config.integrations.extensions)
        .map_err(|error| LoadError::Rule { path: path.to_owned(), error })?;
    super::integrations::check(&config, path)?;
    warnings.extend(anonymous_access_warning(&config));
    Ok(LoadedConfig {
        config,
        digest: Digest::of(text.as_bytes()).to_string(),
        warnings,
        temp_data_dir: None,
        legacy_data_dir: None,
        database: None,
    })
}

/// Warns of a setting that seems to admit anonymous clients, but does not.
fn anonymous_access_warning(config: &Config) -> Option<String> {
    let mut closed = config.listeners.iter().filter(|listener| !listener.anonymous);
    let is_all_closed = closed.clone().count() == config.listeners.len();
    let listener = closed.find(|listener| {
        let policy = listener.policy.as_ref().map(|own| &own.paths).or(config.policy.as_ref());
        listener.allows(Authentication::Anonymous)
            || is_all_closed && policy.is_some_and(|policy| policy.trust_anonymous)
    })?;
    Some(format!(
        "listener {:?} refuses anonymous clients: to admit them, set anonymous = true in its \
         [[listeners]] table",
        listener.name
    ))
}

/// Reads a `mosquitto.conf`, or uses Mosquitto's defaults without one.
///
/// # Errors
/// [`LoadError`] with every invalid setting and significant unsupported setting.
pub fn load_mosquitto(args: &MosquittoArgs) -> Result<LoadedConfig, LoadError> {
    let place = TempDataDir::unique_path()?;
    let mut translation = translate_mosquitto(args, &place).map_err(|errors| {
        match args.file().extension().is_some_and(|extension| extension == "toml") {
            true => LoadError::NotMosquitto(args.file().display().to_string()),
            false => errors.into(),
        }
    })?;
    let stays_root = privileges::choose_user(&mut translation, args.file());
    let text = translation.config.render();
    let path = args.file().to_owned();
    let config = Config::parse_with(&text, |name| std::env::var(name).ok())
        .map_err(|source| LoadError::Parse { path, source })?;
    // A directory set by the environment is the same in all versions.
    let legacy_data_dir =
        translation.legacy_data_dir.filter(|_| config.data_dir == translation.config.data_dir);
    let is_transient = config.data_dir == place;
    let temp_data_dir = is_transient.then(|| TempDataDir::create(place)).transpose()?;
    let mut warnings: Vec<String> = translation.warnings.iter().map(ToString::to_string).collect();
    warnings.extend(stays_root);
    Ok(LoadedConfig {
        config,
        digest: Digest::of(text.as_bytes()).to_string(),
        warnings,
        temp_data_dir,
        legacy_data_dir,
        database: translation.database,
    })
}

/// Engine settings from a configuration with its [memory budget](apply_memory_budget) applied.
pub(super) fn engine_config(config: &Config) -> EngineConfig {
    EngineConfig::of(config, worker_count(config))
}

/// Derives unset limits from the memory budget, in bytes (`None` if unknown).
pub(super) fn apply_memory_budget(mut config: Config, budget: Option<u64>) -> Config {
    for listener in &mut config.listeners {
        listener.limits = listener.limits.with_budget(budget);
    }
    let (sessions, retained) =
        (config.sessions.with_budget(budget), config.retained.with_budget(budget));
    config.devices.enabled.get_or_insert(config.cluster.is_some() || config.devices.has_alerts());
    Config { sessions, retained, devices: config.devices.with_budget(budget), ..config }
}

/// Sets up peer discovery, excluding this broker's `name`. Call it on the peer links' runtime,
/// where the watchers run.
pub(super) fn discovery(config: &Config, name: &str) -> Discovery {
    match config.cluster.as_ref().map(|cluster| &cluster.peers.discovery) {
        None => Discovery::Static { peers: Vec::new() },
        Some(ConfiguredDiscovery::Dns { host, port }) => {
            Discovery::Dns { host: host.clone(), port: *port }
        }
        Some(ConfiguredDiscovery::Srv(peers)) => Discovery::srv(peers.clone()),
        Some(ConfiguredDiscovery::Kubernetes(peers)) => Discovery::kubernetes(peers.clone()),
        Some(ConfiguredDiscovery::Etcd(peers)) => Discovery::etcd(peers.clone(), name),
        Some(ConfiguredDiscovery::Static(peers)) => Discovery::Static {
            peers: peers
                .iter()
                .filter(|peer| peer.name != name)
                .map(|peer| peer.address.clone())
                .collect(),
        },
    }
}

/// The cap on the cluster's feature level.
pub(super) fn feature_level_max(config: &Config) -> u16 {
    let configured = config.cluster.as_ref().and_then(|cluster| cluster.feature_level_max);
    configured.unwrap_or(FEATURE_LEVEL_MAX).clamp(FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX)
}

/// Limits of the retained messages.
pub(super) fn retained_limits(config: &Config) -> RetainedLimits {
    RetainedLimits {
        messages_max: config.retained.messages_max,
        bytes_max: config.retained.bytes_max,
    }
}

/// Limits of the durable sessions.
pub(super) fn durable_session_limits(config: &Config) -> SessionLimits {
    let sessions = config.sessions;
    SessionLimits {
        sessions_max: sessions.durable_max,
        messages_max: u64::from(sessions.queued_messages_max),
        in_flight_max: u64::from(sessions.inflight_max),
        bytes_max: sessions.queued_bytes_max,
        bytes_total_max: sessions.durable_bytes_max,
        messages_total_max: sessions.queued_messages_total_max,
        expiry_max_seconds: sessions.expiry_max_seconds,
        refuses: sessions.rejects_when_full(),
        strategy: config.mqtt.shared_subscription_strategy,
        ..SessionLimits::default()
    }
}

/// A command's overhead beyond its packet: client IDs and group keys.
const COMMAND_ROOM_BYTES: usize = 1 << 20;

/// Maximum Raft command size, which fits the largest accepted packet. In a cluster, packets must
/// also fit in a peer frame.
pub(super) fn command_bytes_max(config: &Config) -> usize {
    match &config.cluster {
        Some(_) => COMMAND_BYTES_MAX,
        None => COMMAND_BYTES_MAX.max(config.mqtt.packet_bytes_max as usize + COMMAND_ROOM_BYTES),
    }
}

/// How many workers to start: as configured, or one per core.
pub(super) fn worker_count(config: &Config) -> u8 {
    let cores = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let wanted = config.workers.map_or_else(cores, usize::from);
    u8::try_from(wanted.clamp(1, WORKERS_MAX)).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use broker_core::engine::ListenerRates;
    use broker_policy::Quotas;

    use super::*;

    const LISTENER: &str = "protocol = 'mqtt'\nacknowledge_plaintext = true\n";

    fn config(sessions: &str, limits: &str) -> Config {
        let text = format!(
            "data_dir = '/d'\nworkers = 4\n[policy]\n[sessions]\n{sessions}\n\
             [[listeners]]\nname = 'a'\nport = 1\n{LISTENER}\
             [[listeners]]\nname = 'b'\nport = 2\n{LISTENER}[listeners.limits]\n{limits}\n"
        );
        Config::parse(&text).unwrap()
    }

    #[test]
    fn every_worker_gets_a_listeners_whole_rate_limit() {
        let rates = engine_config(&config(
            "",
            "client_publishes_per_second = 10\nclient_bytes_per_second = 1000\n\
             publishes_per_second = 100\nbytes_per_second = 4001",
        ))
        .listener_rates;
        assert_eq!(rates[0], ListenerRates::default());
        let expected = |publishes, bytes| Quotas {
            connections: None,
            publishes_per_second: Some(publishes),
            bytes_per_second: Some(bytes),
        };
        assert_eq!(rates[1].client, expected(10, 1000));
        assert_eq!(rates[1].all, expected(100, 4001));
        assert!(
            engine_config(&config("", "")).listener_rates.is_empty(),
            "nothing is limited: it costs nothing"
        );
    }

    #[test]
    fn listener_options_are_allocated_for_all_listeners_only_if_one_has_any() {
        assert!(engine_config(&config("", "")).listeners.is_empty());
        let config = config("", "[listeners.mqtt]\nmount_point = 'm/'\nqos_max = 1");
        let all = broker_config::ListenerMqtt::ALL;
        let own = broker_config::ListenerMqtt {
            mount_point: Some("m/".into()),
            qos_max: 1,
            ..all.clone()
        };
        assert_eq!(*engine_config(&config).listeners, [all, own]);
    }

    #[test]
    fn the_defaults_of_connections_and_sessions_grow_with_the_budget_and_have_a_floor() {
        let of = |budget| {
            let config = apply_memory_budget(config("", "connections = 7"), Some(budget));
            let [open, set] = [0, 1].map(|at| config.listeners[at].limits.connections);
            (open, set, durable_session_limits(&config).sessions_max)
        };
        assert_eq!(of(64 << 20), (100_000, 7, 1_000_000));
        assert_eq!(of(24 << 30), (3_145_728, 7, 6_291_456));
        assert_eq!(of(1 << 50).0, 10_000_000);
    }

    #[test]
    fn each_storage_limit_uses_its_configured_value_or_its_share_of_the_budget() {
        let of = |sessions, budget| {
            let config = apply_memory_budget(config(sessions, ""), Some(budget));
            let sessions = engine_config(&config).sessions;
            (sessions.queued_bytes_total_max, sessions.queued_messages_total_max, config)
        };
        let budget = 256 * 100_000;
        let (bytes, messages, config) = of("", budget);
        assert_eq!((bytes, messages), (budget / 5, 100_000 / 5), "for each of four workers");
        assert_eq!(durable_session_limits(&config).bytes_total_max, budget / 5);
        assert_eq!(durable_session_limits(&config).messages_total_max, 100_000 / 5);
        assert_eq!(retained_limits(&config).bytes_max, budget / 100 * 15);
        let written = "queued_bytes_total_max = 800\nqueued_messages_total_max = 80\n\
                       durable_bytes_max = 7000000";
        let (bytes, messages, config) = of(written, budget);
        assert_eq!((bytes, messages), (800, 80));
        assert_eq!(durable_session_limits(&config).bytes_total_max, 7_000_000);
    }
}
