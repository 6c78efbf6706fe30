//! Reads PEM files, and notices when they were replaced.

use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use broker_certificates::pem::{FILE_BYTES_MAX, damage, plain};
use broker_config::{ClusterTlsPaths, Config, TlsPaths};
use zeroize::Zeroizing;

use super::error::TlsError;
use super::outside::OutsideFiles;
use super::read::Serves;

/// The files of one broker; no placeholder is left in the paths.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// `None`: no listener has TLS.
    pub(super) server: Option<TlsPaths>,
    /// Those of listeners with files of their own, by their numbers.
    pub(super) own: Vec<(u8, TlsPaths)>,
    /// Those of sources of identity.
    pub(super) outside: Vec<OutsideFiles>,
    /// The revocation lists of factory certificates. Enrolment reads them itself.
    pub(super) factory_crl: Option<PathBuf>,
    /// The names of all listeners, by their numbers.
    pub(super) listener_names: Vec<String>,
    /// `None`: the broker stands alone, without peers and admin API.
    pub(super) cluster: Option<ClusterTlsPaths>,
}

impl TlsFiles {
    /// The files that the configuration names for `broker_name`: those of the listeners, and those
    /// of a member of a cluster. `None` when a path needs an ordinal and the name has none.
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
            own: Vec::new(),
            outside: Vec::new(),
            factory_crl: None,
            listener_names: Vec::new(),
            cluster,
        })
    }

    /// The same, and files that listeners have for themselves, by their numbers.
    #[must_use]
    pub fn with_own(self, own: impl IntoIterator<Item = (u8, TlsPaths)>) -> Self {
        Self { own: own.into_iter().collect(), ..self }
    }

    /// The same, and the certificate authorities of the sources of identity, and the listeners' names.
    #[must_use]
    pub fn with_sources(self, config: &Config) -> Self {
        let listener_names = config.listeners.iter().map(|one| one.name.to_string()).collect();
        let factory_crl = config.enrolment.as_ref().and_then(|it| it.factory_crl_file.clone());
        Self { outside: OutsideFiles::of(config), factory_crl, listener_names, ..self }
    }

    /// Whose listeners have them.
    pub(super) fn serves(&self) -> Serves<'_> {
        match &self.cluster {
            None => Serves::Alone,
            Some(cluster) => Serves::Member { admin_ca: Some(&cluster.admin_ca) },
        }
    }

    pub(super) fn server_mark(&self) -> FilesMark {
        let server = self.server.iter().flat_map(paths_of);
        FilesMark::of(server.chain(self.cluster.iter().map(|files| &files.admin_ca)))
    }

    pub(super) fn peer_mark(&self) -> FilesMark {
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
    let text = plain(bytes);
    warn_of_damage(path, &text);
    Ok(text)
}

/// A start goes on with the rest of such a file.
pub(super) fn warn_of_damage(path: &Path, text: &[u8]) {
    if let Some(damage) = damage(text) {
        tracing::warn!(file = %path.display(), "a part of a PEM file can't be read: the file {damage}");
    }
}

/// What tells one state of a file from another, links followed. Kubernetes replaces a mounted
/// Secret by swapping the `..data` link, which changes the inode behind every path at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FileMark {
    device: u64,
    inode: u64,
    length: u64,
    changed: (i64, i64),
}

/// The state of several files; a missing file is a state too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FilesMark(Vec<Option<FileMark>>);

impl FilesMark {
    /// Looks at the files now.
    pub(super) fn of<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        Self(
            paths
                .into_iter()
                .map(|path| {
                    std::fs::metadata(path).ok().map(|meta| FileMark {
                        device: meta.dev(),
                        inode: meta.ino(),
                        length: meta.len(),
                        changed: (meta.mtime(), meta.mtime_nsec()),
                    })
                })
                .collect(),
        )
    }
}
