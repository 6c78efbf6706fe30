//! `dead-letters`: the messages that a rule, bridge or extension could not handle.

use anyhow::{Context as _, Result, bail};
use broker_admin_api::{
    DeadLetterList, DeadLetterRequest, DeadLettersTaken, IntegrationKind, IntegrationStatus, path,
};
use clap::value_parser;
use serde_json::json;

use crate::broker_admin::BrokerEndpoint;
use crate::ctl::broker_connections::Brokers;
use crate::ctl::command_context::Session;
use crate::ctl::output::{CommandOutput, columns, or_dash, relative};
use crate::ctl::status::shortened;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum DeadLetterCommand {
    /// Print the oldest dead letters with their reasons.
    List(Selection),
    /// Send dead letters again, each to the action that failed.
    Replay(Selection),
    /// Delete dead letters. This can't be undone.
    Discard {
        #[command(flatten)]
        selection: Selection,
        /// Delete all dead letters.
        #[arg(long, required_unless_present = "limit", conflicts_with = "limit")]
        all: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct Selection {
    /// The NAME of a rule or bridge, or rule/NAME, bridge/NAME or extension/NAME.
    #[arg(value_name = "RULE")]
    name: String,
    /// Maximum number, oldest first [default: 100 for list, all for replay].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

pub(in crate::ctl) async fn run_dead_letters(
    session: &Session,
    command: &DeadLetterCommand,
) -> Result<CommandOutput> {
    use DeadLetterCommand::{Discard, List, Replay};
    let (List(selection) | Replay(selection) | Discard { selection, .. }) = command;
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let broker = brokers.most_up_to_date().await?;
    let request = selection.to_request(brokers.get_json(broker, path::INTEGRATIONS).await?)?;
    match command {
        List(_) => {
            Ok(format_table(&brokers.post_json(broker, path::DEAD_LETTERS_LIST, &request).await?))
        }
        Replay(_) => {
            process_in_batches(&brokers, broker, request, path::DEAD_LETTERS_REPLAY, "replayed")
                .await
        }
        Discard { .. } => {
            process_in_batches(&brokers, broker, request, path::DEAD_LETTERS_DISCARD, "discarded")
                .await
        }
    }
}

impl Selection {
    fn to_request(&self, mut all: Vec<IntegrationStatus>) -> Result<DeadLetterRequest> {
        let name = &self.name;
        if let Some(name) = name.trim_start_matches("mqtt").strip_prefix("extension/") {
            return Ok(DeadLetterRequest {
                kind: IntegrationKind::Extension,
                name: name.into(),
                limit: self.limit,
            });
        }
        all.retain(|one| {
            let object = format!("{}/{}", one.kind.as_str(), one.name);
            matches!(one.kind, IntegrationKind::Rule | IntegrationKind::Bridge)
                && (one.name == *name || object == name.trim_start_matches("mqtt"))
        });
        match &*all {
            [] => bail!("rule or bridge {name:?} not found: see `rule list`"),
            [one] => {
                Ok(DeadLetterRequest { kind: one.kind, name: one.name.clone(), limit: self.limit })
            }
            _ => bail!("a rule and a bridge have this name: specify rule/{name} or bridge/{name}"),
        }
    }
}

fn format_table(list: &DeadLetterList) -> CommandOutput {
    let rows = list.letters.iter().cloned().map(|letter| {
        [
            letter.id.to_string(),
            relative(letter.published_at),
            letter.topic,
            shortened(&letter.payload),
            or_dash(letter.action),
            letter.reason,
        ]
    });
    let table = columns(["ID", "PUBLISHED", "TOPIC", "PAYLOAD", "ACTION", "REASON"], rows);
    let text = format!("{table}{} of {} dead letters\n", list.letters.len(), list.total);
    CommandOutput { text, json: json!(list), is_success: true }
}

/// Repeats the request with a decreasing limit, so a message that fails again is replayed once.
async fn process_in_batches(
    brokers: &Brokers,
    broker: &BrokerEndpoint,
    mut request: DeadLetterRequest,
    path: &str,
    verb: &str,
) -> Result<CommandOutput> {
    let mut taken = 0;
    let remaining = loop {
        let answer = brokers.post_json(broker, path, &request).await;
        let step: DeadLettersTaken = match taken {
            0 => answer?,
            _ => answer.with_context(|| format!("{verb} {taken}, and then failed"))?,
        };
        taken += step.taken;
        if step.remaining == 0 || step.taken == 0 {
            break step.remaining;
        }
        request.limit = Some(step.remaining);
    };
    let line = match remaining {
        0 => format!("{verb} {taken}"),
        _ => format!("{verb} {taken}; {remaining} remain: try again when the queue has capacity"),
    };
    let json = json!(DeadLettersTaken { taken, remaining });
    Ok(CommandOutput { is_success: remaining == 0, ..CommandOutput::success(&line, json) })
}
