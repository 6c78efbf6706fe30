//! `trace`: the packets of a client or a topic, live and from all brokers.

use std::time::Duration;

use anyhow::{Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{Payload, TraceDirection, TraceEvent, TraceRequest, TraceVerdict, path};
use clap::{Args, value_parser};
use jiff::Timestamp;
use serde_json::json;
use tokio::time::timeout;

use super::command_context::Session;
use super::failover_client::FailoverClient;
use super::live_view::View;
use super::output::{CommandOutput, or_dash, write_entry};

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    /// Trace all packets of this client ID. The client need not be connected.
    #[arg(short = 'i', long, value_name = "ID", required_unless_present = "topic")]
    client: Option<String>,
    /// Trace publishes, deliveries and drops on topics that match this filter.
    #[arg(short, long, value_name = "FILTER", conflicts_with = "client")]
    topic: Option<String>,
    /// Show payloads. Requires the operator role, and is audited.
    #[arg(long)]
    payloads: bool,
    /// Exit after this many events.
    #[arg(short = 'C', long, value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit after this time, such as 30s. Fails if --count is not reached.
    #[arg(long, value_name = "TIME", value_parser = crate::args::parse_duration)]
    timeout: Option<Duration>,
}

pub(super) async fn trace(session: &Session, args: &TraceArgs) -> Result<CommandOutput> {
    let brokers = FailoverClient::open(session, &session.cluster(None).await?).await?;
    session.progress.stop();
    let view = View {
        path: path::TRACES_POLL,
        start_message: "tracing".to_owned(),
        entry_noun: "events",
        request: |id, cursor| TraceRequest {
            id,
            client_id: args.client.clone(),
            topic: args.topic.clone(),
            payloads: args.payloads,
            cursor,
        },
    };
    let mut count = 0;
    let followed = view.stream_entries(session, &brokers, |event: TraceEvent| {
        count += 1;
        Ok(write_entry(session.is_json, &format_event(&event), &json!(event))?
            && Some(count) != args.count)
    });
    match (timeout(args.timeout.unwrap_or(Duration::MAX), followed).await, args.count) {
        (Ok(followed), _) => followed?,
        (Err(_), Some(wanted)) => {
            bail!("received only {count} of {wanted} events before the timeout")
        }
        (Err(_), None) => {}
    }
    Ok(CommandOutput::STREAMED)
}

/// Formats an event. Client-supplied text is not yet escaped.
fn format_event(event: &TraceEvent) -> String {
    let TraceEvent { broker, packet, why, .. } = event;
    let at = i64::try_from(event.at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let at = at.unwrap_or_default().strftime("%H:%M:%S%.3fZ");
    let way = if event.direction == TraceDirection::In { "in " } else { "out" };
    let verdict = match event.verdict {
        TraceVerdict::None => None,
        verdict => Some(format!("{verdict:?}").to_uppercase()),
    };
    let parts = [
        event.topic.clone(),
        event.qos.map(|qos| format!("qos={qos}")),
        event.retain.then(|| "retain".to_owned()),
        event.bytes.map(|bytes| format!("bytes={bytes}")),
        verdict,
        (!why.is_empty()).then(|| format!("({why})")),
        event.origin.as_ref().map(|origin| format!("[{origin}]")),
        event.payload.as_ref().map(format_payload),
    ];
    let parts: String = parts.into_iter().flatten().map(|part| format!(" {part}")).collect();
    format!("{at} {broker} {} {way} {packet}{parts}", or_dash(event.client_id.as_ref()))
}

/// Formats a payload as text, escaping binary data.
pub(super) fn format_payload(payload: &Payload) -> String {
    let bytes = STANDARD.decode(&payload.base64).unwrap_or_default();
    let cut = if payload.bytes > bytes.len() as u64 { "…" } else { "" };
    match std::str::from_utf8(&bytes) {
        Ok(text) => format!("{text}{cut}"),
        Err(_) => format!("{}{cut}", bytes.escape_ascii()),
    }
}
