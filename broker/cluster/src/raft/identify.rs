//! The first step of startup: determines the node's identity, which the peer links need. IO.

use std::io;

use broker_core::types::NodeId;

use super::encoding::decode;
use super::type_config::Vote;
use crate::node_identity::{FILE_NAME, Identity, IdentityError};
use crate::storage::{DataDirectory, RecordKind, salvage};
use crate::storage_health::Part;

/// Loads the directory's identity, replacing it if both its copies are lost. A stand-alone broker
/// has no `cluster_id`.
///
/// # Errors
/// See [`IdentityError`].
pub fn load_identity(
    directory: &DataDirectory,
    cluster_id: Option<&str>,
    name: &str,
) -> Result<Identity, IdentityError> {
    let path = directory.root().join(FILE_NAME);
    let failed = |source| IdentityError::Io { path: path.path().to_owned(), source };
    let open = || match cluster_id {
        Some(cluster_id) => Identity::open(directory, cluster_id, name),
        None => Identity::open_standalone(directory, name),
    };
    Identity::repair(directory)?;
    let has_copy = || directory.checkpoint.get(|it| it.identity.is_some());
    match open() {
        Err(error) if error.is_damage() && !has_copy() => {
            directory.quarantine(&path).map_err(failed)?
        }
        identity => return identity,
    }
    if cluster_id.is_some() {
        // The data may even belong to another cluster.
        directory.quarantine_replica().map_err(failed)?;
        directory.report_repair(Part::Identity, FILE_NAME, "the broker rejoins with a new node ID");
        return open();
    }
    directory.report_repair(Part::Identity, FILE_NAME, "rebuilt from the Raft log");
    Identity::restore_standalone(directory, node_id_from_log(directory).map_err(failed)?, name)
}

/// A stand-alone broker votes only for itself.
fn node_id_from_log(directory: &DataDirectory) -> io::Result<Option<NodeId>> {
    let mut node = None;
    salvage(&directory.log_path(), |found| {
        if found.record.kind == RecordKind::Vote {
            node = Some(NodeId(decode::<Vote>("vote", &found.record.payload)?.leader_id.voted_for));
        }
        Ok(())
    })?;
    Ok(node)
}
