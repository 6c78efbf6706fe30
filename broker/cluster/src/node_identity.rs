//! A data directory's identity: node ID, cluster ID and broker name. IO.
//!
//! It is written on first use. A directory with another cluster's data is rejected, so that a disk
//! attached to the wrong broker harms neither cluster.

use std::io;
use std::path::{Path, PathBuf};

use broker_core::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::storage::{Checkpoint, DataDirectory, Expected, is_unreadable};
use crate::storage_health::Part;

/// Version of the identity file's layout.
const VERSION: u32 = 1;

/// Its name in the data directory.
pub const FILE_NAME: &str = "identity.json";

/// The identity of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Generated randomly when the directory is first used.
    pub node_id: NodeId,
    /// The cluster that the directory belongs to.
    pub cluster_id: String,
    /// Name of the broker that it belongs to.
    pub name: String,
}

/// Why a data directory has no usable identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file can't be read or written.
    #[error("cannot access the identity file {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is corrupt.
    #[error("identity file {} is damaged: restore it, or start with an empty data directory", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parse error.
        source: serde_json::Error,
    },
    /// The node id is not 16 hexadecimal digits.
    #[error("identity file {} has no valid node id: {found:?}", path.display())]
    BadNodeId {
        /// The file.
        path: PathBuf,
        /// The invalid value.
        found: String,
    },
    /// A newer version wrote the file.
    #[error("identity file {} has version {version}, this broker reads up to {VERSION}: run a newer one", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
    },
    /// The directory belongs to another cluster.
    #[error(
        "data directory {} belongs to cluster {found}, this broker is configured for {expected}: \
         give it the right volume or an empty one", path.display()
    )]
    ForeignCluster {
        /// The directory.
        path: PathBuf,
        /// The recorded owner.
        found: String,
        /// The expected owner.
        expected: String,
    },
    /// The directory belongs to another broker of the cluster.
    #[error(
        "data directory {} belongs to broker {found}, this broker is {expected}: \
         give it its own volume or an empty one", path.display()
    )]
    ForeignBroker {
        /// The directory.
        path: PathBuf,
        /// The recorded owner.
        found: String,
        /// The expected owner.
        expected: String,
    },
    /// The directory belongs to a cluster, but this broker is stand-alone.
    #[error(
        "data directory {} belongs to cluster {found}, but this broker is stand-alone: use another \
         directory, or that cluster's configuration", path.display()
    )]
    OfACluster {
        /// The directory.
        path: PathBuf,
        /// The recorded owner.
        found: String,
    },
    /// The directory has a log but no identity file.
    #[error(
        "data directory {} holds a log but no identity file: restore {FILE_NAME}, or start with an \
         empty directory", path.display()
    )]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// The system random number generator failed.
    #[error("cannot generate a node ID: the system random number generator failed")]
    NoRandomness,
}

#[derive(Serialize, Deserialize)]
struct File {
    version: u32,
    /// 16 hexadecimal digits: JSON numbers lose precision at 53 bits.
    node_id: String,
    cluster_id: String,
    name: String,
    /// Absent from the files of 0.2.0 and earlier.
    checksum: Option<u32>,
}

impl File {
    fn expected_checksum(&self) -> u32 {
        let Self { version, node_id, cluster_id, name, .. } = self;
        crc32fast::hash(format!("{version} {node_id} {cluster_id} {name}").as_bytes())
    }
}

#[derive(Deserialize)]
struct FileVersion {
    version: u32,
}

impl Identity {
    /// Reads the directory's identity, or creates one if it is new. Another cluster's directory
    /// counts as new if it has never held Raft state.
    ///
    /// # Errors
    /// `ForeignCluster` or `ForeignBroker` for another owner, `Missing` for a log without an
    /// identity, and file errors.
    pub fn open(
        directory: &DataDirectory,
        cluster_id: &str,
        name: &str,
    ) -> Result<Self, IdentityError> {
        let path = directory.path().join(FILE_NAME);
        let identity = match directory.root().join(FILE_NAME).read() {
            Ok(content) => parse(&path, &content)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return create(directory, path, cluster_id, name);
            }
            Err(source) => return Err(IdentityError::Io { path, source }),
        };
        if identity.cluster_id != cluster_id && directory.is_unused() {
            let previous = identity.cluster_id;
            tracing::info!(
                previous,
                "the data directory has no Raft state: replacing its identity"
            );
            return assign_node_id(directory, cluster_id, name);
        }
        let path = directory.path().to_owned();
        if identity.cluster_id != cluster_id {
            let expected = cluster_id.to_owned();
            return Err(IdentityError::ForeignCluster {
                path,
                found: identity.cluster_id,
                expected,
            });
        }
        if identity.name != name {
            let expected = name.to_owned();
            return Err(IdentityError::ForeignBroker { path, found: identity.name, expected });
        }
        Ok(identity)
    }
}

