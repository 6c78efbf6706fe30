//! Acquires files, ports and the data directory before the broker's threads start. IO.
//!
//! Nothing here outlives the future that creates it, which a signal may cancel at any point.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_config::{Bind, Config, TlsPaths};
use broker_policy::RecordSet;

use super::pid_file::PidFile;
use super::policy_files::PolicyFiles;
use super::privileges::Privileges;
use super::{
    BrokerInfo, LoadedConfig, ResourceMonitor, StartError, config, legacy_data, memory_monitor,
};
use crate::console::ConsolePort;
use crate::listener::{BindError, BoundListener, Clients};
use broker_cluster::inter_thread::ListenerId;
use broker_cluster::node_identity::Identity;
use broker_cluster::storage::{DataDirectory, DataDirectoryError};
use broker_process::logging::ErrorChain;
use broker_services::enrolment::{Endpoint, EndpointError};
use broker_tls::{TlsFiles, TlsStore};

/// How long to wait for an exiting process to release the data directory or a port.
const PATIENCE: Duration = Duration::from_secs(5);

/// The retry interval during that wait.
const PAUSE: Duration = Duration::from_millis(50);

/// The resources passed to the threads.
pub(super) struct Prepared {
    pub(super) config: Arc<Config>,
    pub(super) info: BrokerInfo,
    pub(super) monitor: ResourceMonitor,
    /// The policy files and their records; `None` in a cluster.
    pub(super) policy: Option<(PolicyFiles, RecordSet)>,
    pub(super) directory: DataDirectory,
    /// The `mosquitto.db` to import into an empty data directory.
    pub(super) database: Option<broker_mosquitto::DatabaseFile>,
    pub(super) tls: Arc<TlsStore>,
    /// Each listener with its additional addresses.
    pub(super) listeners: Vec<(BoundListener, Vec<BoundListener>)>,
    /// A benchmark's clients in memory.
    pub(super) clients: Option<Clients>,
    pub(super) pid_file: Option<PidFile>,
    pub(super) enrolment: Option<Endpoint>,
    pub(super) console: Option<ConsolePort>,
}

/// Acquires all resources, then drops root privileges.
pub(super) async fn prepare(
    loaded: LoadedConfig,
    name: &str,
    version: &'static str,
    permissions: &Privileges,
    clients: Option<Clients>,
) -> Result<Box<Prepared>, StartError> {
    let budget = memory_monitor::budget(loaded.config.limits.memory_bytes_max);
    let config = config::apply_memory_budget(loaded.config, budget);
    // Fail on an invalid file before touching any data.
    let policy = PolicyFiles::of(&config);
    if let Some(files) = &policy {
        let created = permissions.as_user(|| files.prepare_documents(&config))?;
        created.map_err(|faults| StartError::Alone { source: faults.into() })?;
    }
    let policy = policy.map(|files| files.read().map(|records| (files, records))).transpose();
    let policy = policy.map_err(|faults| StartError::Alone { source: faults.into() })?;
    let files = tls_files(&config, name)?;
    let earlier = loaded.legacy_data_dir.as_deref();
    let directory =
        retry_bind(|| open_data_directory(&config.data_dir, earlier, permissions)).await?;
    let config = Arc::new(Config { data_dir: directory.path().to_owned(), ..config });
    let identity = permissions.as_user(|| resolve_identity(&config, &directory, name))??;
    let info = BrokerInfo { version, identity, config_digest: loaded.digest };
    info.log_starting(name, &config);
    let monitor = ResourceMonitor::new(&config, budget, clients.is_none());
    let tls = Arc::new(TlsStore::load(files).map_err(|source| StartError::Tls { source })?);
    let mut listeners = Vec::new();
    for (id, listener) in (0u8..).zip(&config.listeners) {
        let bind = || -> Result<_, BindError> {
            let bound = BoundListener::bind(ListenerId(id), listener.clone())?;
            let more = bound.bind_extra_addresses()?;
            Ok((bound, more))
        };
        let bind = || match &listener.bind {
            Bind::Tcp(_) => bind().map_err(listener_error),
            // Create a Unix socket as the user, or chown it if root owns the directory.
            Bind::Unix(path) => match permissions.as_user(bind)? {
                Err(error) if error.source.kind() == ErrorKind::PermissionDenied => {
                    let bound = bind().map_err(listener_error)?;
                    permissions.chown_to_user(path)?;
                    Ok(bound)
                }
                bound => bound.map_err(listener_error),
            },
        };
        listeners.push(retry_bind(bind).await?);
    }
    let enrolment = retry_bind(|| Endpoint::open(&config, &tls).map_err(enrolment_error)).await?;
    let console = retry_bind(|| ConsolePort::open(&config)).await?;
    let mut pid_file = None;
    if let Some(user) = permissions.user() {
        pid_file = config.pid_file.clone().and_then(|path| PidFile::open(path, permissions));
        permissions.drop_root()?;
        tracing::info!(user, "dropped root privileges");
        warn_unreadable_files(&config, user);
    }
    let database = loaded.database;
    Ok(Box::new(Prepared {
        config,
        info,
        monitor,
        policy,
        directory,
        database,
        tls,
        listeners,
        clients,
        pid_file,
        enrolment,
        console,
    }))
}

