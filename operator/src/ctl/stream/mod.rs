//! `stream`: streams, their messages and their groups.

mod list;
mod read;

use anyhow::{Context as _, Result, ensure};
use broker_admin_api::{
    IntegrationStatus, StreamGroupRequest, StreamGroupStatus, StreamList, StreamRewindRequest,
    StreamStatus, path,
};
use broker_config::stream_address::{AddressError, Start};
use serde_json::json;

use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::CommandOutput;

#[derive(Debug, clap::Subcommand)]
pub(super) enum StreamCommand {
    /// List the streams with their sizes, and their groups with their lags.
    List,
    /// Print the messages of a stream, oldest first. Payloads require the operator role.
    Read(read::ReadArgs),
    /// Move a group's position to replay or skip messages.
    Rewind {
        #[command(flatten)]
        group: Group,
        /// first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, or a message ID
        /// (exclusive).
        #[arg(long, value_name = "START", value_parser = parse_start_position, allow_hyphen_values = true)]
        to: String,
    },
    /// Delete a group that a subscription has created. Its members are disconnected.
    DeleteGroup(Group),
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Group {
    /// The stream.
    #[arg(value_name = "STREAM")]
    name: String,
    /// The group.
    group: String,
}

/// Parses a start position, with or without the `@` used in subscriptions.
fn parse_start_position(text: &str) -> Result<String, AddressError> {
    let text = text.strip_prefix('@').unwrap_or(text);
    text.parse::<Start>().map(|_| text.to_owned())
}

pub(super) async fn run_stream(
    session: &Session,
    command: &StreamCommand,
) -> Result<CommandOutput> {
    let cluster = session.cluster(None).await?;
    let brokers = Brokers::for_cluster(session, &cluster).await?;
    let broker = brokers.most_up_to_date().await?;
    let StreamList { streams } = brokers.get_json(broker, path::STREAMS).await?;
    match command {
        StreamCommand::List => Ok(list::list(&streams)),
        StreamCommand::Read(args) => {
            find_stream(&streams, &args.name)?;
            read::read(session, &cluster, args).await
        }
        StreamCommand::Rewind { group, to } => {
            let StreamGroupRequest { name, group } = group.to_request(&streams)?;
            let request = StreamRewindRequest { name, group, start: to.clone() };
            let moved: StreamGroupStatus =
                brokers.post_json(broker, path::STREAM_GROUPS_REWIND, &request).await?;
            let line = format!("group {} resumes at {to}, with a lag of {}", moved.name, moved.lag);
            Ok(CommandOutput::success(&line, json!(moved)))
        }
        StreamCommand::DeleteGroup(group) => {
            let request = group.to_request(&streams)?;
            let deleted = brokers.post_json(broker, path::STREAM_GROUPS_DELETE, &request).await?;
            Ok(CommandOutput::success(&format!("deleted group {}", request.group), deleted))
        }
    }
}

fn find_stream<'a>(all: &'a [IntegrationStatus], name: &str) -> Result<&'a StreamStatus> {
    let found = all.iter().find(|one| one.name == name).and_then(|one| one.stream.as_ref());
    found.with_context(|| format!("stream {name:?} not found: see `stream list`"))
}

impl Group {
    fn to_request(&self, all: &[IntegrationStatus]) -> Result<StreamGroupRequest> {
        let Self { name, group } = self.clone();
        let exists = find_stream(all, &name)?.groups.iter().any(|one| one.name == group);
        ensure!(exists, "stream {name} has no group {group:?}: see `stream list`");
        Ok(StreamGroupRequest { name, group })
    }
}
