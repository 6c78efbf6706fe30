//! `stream read`: pages of messages from any broker.

use anyhow::{Result, bail};
use broker_admin_api::{StreamMessage, StreamPage, StreamQuery, path};
use clap::value_parser;
use jiff::Timestamp;
use operator_api::MqttCluster;
use serde_json::json;

use super::parse_start_position;
use crate::ctl::command_context::Session;
use crate::ctl::failover_client::FailoverClient;
use crate::ctl::live_view::{POLL_EVERY, poll};
use crate::ctl::output::{CommandOutput, write_entry};
use crate::ctl::trace::format_payload;

/// The broker's maximum page size.
const PAGE_MAX: u64 = 1_000;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ReadArgs {
    /// The stream.
    #[arg(value_name = "STREAM")]
    pub(super) name: String,
    /// Only the topics that this filter matches.
    filter: Option<String>,
    /// first, new, an age such as -15m, a time such as 2026-12-01T08:00:00Z, or a message ID
    /// (exclusive).
    #[arg(long, alias = "from", default_value = "first", value_parser = parse_start_position, allow_hyphen_values = true)]
    start: String,
    /// Where to stop, in the same forms [default: at the newest message].
    #[arg(long, value_parser = parse_start_position, allow_hyphen_values = true)]
    end: Option<String>,
    /// Keep printing new messages, failing over between brokers.
    #[arg(short, long, conflicts_with = "end")]
    follow: bool,
    /// Exit after this many messages.
    #[arg(short = 'C', long, value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
}

pub(super) async fn read(
    session: &Session,
    cluster: &MqttCluster,
    args: &ReadArgs,
) -> Result<CommandOutput> {
    let brokers = FailoverClient::open(session, cluster).await?;
    session.progress.stop();
    tokio::select! {
        printed = print_messages(session, &brokers, args) => printed.map(|()| CommandOutput::STREAMED),
        never = brokers.refresh_loop(session) => match never {},
    }
}

async fn print_messages(
    session: &Session,
    brokers: &FailoverClient,
    args: &ReadArgs,
) -> Result<()> {
    let wanted = args.count.unwrap_or(u64::MAX);
    let (mut start, mut left, mut told) = (args.start.clone(), wanted, String::new());
    loop {
        let query = StreamQuery {
            name: args.name.clone(),
            start: Some(start.clone()),
            end: args.end.clone(),
            filter: args.filter.clone(),
            limit: Some(left.min(PAGE_MAX) as usize),
            ..StreamQuery::default()
        };
        match poll::<StreamPage>(brokers, path::STREAMS_READ, &query).await? {
            Ok(page) => {
                for message in &page.messages {
                    left -= 1;
                    if !write_entry(session.is_json, &format_message(message), &json!(message))?
                        || left == 0
                    {
                        return Ok(());
                    }
                }
                (start, told) = (page.next, String::new());
                match (page.more, args.follow) {
                    (true, _) => continue,
                    (false, false) => break,
                    (false, true) => {}
                }
            }
            Err(passing) if !args.follow => bail!("{passing}; resume with --start {start}"),
            Err(passing) if passing == told => {}
            Err(passing) => {
                session.progress.note(&passing);
                told = passing;
            }
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    if left == wanted {
        let filter = args.filter.as_deref().unwrap_or("#");
        let (start, end) = (&args.start, args.end.as_deref().unwrap_or("now"));
        session.progress.note(&format!("no message from {start} to {end} matches {filter:?}"));
    }
    Ok(())
}

fn format_message(message: &StreamMessage) -> String {
    let StreamMessage { id, summary, .. } = message;
    let at = Timestamp::from_microsecond(id.cast_signed()).unwrap_or_default();
    let hidden = || format!("({} bytes)", summary.payload_bytes);
    format!(
        "{id} {at:.3} {} {}",
        summary.topic,
        message.payload.as_ref().map_or_else(hidden, format_payload)
    )
}
