//! Imports `mosquitto.db` as a stand-alone broker's initial state. IO.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use broker_core::cluster_state::StateSnapshot;
use broker_core::router::Message;
use broker_mosquitto::{DatabaseFile, read_database, wal_path};
use broker_policy::RecordSet;

use broker_cluster::inter_thread::Clock;
use broker_cluster::raft::CheckedState;

/// The imported state.
pub(super) struct InitialState {
    pub(super) state: CheckedState,
    /// Queued messages, by bridge name.
    pub(super) bridge_queues: BTreeMap<String, Vec<Message>>,
}

/// Reads the state to bootstrap from. Without a usable file, returns `None` and the broker starts
/// empty. The file is never modified.
pub(super) fn initial_state(file: &DatabaseFile, policy: &RecordSet) -> Option<InitialState> {
    read(file, policy).unwrap_or_else(|error| {
        tracing::error!(
            path = %file.path.display(),
            %error,
            "the broker starts without Mosquitto's retained messages and sessions; to retry, stop \
             it and remove its data directory"
        );
        None
    })
}

fn read_if_exists(path: &Path) -> std::io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        bytes => bytes.map(Some),
    }
}

fn read(file: &DatabaseFile, policy: &RecordSet) -> anyhow::Result<Option<InitialState>> {
    let Some(bytes) = read_if_exists(&file.path)? else { return Ok(None) };
    let log = read_if_exists(&wal_path(&file.path))?.unwrap_or_default();
    let database = read_database(&bytes, &log, &file.bridges, Clock::start().now())?;
    let path = file.path.display();
    for sentence in &database.skipped {
        tracing::warn!(%path, "{sentence}");
    }
    let (retained, sessions) = (database.state.retained.len(), database.state.sessions.len());
    if !database.has_usernames && sessions > 0 {
        tracing::warn!(%path, "this old file has no usernames: only anonymous clients keep their sessions");
    }
    let mut content = Vec::new();
    StateSnapshot::from_plain(policy.clone().into(), &database.state).write(&mut content)?;
    let state = CheckedState::check(1, 1, content.into())?;
    tracing::info!(%path, retained, sessions, "imported Mosquitto's data");
    Ok(Some(InitialState { state, bridge_queues: database.bridge_queues }))
}
