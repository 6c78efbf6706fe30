//! A broker in Mosquitto's place begins with the content of its `mosquitto.db`. IO.

use std::io::ErrorKind;
use std::path::Path;

use broker_core::cluster_state::StateSnapshot;
use broker_mosquitto::read_database;
use broker_policy::RecordSet;

use crate::cluster::meta::CheckedState;
use crate::threads::Clock;

/// The state to found the cluster of one from. `None` without a usable file: the broker then starts
/// empty. The file is never changed.
pub(super) fn first_state(path: &Path, policy: &RecordSet) -> Option<CheckedState> {
    read(path, policy).unwrap_or_else(|error| {
        tracing::error!(
            path = %path.display(),
            %error,
            "the broker starts without Mosquitto's retained messages and sessions; to try again, stop it \
             and remove its data folder"
        );
        None
    })
}

fn read(path: &Path, policy: &RecordSet) -> anyhow::Result<Option<CheckedState>> {
    let database = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => read_database(&bytes?, Clock::start().now())?,
    };
    let path = path.display();
    for sentence in &database.left_out {
        tracing::warn!(%path, "{sentence}");
    }
    let (retained, sessions) = (database.state.retained.len(), database.state.sessions.len());
    if !database.names_users && sessions > 0 {
        tracing::warn!(%path, "this old file names no users: only anonymous clients keep their sessions");
    }
    let mut content = Vec::new();
    StateSnapshot::from_plain(policy.clone().into(), &database.state).write(&mut content)?;
    let checked = CheckedState::check(1, 1, content.into())?;
    tracing::info!(%path, retained, sessions, "Mosquitto's data is taken over");
    Ok(Some(checked))
}
