//! The first step of startup: determines the node's identity, which the peer links need. IO.
//!
//! A stand-alone broker quarantines a damaged metadata file if it can be reconstructed or nothing
//! else depends on it.

use broker_core::types::{Millis, NodeId};
use broker_process::telemetry::ErrorChain;

use super::encoding::decode;
use super::type_config::Vote;
use crate::node_identity::{FILE_NAME, Identity, IdentityError};
use crate::storage::{DataDirectory, DiskPath, GroupId, LogWriter};

/// Loads the directory's identity and checks its start counter. A stand-alone broker has no
/// `cluster_id`. `now` is the system time.
///
/// # Errors
/// See [`IdentityError`].
pub fn identify(
    directory: &DataDirectory,
    cluster_id: Option<&str>,
    name: &str,
    now: Millis,
) -> Result<Identity, IdentityError> {
    if let Some(cluster_id) = cluster_id {
        return Identity::open(directory, cluster_id, name);
    }
    let identity = match Identity::open_alone(directory, name) {
        Err(error) if error.is_damage() => {
            let error = ErrorChain(&error).to_string();
            restore_identity(directory, name, &error)?
        }
        identity => identity?,
    };
    // Unix seconds exceed any start count, and also increase.
    if let Some(aside) = directory.repair_starts(now.0 / 1000)? {
        let set_aside = aside.display();
        tracing::error!(%set_aside, "the start counter is damaged and was set aside: nothing is lost");
    }
    Ok(identity)
}

/// Recovers the node ID from the Raft log. Failing that, the log is unusable and is quarantined
/// with the snapshots.
fn restore_identity(
    directory: &DataDirectory,
    name: &str,
    error: &str,
) -> Result<Identity, IdentityError> {
    let aside = directory.set_file_aside(FILE_NAME)?;
    let node_id = node_of_log(directory);
    let set_aside = aside.display();
    if node_id.is_some() {
        tracing::error!(error, %set_aside, "the identity is damaged; set aside and rebuilt from the Raft log: nothing is lost");
    } else if is_empty(&directory.log_path()) && is_empty(&directory.snapshots_path()) {
        tracing::error!(error, %set_aside, "the identity is damaged and was set aside: nothing is lost, as no data was stored");
    } else {
        let state = directory.set_aside()?;
        tracing::error!(
            error,
            %set_aside,
            state = %state.display(),
            "the identity and the Raft log are damaged and were set aside: sessions and retained \
             messages are lost"
        );
    }
    Identity::restore_alone(directory, node_id, name)
}

/// Recovers a stand-alone broker's node ID from the vote in its log; `None` if the log is empty or
/// unreadable. Modifies the log only by truncating an incomplete last batch.
fn node_of_log(directory: &DataDirectory) -> Option<NodeId> {
    let (writer, recovered, _) = LogWriter::open(&directory.log_path()).ok()?;
    writer.close();
    let vote = recovered.get(&GroupId::META)?.vote.as_ref()?;
    let vote: Vote = decode("vote", vote).ok()?;
    Some(NodeId(vote.leader_id.voted_for))
}

fn is_empty(directory: &DiskPath) -> bool {
    directory.list().is_ok_and(|entries| entries.is_empty())
}