/// The cluster ID prefix of a stand-alone broker.
const ALONE: &str = "alone";

impl Identity {
    /// Like [`Identity::open`], for a stand-alone broker: uses the stored cluster ID or a new one.
    ///
    /// # Errors
    /// As [`Identity::open`], and `OfACluster` when an operator has issued the cluster's id.
    pub fn open_standalone(directory: &DataDirectory, name: &str) -> Result<Self, IdentityError> {
        let path = directory.path().join(FILE_NAME);
        let cluster_id = match directory.root().join(FILE_NAME).read() {
            Ok(content) => parse(&path, &content)?.cluster_id,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                format!("{ALONE}{:016x}", random_u64(directory)?)
            }
            Err(source) => return Err(IdentityError::Io { path, source }),
        };
        if !cluster_id.starts_with(ALONE) {
            let path = directory.path().to_owned();
            return Err(IdentityError::OfACluster { path, found: cluster_id });
        }
        Self::open(directory, &cluster_id, name)
    }

    /// Recreates a stand-alone broker's identity after the old file was quarantined. It keeps the
    /// node ID of any log and snapshots. The cluster ID is new, as no peer knew the old one.
    ///
    /// # Errors
    /// `Io`, `NoRandomness`.
    pub fn restore_standalone(
        directory: &DataDirectory,
        node_id: Option<NodeId>,
        name: &str,
    ) -> Result<Self, IdentityError> {
        let node_id = match node_id {
            Some(node_id) => node_id,
            None => NodeId(random_u64(directory)?),
        };
        let cluster_id = format!("{ALONE}{:016x}", random_u64(directory)?);
        let identity = Self { node_id, cluster_id, name: name.to_owned() };
        identity.write(directory)?;
        Ok(identity)
    }

    /// Restores the file from its copy in the checkpoint, or the reverse, if necessary.
    pub(crate) fn repair(directory: &DataDirectory) -> Result<(), IdentityError> {
        let path = directory.root().join(FILE_NAME);
        let failed = |source| IdentityError::Io { path: path.path().to_owned(), source };
        let content = path.read().or_else(|it| is_unreadable(&it).then(Vec::new).ok_or(it));
        let content = content.map_err(failed)?;
        let stored = match parse(path.path(), &content) {
            Err(error) if error.is_damage() => None,
            stored => Some(stored?),
        };
        let copy = directory.checkpoint.get(|it| it.identity.clone());
        let copy =
            copy.map(|(id, cluster_id, name)| Self { node_id: NodeId(id), cluster_id, name });
        let is_own = |copy: &Self| {
            stored.iter().all(|it| it.cluster_id == copy.cluster_id && it.name == copy.name)
        };
        match (copy.filter(is_own), stored) {
            (Some(copy), stored) if stored.as_ref() != Some(&copy) => {
                directory.quarantine(&path).map_err(failed)?;
                directory.report_repair(Part::Identity, FILE_NAME, "restored from its copy");
                copy.write(directory)
            }
            (None, Some(stored)) => {
                if serde_json::from_slice::<File>(&content).is_ok_and(|it| it.checksum.is_some()) {
                    directory.report_repair(Part::Identity, Checkpoint::FILE_NAME, "rewritten");
                    // Nothing shows any more how long the log must be, so it counts as a copy.
                    let copy = Some((stored.node_id.0, stored.cluster_id, stored.name));
                    let doubted =
                        Expected { identity: copy, created: Some(0), ..Expected::default() };
                    return directory.checkpoint.update(|it| *it = doubted).map_err(failed);
                }
                stored.write(directory)
            }
            _ => Ok(()),
        }
    }

    fn write(&self, directory: &DataDirectory) -> Result<(), IdentityError> {
        let path = directory.path().join(FILE_NAME);
        let copy = Some((self.node_id.0, self.cluster_id.clone(), self.name.clone()));
        let copied = directory.checkpoint.update(|expected| {
            if expected.identity != copy {
                *expected = Expected::default();
            }
            expected.identity = copy;
        });
        copied.map_err(|source| IdentityError::Io { path: path.clone(), source })?;
        let mut file = File {
            version: VERSION,
            node_id: self.node_id.to_string(),
            cluster_id: self.cluster_id.clone(),
            name: self.name.clone(),
            checksum: None,
        };
        file.checksum = Some(file.expected_checksum());
        let mut content = serde_json::to_vec_pretty(&file)
            .map_err(|source| IdentityError::Damaged { path: path.clone(), source })?;
        content.push(b'\n');
        let written = directory.root().join(FILE_NAME).write_atomically(&content);
        written.map_err(|source| IdentityError::Io { path, source })
    }
}

impl IdentityError {
    /// Whether the file is corrupt, unreadable or missing.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::BadNodeId { .. } | Self::Missing { .. })
            || matches!(self, Self::Io { source, .. } if is_unreadable(source))
    }
}

