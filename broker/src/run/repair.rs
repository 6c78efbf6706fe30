//! Repairs a stand-alone broker's metadata files. A damaged file is quarantined if it can be
//! reconstructed or nothing else depends on it. IO.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use super::StartError;
use broker_cluster::node_identity::{FILE_NAME, Identity};
use broker_cluster::raft::node_of_log;
use broker_cluster::storage::DataDirectory;
use broker_process::telemetry::ErrorChain;

/// Loads the directory's identity and checks its start counter.
pub(super) fn open(directory: &DataDirectory, name: &str) -> Result<Identity, StartError> {
    let identity = match Identity::open_alone(directory, name) {
        Err(error) if error.is_damage() => {
            let error = ErrorChain(&error).to_string();
            restore_identity(directory, name, &error)?
        }
        identity => identity.map_err(|source| StartError::Identity { source })?,
    };
    // Unix seconds exceed any start count, and also increase.
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let aside = directory.repair_starts(seconds);
    let aside = aside.map_err(|source| StartError::DataDirectory { source })?;
    if let Some(aside) = aside {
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
) -> Result<Identity, StartError> {
    let failed = |source| StartError::DataDirectory { source };
    let aside = directory.set_file_aside(FILE_NAME).map_err(failed)?;
    let node_id = node_of_log(directory);
    let set_aside = aside.display();
    if node_id.is_some() {
        tracing::error!(error, %set_aside, "the identity is damaged; set aside and rebuilt from the Raft log: nothing is lost");
    } else if is_empty(&directory.log_path()) && is_empty(&directory.snapshots_path()) {
        tracing::error!(error, %set_aside, "the identity is damaged and was set aside: nothing is lost, as no data was stored");
    } else {
        let state = directory.set_aside().map_err(failed)?;
        tracing::error!(
            error,
            %set_aside,
            state = %state.display(),
            "the identity and the Raft log are damaged and were set aside: sessions and retained \
             messages are lost"
        );
    }
    Identity::restore_alone(directory, node_id, name)
        .map_err(|source| StartError::Identity { source })
}

fn is_empty(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
}
