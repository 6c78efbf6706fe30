//! The `audit` command: prints the audit trail.

use std::time::Duration;

use anyhow::Result;
use broker_admin_api::{AuditLine, AuditPage, AuditQuery, path};
use jiff::Timestamp;
use serde_json::json;

use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, write_entry};
use crate::args::parse_duration;
use crate::broker_admin::BrokerEndpoint;

/// Polling interval of `--follow`.
const POLL: Duration = Duration::from_secs(1);
/// Delay after a failed poll. Each retry may request a certificate.
const RETRY: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(super) struct AuditArgs {
    /// Only entries that mention this user, role, object or client.
    name: Option<String>,
    /// Only denied requests.
    #[arg(long, conflicts_with = "changes")]
    refused: bool,
    /// Only changes and actions.
    #[arg(long)]
    changes: bool,
    /// Only entries newer than this, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    since: Option<Duration>,
    /// Only entries after this sequence number.
    #[arg(long, value_name = "NUMBER")]
    after: Option<u64>,
    /// Number of recent entries; -1 for all [default: 100, or all with --since or --after].
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    tail: Option<i64>,
    /// Keep printing new entries.
    #[arg(short, long)]
    follow: bool,
}

pub(super) async fn audit(session: &Session, args: &AuditArgs) -> Result<CommandOutput> {
    let mut source = connect(session).await?;
    let mut query = AuditQuery {
        after: args.after,
        since: args
            .since
            .map(|ago| Timestamp::now().as_second().saturating_sub_unsigned(ago.as_secs())),
        name: args.name.clone(),
        refused: (args.refused || args.changes).then_some(args.refused),
        limit: None,
    };
    let mut page = read_all_pages(&source.0, &source.1, &query).await?;
    let tail =
        args.tail.unwrap_or(if args.since.is_some() || args.after.is_some() { -1 } else { 100 });
    let older = page.entries.len().saturating_sub(usize::try_from(tail).unwrap_or(usize::MAX));
    page.entries.drain(..older);
    session.progress.stop();
    if older > 0 && args.tail.is_none() {
        session.progress.note(&format!("{older} older entries omitted: use --tail -1"));
    } else if page.entries.is_empty() && !args.follow {
        session.progress.note("no audit entries found");
    }
    while print_page(session, &page)? && args.follow {
        query.after = Some(page.next);
        tokio::time::sleep(POLL).await;
        page = loop {
            match read_all_pages(&source.0, &source.1, &query).await {
                Ok(page) => break page,
                Err(error) => session.progress.note(&format!("{error:#}; trying again")),
            }
            tokio::time::sleep(RETRY).await;
            source = connect(session).await.unwrap_or(source);
        };
    }
    Ok(CommandOutput::STREAMED)
}

async fn connect(session: &Session) -> Result<(Brokers, BrokerEndpoint)> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let broker = brokers.most_up_to_date().await?.clone();
    Ok((brokers, broker))
}

/// Returns all matching entries as one page, bounded by the audit trail's size limit.
pub(super) async fn read_all_pages(
    brokers: &Brokers,
    broker: &BrokerEndpoint,
    query: &AuditQuery,
) -> Result<AuditPage> {
    let mut filters = String::new();
    filters.extend(query.since.map(|since| format!("&since={since}")));
    filters.extend(query.refused.map(|refused| format!("&refused={refused}")));
    if let Some(name) = &query.name {
        filters.push_str("&name=");
        filters.extend(name.bytes().map(|byte| format!("%{byte:02X}")));
    }
    let mut all = AuditPage { next: query.after.unwrap_or(0), ..AuditPage::default() };
    loop {
        let path = format!("{}?after={}{filters}", path::AUDIT, all.next);
        let page: AuditPage = brokers.get_json(broker, &path).await?;
        all.entries.extend(page.entries);
        (all.next, all.missed) = (page.next, all.missed + page.missed);
        if page.more == 0 {
            return Ok(all);
        }
    }
}

/// Returns false once standard output is closed.
fn print_page(session: &Session, page: &AuditPage) -> Result<bool> {
    if page.missed > 0 {
        let note = format!(
            "{} entries were evicted from the audit trail; see the broker logs",
            page.missed
        );
        session.progress.note(&note);
    }
    for line in &page.entries {
        if !write_entry(session.is_json, &format_line(line), &json!(line))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Names are quoted, so that a client cannot forge other parts of the line.
fn format_line(line: &AuditLine) -> String {
    let given = |text: &&String| !text.is_empty();
    let time = Timestamp::from_second(line.time).unwrap_or_default();
    let mut text = format!("{time} #{} {}", line.number, line.event);
    let parts = [
        Some(&line.kind).filter(given).map(|kind| format!(" {kind}")),
        Some(&line.subject).filter(given).map(|subject| format!(" {subject:?}")),
        Some(&line.origin).filter(given).map(|origin| format!(" ({origin})")),
        Some(&line.actor).filter(given).map(|actor| format!(" by {actor:?}")),
        Some(format!(" via {}", line.via)),
        line.address.as_ref().map(|address| format!(" from {address}")),
        line.client_id.as_ref().map(|client_id| format!(" as {client_id:?}")),
        (line.count > 1).then(|| format!(", {} times", line.count)),
        Some(&line.detail).filter(given).map(|detail| format!(": {detail}")),
    ];
    text.extend(parts.into_iter().flatten());
    text
}
