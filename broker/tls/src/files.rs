//! TLS file paths, PEM file reading and change detection.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use broker_certificates::pem::{FILE_BYTES_MAX, find_malformed, to_ascii};
use broker_config::{ClusterTlsPaths, Config, FileVersion, TlsPaths};
use zeroize::Zeroizing;

use super::error::TlsError;
use super::identity_provider_cas::ExternalCaFiles;
use super::load::BrokerMode;

/// One broker's TLS file paths, with placeholders expanded.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// `None`: no listener has TLS.
    pub(super) server: Option<TlsPaths>,
    /// Per-listener files, by listener index.
    pub(super) per_listener: Vec<(u8, TlsPaths)>,
    /// Identity provider CA files.
    pub(super) external_cas: Vec<ExternalCaFiles>,
    /// The CRL file for factory certificates, which enrolment reads itself.
    pub(super) factory_crl: Option<PathBuf>,
    /// Listener names, by index.
    pub(super) listener_names: Vec<String>,
    /// `None` for a stand-alone broker, which has no peer or admin TLS files.
    pub(super) cluster: Option<ClusterTlsPaths>,
}

impl TlsFiles {
    /// Resolves the listener and cluster file paths for `broker_name`. Returns `None` if a path
    /// needs an ordinal and the name has none.
    #[must_use]
    pub fn new(
        server: Option<&TlsPaths>,
        cluster: Option<&ClusterTlsPaths>,
        broker_name: &str,
    ) -> Option<Self> {
        let cluster = match cluster {
            None => None,
            Some(files) => Some(ClusterTlsPaths {
                admin_ca: files.admin_ca.clone(),
                peer: files.peer.for_broker(broker_name)?,
            }),
        };
        Some(Self {
            server: server.cloned(),
            per_listener: Vec::new(),
            external_cas: Vec::new(),
            factory_crl: None,
            listener_names: Vec::new(),
            cluster,
        })
    }

    /// Adds per-listener files, by listener index.
    #[must_use]
    pub fn with_listener_files(self, own: impl IntoIterator<Item = (u8, TlsPaths)>) -> Self {
        Self { per_listener: own.into_iter().collect(), ..self }
    }

    /// Adds the identity provider CAs and the listener names.
    #[must_use]
    pub fn with_provider_cas(self, config: &Config) -> Self {
        let listener_names = config.listeners.iter().map(|one| one.name.to_string()).collect();
        let factory_crl = config.enrolment.as_ref().and_then(|it| it.factory_crl_file.clone());
        Self { external_cas: ExternalCaFiles::of(config), factory_crl, listener_names, ..self }
    }

    /// Whether the files belong to a stand-alone broker or a cluster member.
    pub(super) fn broker_mode(&self) -> BrokerMode<'_> {
        match &self.cluster {
            None => BrokerMode::Alone,
            Some(cluster) => BrokerMode::Member { admin_ca: Some(&cluster.admin_ca) },
        }
    }

    pub(super) fn server_snapshot(&self) -> FilesMark {
        let server = self.server.iter().flat_map(paths_of);
        FilesMark::of(server.chain(self.cluster.iter().map(|files| &files.admin_ca)))
    }

    pub(super) fn peer_snapshot(&self) -> FilesMark {
        let peer = self.cluster.iter().map(|files| &files.peer);
        FilesMark::of(peer.flat_map(|peer| [&peer.certificate, &peer.key, &peer.ca]))
    }
}

/// The files of listeners.
pub(super) fn paths_of(files: &TlsPaths) -> impl Iterator<Item = &PathBuf> {
    let own = [&files.server_certificate, &files.server_key].into_iter();
    let trusted = files.client_ca.iter().chain(&files.client_ca_folder).chain(&files.client_crl);
    let named = files.named_certificates.iter().flat_map(|named| [&named.certificate, &named.key]);
    own.chain(trusted).chain(&files.server_issuers).chain(named)
}

/// Reads a PEM file, which may hold a key.
pub(super) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let failed = |source| TlsError::Read { path: path.to_owned(), source };
    let mut file = std::fs::File::open(path).map_err(failed)?;
    let mut bytes = Zeroizing::new(Vec::new());
    (&mut file).take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(TlsError::TooLong { path: path.to_owned(), max: FILE_BYTES_MAX });
    }
    let text = to_ascii(bytes);
    warn_of_damage(path, &text);
    Ok(text)
}

/// Warns about a partly unreadable file. Startup continues with the readable part.
pub(super) fn warn_of_damage(path: &Path, text: &[u8]) {
    if let Some(damage) = find_malformed(text) {
        tracing::warn!(file = %path.display(), "cannot read part of a PEM file: the file {damage}");
    }
}

/// A metadata snapshot of several files, following symlinks; `None` marks a missing file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FilesMark(Vec<Option<FileVersion>>);

impl FilesMark {
    /// Takes a snapshot of the files.
    pub(super) fn of<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let version = |path| std::fs::metadata(path).ok().as_ref().map(FileVersion::from_metadata);
        Self(paths.into_iter().map(version).collect())
    }
}
