//! `orphans`: data whose definition was removed.

use anyhow::{Result, ensure};
use broker_admin_api::{EntryDeleted, NameRequest, OrphanList, path};
use indicatif::HumanBytes;
use serde_json::json;

use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, columns, relative};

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
}

pub(super) async fn orphans(session: &Session, command: &OrphanCommand) -> Result<CommandOutput> {
    let brokers = Brokers::of(session, &session.cluster(None).await?).await?;
    let broker = brokers.newest().await?;
    let OrphanList { orphans } = brokers.read(broker, path::ORPHANS).await?;
    if let OrphanCommand::Purge { name } = command {
        let missing = format!("{name:?} is not orphaned: see `orphans list`");
        ensure!(orphans.iter().any(|it| it.name == *name), missing);
        let request = NameRequest { name: name.clone() };
        let response: EntryDeleted = brokers.ask(broker, path::ORPHANS_PURGE, &request).await?;
        ensure!(response.deleted, missing);
        return Ok(CommandOutput::done(&format!("purged {name}"), json!(response)));
    }
    let rows = orphans.iter().map(|it| {
        let (messages, size) = (it.messages.to_string(), HumanBytes(it.bytes).to_string());
        [it.name.clone(), messages, size, relative(it.orphaned_at), relative(it.expires_at)]
    });
    let text = match orphans.is_empty() {
        true => "no orphans found\n".to_owned(),
        false => columns(["NAME", "MESSAGES", "SIZE", "ORPHANED", "EXPIRES"], rows),
    };
    Ok(CommandOutput { text, json: json!({"items": orphans}), is_yes: true })
}
