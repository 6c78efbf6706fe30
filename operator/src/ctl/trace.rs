//! `trace`: the packets of a client or a topic, live and from all brokers.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{
    ErrorBody, Gathered, Payload, TraceDirection, TraceEvent, TracePage, TraceRequest,
    TraceVerdict, path,
};
use clap::{Args, value_parser};
use jiff::Timestamp;
use serde_json::json;

use super::lasting::{Asker, Lasting};
use super::output::{Answer, or_dash, write_entry};
use super::session::Session;

const POLL_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    /// Every packet of the client with this identifier. It need not be connected.
    #[arg(short = 'i', long, value_name = "ID", required_unless_present = "topic")]
    client: Option<String>,
    /// The publishes, deliveries and drops of the topics that this filter matches.
    #[arg(short, long, value_name = "FILTER", conflicts_with = "client")]
    topic: Option<String>,
    /// Show payloads. This needs the role operator, and is audited.
    #[arg(long)]
    payloads: bool,
    /// End after so many events.
    #[arg(short = 'C', long, value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// End after this time, such as 30s. It is an error if --count is not reached.
    #[arg(long, value_name = "TIME", value_parser = crate::args::duration)]
    timeout: Option<Duration>,
}

pub(super) async fn trace(session: &Session, args: &TraceArgs) -> Result<Answer> {
    let brokers = Lasting::open(session, &session.cluster(None).await?).await?;
    session.progress.stop();
    let mut count = 0;
    tokio::select! {
        followed = follow(session, args, &brokers, &mut count) => followed?,
        never = brokers.keep(session) => match never {},
        () = tokio::time::sleep(args.timeout.unwrap_or(Duration::MAX)) => {
            if let Some(wanted) = args.count {
                bail!("only {count} of {wanted} events came in time");
            }
        }
    }
    Ok(Answer::STREAMED)
}

/// Prints events until there are enough, or nobody reads them.
async fn follow(
    session: &Session,
    args: &TraceArgs,
    brokers: &Lasting,
    count: &mut u64,
) -> Result<()> {
    let view = || TraceRequest {
        id: format!("kubectl-mqtt-{:016x}", u64::from_le_bytes(crate::random::bytes())),
        client_id: args.client.clone(),
        topic: args.topic.clone(),
        payloads: args.payloads,
        cursor: None,
    };
    let (mut request, mut told) = (view(), String::new());
    let mut tell = |state: String| {
        if state != told {
            session.progress.note(&state);
            told = state;
        }
    };
    loop {
        match poll(brokers, &request).await? {
            Err(passing) => tell(passing),
            Ok(Gathered { answer: page, silent }) => {
                let silent =
                    silent.iter().map(|it| format!(", without {} ({})", it.broker, it.reason));
                tell(format!("tracing{}", silent.collect::<String>()));
                if page.dropped > 0 {
                    session
                        .progress
                        .note(&format!("{} events came too fast to be shown", page.dropped));
                }
                for event in &page.events {
                    *count += 1;
                    let is_read = write_entry(session.is_json, &line(event), &json!(event))?;
                    if !is_read || Some(*count) == args.count {
                        return Ok(());
                    }
                }
                request.cursor = Some(page.cursor);
                if page.ended {
                    request = view();
                    continue;
                }
            }
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// The inner error is a failure that may pass, in words.
async fn poll(
    brokers: &Lasting,
    request: &TraceRequest,
) -> Result<Result<Gathered<TracePage>, String>> {
    let request =
        http::Request::post(path::TRACES_POLL).body(serde_json::to_vec(request)?.into())?;
    let answer = match brokers.send(Asker::Caller, &request).await {
        Ok(answer) => answer,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    let unreadable = "the broker's answer can't be read: use the plugin of the cluster's version";
    if answer.status().is_success() {
        return serde_json::from_slice(answer.body()).map(Ok).context(unreadable);
    }
    let ErrorBody { message, .. } = serde_json::from_slice(answer.body()).context(unreadable)?;
    // A certificate that has expired is renewed.
    if answer.status().is_server_error() || answer.status() == http::StatusCode::UNAUTHORIZED {
        return Ok(Err(message));
    }
    bail!(message)
}

/// An event in words. It still holds the device's own characters.
fn line(event: &TraceEvent) -> String {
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
        event.payload.as_ref().map(payload),
    ];
    let parts: String = parts.into_iter().flatten().map(|part| format!(" {part}")).collect();
    format!("{at} {broker} {} {way} {packet}{parts}", or_dash(event.client_id.as_ref()))
}

fn payload(payload: &Payload) -> String {
    let bytes = STANDARD.decode(&payload.base64).unwrap_or_default();
    let cut = if payload.bytes > bytes.len() as u64 { "…" } else { "" };
    match std::str::from_utf8(&bytes) {
        Ok(text) => format!("{text}{cut}"),
        Err(_) => format!("{}{cut}", bytes.escape_ascii()),
    }
}
