//! `orphans`: data whose definition was removed, and the credentials of deleted users.

mod restore;
mod secrets;

use anyhow::{Result, ensure};
use broker_admin_api::{EntryDeleted, NameRequest, Orphan, OrphanList, path};
use indicatif::HumanBytes;
use jiff::Timestamp;
use operator_core::user::orphaned::{Orphans, retention};
use serde_json::json;

pub(super) use self::secrets::Secrets;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, columns, relative};

/// The start of the names of orphaned credentials, which are in Secrets instead of the brokers.
const CREDENTIALS: &str = "credentials/";

#[derive(Debug, clap::Subcommand)]
pub(super) enum OrphanCommand {
    /// List the orphans with their deadlines.
    List,
    /// Delete an orphan before its deadline. This can't be undone.
    Purge {
        /// A name from the list, such as stream/plant.
        #[arg(value_name = "ORPHAN")]
        name: String,
    },
    /// Give recreated MqttUsers their earlier passwords and certificates.
    Restore(restore::RestoreArgs),
}

pub(super) async fn run_orphans(
    session: &Session,
    command: &OrphanCommand,
) -> Result<CommandOutput> {
    let secrets = Secrets { session, cluster: &session.cluster(None).await? };
    match command {
        OrphanCommand::List => list(secrets).await,
        OrphanCommand::Purge { name } => purge(secrets, name).await,
        OrphanCommand::Restore(args) => restore::restore(secrets, args).await,
    }
}

async fn purge(secrets: Secrets<'_>, name: &str) -> Result<CommandOutput> {
    let missing = format!("{name:?} is not orphaned: see `orphans list`");
    if let Some(username) = name.strip_prefix(CREDENTIALS) {
        ensure!(secrets.purge(username, false).await? > 0, missing);
        return Ok(CommandOutput::success(&format!("purged {name}"), json!({"deleted": true})));
    }
    let brokers = Brokers::for_cluster(secrets.session, secrets.cluster).await?;
    let broker = brokers.most_up_to_date().await?;
    let OrphanList { orphans } = brokers.get_json(broker, path::ORPHANS).await?;
    ensure!(orphans.iter().any(|it| it.name == name), missing);
    let request = NameRequest { name: name.to_owned() };
    let response: EntryDeleted = brokers.post_json(broker, path::ORPHANS_PURGE, &request).await?;
    ensure!(response.deleted, missing);
    Ok(CommandOutput::success(&format!("purged {name}"), json!(response)))
}

async fn list(secrets: Secrets<'_>) -> Result<CommandOutput> {
    let Secrets { session, cluster } = secrets;
    let brokers = Brokers::for_cluster(session, cluster).await?;
    let OrphanList { mut orphans } =
        brokers.get_json(brokers.most_up_to_date().await?, path::ORPHANS).await?;
    // A viewer may not read Secrets.
    let Orphans(credentials) = secrets.orphans().await.unwrap_or_else(|error| {
        session.progress.note(&format!("orphaned credentials are not listed: {error:#}"));
        Orphans::default()
    });
    let (retention, now) = (retention(&cluster.spec.broker_config), Timestamp::now());
    for kept in credentials.values().filter(|it| it.is_restorable(retention, now)) {
        let orphan = Orphan {
            name: format!("{CREDENTIALS}{}", kept.username),
            orphaned_at: kept.deleted_at.as_second(),
            expires_at: kept.expires_at(retention).as_second(),
            ..Orphan::default()
        };
        orphans.push(orphan);
    }
    orphans.sort_by(|a, b| (&a.name, a.orphaned_at).cmp(&(&b.name, b.orphaned_at)));
    let rows = orphans.iter().map(|it| {
        let (messages, size) = (it.messages.to_string(), HumanBytes(it.bytes).to_string());
        [it.name.clone(), messages, size, relative(it.orphaned_at), relative(it.expires_at)]
    });
    let text = match orphans.is_empty() {
        true => "no orphans found\n".to_owned(),
        false => columns(["NAME", "MESSAGES", "SIZE", "ORPHANED", "EXPIRES"], rows),
    };
    Ok(CommandOutput { text, json: json!({"items": orphans}), is_success: true })
}