fn random_u64(directory: &DataDirectory) -> Result<u64, IdentityError> {
    directory.root().file_system().random().map_err(|_| IdentityError::NoRandomness)
}

fn parse(path: &Path, content: &[u8]) -> Result<Identity, IdentityError> {
    let damaged = |source| IdentityError::Damaged { path: path.to_owned(), source };
    if let Ok(file) = serde_json::from_slice::<File>(content)
        && file.checksum.is_some_and(|stored| stored != file.expected_checksum())
    {
        return Err(damaged(serde::de::Error::custom("wrong checksum")));
    }
    let FileVersion { version } = serde_json::from_slice(content).map_err(damaged)?;
    if version > VERSION {
        return Err(IdentityError::Newer { path: path.to_owned(), version });
    }
    let file: File = serde_json::from_slice(content).map_err(damaged)?;
    match file.node_id.parse::<broker_admin_api::NodeId>() {
        Ok(id) => {
            Ok(Identity { node_id: NodeId(id.0), cluster_id: file.cluster_id, name: file.name })
        }
        Err(_) => Err(IdentityError::BadNodeId { path: path.to_owned(), found: file.node_id }),
    }
}

fn create(
    directory: &DataDirectory,
    path: PathBuf,
    cluster_id: &str,
    name: &str,
) -> Result<Identity, IdentityError> {
    let failed = |source| IdentityError::Io { path: path.clone(), source };
    let has_log = !directory.log_path().list().map_err(failed)?.is_empty();
    if has_log {
        // A new ID with an old log would conflate two nodes.
        return Err(IdentityError::Missing { path: directory.path().to_owned() });
    }
    assign_node_id(directory, cluster_id, name)
}

/// Writes an identity with a new node ID.
fn assign_node_id(
    directory: &DataDirectory,
    cluster_id: &str,
    name: &str,
) -> Result<Identity, IdentityError> {
    let identity = Identity {
        node_id: NodeId(random_u64(directory)?),
        cluster_id: cluster_id.to_owned(),
        name: name.to_owned(),
    };
    identity.write(directory)?;
    tracing::info!(node_id = %identity.node_id, name, cluster_id, "new data directory");
    Ok(identity)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_node_identity_is_generated_once_and_persisted() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        let first = Identity::open(&directory, "01K", "fleet-0").unwrap();
        let again = Identity::open(&directory, "01K", "fleet-0").unwrap();
        assert_eq!(first, again);
        let mode = fs::metadata(temporary.path().join(FILE_NAME)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn a_directory_of_another_cluster_or_broker_is_refused_by_name() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        Identity::open(&directory, "01K", "fleet-0").unwrap();
        fs::write(directory.log_path().join("0000000000000001.log"), b"x").unwrap();
        let error = Identity::open(&directory, "02K", "fleet-0").unwrap_err();
        assert!(matches!(error, IdentityError::ForeignCluster { .. }));
        assert!(error.to_string().contains("cluster 01K"), "{error}");
        let error = Identity::open(&directory, "01K", "fleet-1").unwrap_err();
        assert!(matches!(error, IdentityError::ForeignBroker { .. }), "{error}");
    }

    #[test]
    fn no_identity_is_generated_for_an_existing_log_without_one() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        fs::write(directory.log_path().join("0000000000000001.log"), b"x").unwrap();
        let error = Identity::open(&directory, "01K", "fleet-0").unwrap_err();
        assert!(matches!(error, IdentityError::Missing { .. }), "{error}");
    }

    #[test]
    fn a_newer_or_damaged_identity_file_is_refused() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        let path = temporary.path().join(FILE_NAME);
        let open = || Identity::open(&directory, "01K", "fleet-0").unwrap_err();
        fs::write(&path, r#"{"version": 7, "other": 1}"#).unwrap();
        assert!(matches!(open(), IdentityError::Newer { version: 7, .. }));
        fs::write(&path, "{").unwrap();
        assert!(matches!(open(), IdentityError::Damaged { .. }));
        fs::write(&path, r#"{"version":1,"node_id":"12","cluster_id":"01K","name":"fleet-0"}"#)
            .unwrap();
        assert!(matches!(open(), IdentityError::BadNodeId { .. }));
    }

    #[test]
    fn a_standalone_broker_keeps_its_cluster_id_and_rejects_another() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        let first = Identity::open_standalone(&directory, "alone").unwrap();
        assert_eq!(Identity::open_standalone(&directory, "alone").unwrap(), first);
        let other = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(other.path()).unwrap();
        Identity::open(&directory, "01K", "fleet-0").unwrap();
        let error = Identity::open_standalone(&directory, "fleet-0").unwrap_err();
        assert!(matches!(error, IdentityError::OfACluster { .. }), "{error}");
    }
}
