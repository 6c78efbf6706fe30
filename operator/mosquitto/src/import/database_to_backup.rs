//! Converts `mosquitto.db` to a backup.

use std::path::Path;

use broker_core::cluster_state::PlainState;
use broker_core::types::Millis;
use broker_mosquitto::{ConfAnalysis, Database, read_database, wal_path};
use broker_policy::Policy;
use operator_migration::write_backup;

use super::{Files, ImportOptions};
use crate::Difference::{Gap, Note};
use crate::{Error, Report};

/// The size of retained messages, in MiB, from which the report advises checking the limits.
const RETAINED_MIB_NOTED: usize = 16;

pub(super) fn load_database(
    observation: &ConfAnalysis,
    files: &mut dyn Files,
    options: &ImportOptions<'_>,
    report: &mut Report,
) -> Result<Database, Error> {
    let file = observation.translation.database.as_ref();
    let configured = file.and_then(|file| file.path.to_str());
    let Some(path) = options.database.or(configured) else { return Ok(Database::default()) };
    let bytes = if options.without_database {
        None
    } else {
        files.bytes(path).map_err(Error::for_file(path))?
    };
    let Some(bytes) = bytes else {
        let text = "This file was not read, so the cluster starts without retained messages and \
            sessions. Specify a copy with --database";
        report.entry_for(Gap, text, path);
        return Ok(Database::default());
    };
    let now = Millis(options.now.as_millisecond().unsigned_abs());
    let log = files.bytes(&wal_path(Path::new(path)).to_string_lossy());
    let log = log.map_err(Error::for_file(path))?.unwrap_or_default();
    let bridges = file.map_or(&[][..], |file| &file.bridges);
    let database = read_database(&bytes, &log, bridges, now)
        .map_err(|problem| Error::Database { path: path.to_owned(), problem })?;
    if !database.is_final {
        report.add(Gap, "mosquitto.db was not written at shutdown, so later messages are missing. Stop Mosquitto before the final import");
    }
    for sentence in &database.skipped {
        report.add(Gap, format!("mosquitto.db: {sentence}"));
    }
    for (bridge, messages) in &database.bridge_queues {
        let text = "Messages queued for these bridges are omitted. Let Mosquitto send them before the final import";
        report.entry_for(Gap, text, format!("{bridge}: {}", messages.len()));
    }
    Ok(database)
}

/// The backup includes the manifests' policy. Otherwise the operator's first push would close the
/// sessions of all users in later batches of that push.
pub(super) fn build_backup(
    database: Database,
    policy: Policy,
    options: &ImportOptions<'_>,
    report: &mut Report,
) -> Result<Option<Vec<u8>>, Error> {
    let Database { mut state, has_usernames, .. } = database;
    state.sessions.retain_mut(|session| {
        let (client_id, username) = (session.state.client_id.as_str(), &mut session.state.username);
        if !has_usernames {
            let text = "This old mosquitto.db stores no usernames. Each session is assigned to the \
                user whose name equals its client ID, or else to anonymous clients. To keep all \
                sessions, let the devices connect to Mosquitto 2.0 first";
            report.add(Gap, text);
            *username = policy.client(client_id).map(|_| client_id.into());
        }
        let admitted = policy.admits(username.as_deref(), client_id);
        admitted
            .map_err(|why| {
                report.entry_for(Gap, "These sessions are omitted", format!("{client_id}: {why}"))
            })
            .is_ok()
    });
    if state == PlainState::default() {
        return Ok(None);
    }
    report.count_state(&state);
    report.add(Note, "Mosquitto 2.0 saves neither wills nor shared subscriptions. Members of a group must subscribe again");
    let mib = state.retained.values().map(|message| message.bytes()).sum::<usize>() >> 20;
    if mib >= RETAINED_MIB_NOTED {
        report.add(Note, format!("The retained messages take {mib} MiB of each broker's memory. Check spec.resources and spec.retained"));
    }
    Ok(Some(write_backup(policy, &state, options.version, options.now)?))
}