/// Retries briefly while another process holds the resource.
async fn retry_bind<T>(
    mut attempt: impl FnMut() -> Result<T, StartError>,
) -> Result<T, StartError> {
    let started = Instant::now();
    let mut is_told = false;
    loop {
        match attempt() {
            Err(error) if is_in_use(&error) && started.elapsed() < PATIENCE => {
                if !is_told {
                    let seconds = PATIENCE.as_secs();
                    tracing::warn!(error = %ErrorChain(&error), "waiting for up to {seconds} seconds");
                }
                is_told = true;
                tokio::time::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
}

fn enrolment_error(error: EndpointError) -> StartError {
    match error {
        EndpointError::Files(source) => StartError::Enrolment { source },
        EndpointError::Bind(address, source) => {
            StartError::Bind { what: "enrolment.listen", address, source }
        }
    }
}

fn is_in_use(error: &StartError) -> bool {
    match error {
        StartError::DataDirectory { source } => matches!(source, DataDirectoryError::InUse { .. }),
        StartError::Listener { source } => source.source.kind() == std::io::ErrorKind::AddrInUse,
        StartError::Bind { source, .. } => source.kind() == ErrorKind::AddrInUse,
        _ => false,
    }
}

fn open_data_directory(
    own: &Path,
    earlier: Option<&Path>,
    permissions: &Privileges,
) -> Result<DataDirectory, StartError> {
    let earlier = earlier.filter(|earlier| legacy_data::uses_legacy_directory(earlier, own));
    let opened = permissions.as_user(|| legacy_data::open(own, earlier))?;
    opened.map_err(|source| match (permissions.user(), &source) {
        (Some(user), DataDirectoryError::Io { source: error, .. })
            if error.kind() == std::io::ErrorKind::PermissionDenied =>
        {
            let (user, path) = (user.to_owned(), earlier.unwrap_or(own).to_owned());
            StartError::NotTheUsers { user, path, source }
        }
        _ => StartError::DataDirectory { source },
    })
}

/// Determines the data directory's identity.
fn resolve_identity(
    config: &Config,
    directory: &DataDirectory,
    name: &str,
) -> Result<Identity, StartError> {
    let cluster_id = config.cluster.as_ref().map(|cluster| cluster.id.as_str());
    broker_cluster::raft::load_identity(directory, cluster_id, name)
        .map_err(|source| StartError::Identity { source })
}

fn tls_files(config: &Config, name: &str) -> Result<TlsFiles, StartError> {
    let cluster = config.cluster.as_ref().map(|cluster| &cluster.tls);
    let own = (0u8..).zip(&config.listeners);
    let own = own.filter_map(|(number, listener)| Some((number, listener.tls.clone()?)));
    TlsFiles::new(config.tls.as_ref(), cluster, name)
        .map(|files| files.with_listener_files(own).with_provider_cas(config))
        .ok_or_else(|| StartError::NoOrdinal { name: name.to_owned() })
}

fn listener_error(source: BindError) -> StartError {
    StartError::Listener { source }
}

/// Warns about files that were read as root and cannot be reloaded as `user`.
fn warn_unreadable_files(config: &Config, user: &str) {
    for path in reloadable_files(config) {
        if let Err(error) = std::fs::File::open(path) {
            let path = path.display();
            tracing::warn!(
                %path,
                user,
                %error,
                "the file is loaded but cannot be reloaded: let the user read it, or restart the \
                 broker after each change"
            );
        }
    }
}

/// The files reloaded on HUP or when replaced.
fn reloadable_files(config: &Config) -> Vec<&PathBuf> {
    fn tls_file_paths(files: &TlsPaths) -> impl Iterator<Item = &PathBuf> {
        let own = [&files.server_certificate, &files.server_key].into_iter();
        let named = files.named_certificates.iter().flat_map(|n| [&n.certificate, &n.key]);
        own.chain(&files.client_ca).chain(&files.client_crl).chain(named)
    }
    let own = config.listeners.iter().filter_map(|listener| listener.policy.as_ref());
    let policies = config.policy.iter().chain(own.map(|own| &own.paths));
    let policies = policies
        .flat_map(|paths| paths.password_file.iter().chain(&paths.acl_file).chain(&paths.document));
    let tls = config.listeners.iter().filter_map(|listener| listener.tls.as_ref());
    let tls = config.tls.iter().chain(tls).flat_map(tls_file_paths);
    let enrolment = config.enrolment.iter().flat_map(|files| {
        let more = [
            &files.previous_ca_file,
            &files.token_file,
            &files.factory_ca_file,
            &files.factory_crl_file,
        ];
        [&files.ca_certificate, &files.ca_key].into_iter().chain(more.into_iter().flatten())
    });
    let mut all: Vec<_> = policies.chain(tls).chain(enrolment).collect();
    all.sort();
    all.dedup();
    all
}
