//! The `logs` command: merges the logs of several processes.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use futures::future::{join_all, select_all};
use jiff::Timestamp;
use serde_json::{Map, Value};

use super::args::LogsArgs;
use super::broker_connections::{Responses, broker_names};
use super::command_context::Session;
use super::log_source::{Excerpt, Line, LogSource};
use super::output::{CommandOutput, write_entry};

const TAIL_DEFAULT: u32 = 100;
/// Delay before reopening a log.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run_logs(session: &Session, args: &LogsArgs) -> Result<CommandOutput> {
    let mut sources = log_sources(session, args).await?;
    let default_tail = (args.since.is_none() && args.grep.is_none()).then_some(TAIL_DEFAULT);
    let excerpt = Excerpt {
        tail: args.tail.map_or(default_tail, |tail| tail.try_into().ok()),
        since: args.since.and_then(|since| Timestamp::now().checked_sub(since).ok()),
        previous: args.previous,
    };
    session.progress.set_message("reading the logs");
    let read = sources.iter_mut().map(|source| async move {
        let lines = source.read(excerpt).await.with_context(|| source.name.clone())?;
        Ok((source.name.clone(), lines))
    });
    let read = Responses::from_results(join_all(read).await)?;
    session.progress.stop();
    read.errors.iter().for_each(|gap| session.progress.note(gap));
    let all =
        read.received.iter().flat_map(|(name, lines)| lines.iter().map(move |line| (name, line)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, line)| line.at);
    for (name, line) in all {
        if !print_line(session, args, name, line)? {
            return Ok(CommandOutput::STREAMED);
        }
    }
    if args.follow {
        select_all(sources.into_iter().map(|source| Box::pin(follow_log(session, args, source))))
            .await
            .0?;
    }
    Ok(CommandOutput::STREAMED)
}

async fn log_sources(session: &Session, args: &LogsArgs) -> Result<Vec<LogSource>> {
    let names = match &args.name {
        _ if args.operator => return LogSource::for_operator(session).await,
        None => broker_names(&session.cluster(None).await?),
        Some(name) => match session.get(name).await? {
            Some(cluster) => broker_names(&cluster),
            None => session.cluster_of_broker(Some(name)).await.map(|_| vec![name.clone()])?,
        },
    };
    Ok(names.into_iter().map(|name| LogSource::for_broker(session, name)).collect())
}

/// Runs until standard output is closed.
async fn follow_log(session: &Session, args: &LogsArgs, mut source: LogSource) -> Result<()> {
    let (name, mut was_open) = (source.name.clone(), true);
    loop {
        match source.stream_new_lines().await {
            Ok(mut lines) => {
                was_open = true;
                while let Some(Ok(line)) = lines.next().await {
                    if !print_line(session, args, &name, &line)? {
                        return Ok(());
                    }
                }
            }
            Err(error) if std::mem::take(&mut was_open) => {
                session.progress.note(&format!("waiting for {name}: {error:#}"));
            }
            Err(_) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn print_line(session: &Session, args: &LogsArgs, name: &str, line: &Line) -> Result<bool> {
    let (text, json) = format_entry(name, line);
    if args.grep.as_ref().is_some_and(|part| !text.contains(part)) {
        return Ok(true);
    }
    write_entry(session.is_json, &text, &json)
}

/// Formats a line as text and as JSON. A JSON log line keeps its fields.
fn format_entry(name: &str, line: &Line) -> (String, Value) {
    let plain = |_| Map::from_iter([("message".to_owned(), line.text.trim_start().into())]);
    let mut fields: Map<String, Value> = serde_json::from_str(&line.text).unwrap_or_else(plain);
    let mut text = format!("{name} {:.3}", line.at);
    for word in ["level", "message"].into_iter().filter_map(|key| fields.get(key)?.as_str()) {
        text += &format!(" {word}");
    }
    for (key, value) in &fields {
        if !["timestamp", "level", "message", "target"].contains(&key.as_str()) {
            text += &format!(" {key}={value}");
        }
    }
    fields.insert("pod".into(), name.into());
    fields.entry("timestamp").or_insert_with(|| line.at.to_string().into());
    (text, fields.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_in_json_is_readable_and_keeps_its_fields() {
        let text =
            r#"{"timestamp":"t","level":"WARN","message":"client refused","user":"a"}"#.into();
        let (text, json) = format_entry("fleet-0", &Line { at: Timestamp::UNIX_EPOCH, text });
        assert_eq!(text, r#"fleet-0 1970-01-01T00:00:00.000Z WARN client refused user="a""#);
        assert_eq!([&json["pod"], &json["user"]], ["fleet-0", "a"]);
    }
}
