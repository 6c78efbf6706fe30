//! `extension list` and `log`: extension status as reported by the brokers.

use anyhow::{Result, ensure};
use broker_admin_api::{
    ExtensionDetail, ExtensionLine, ExtensionList, ExtensionRequest, ExtensionSummary, Gathered,
    path,
};
use jiff::Timestamp;
use serde_json::json;

use super::format_level;
use crate::ctl::broker_connections::Brokers;
use crate::ctl::command_context::Session;
use crate::ctl::output::{CommandOutput, columns, join_sections, or_dash, printable, relative};
use crate::ctl::status::shortened;

async fn fetch_extensions(session: &Session) -> Result<(Brokers, Gathered<ExtensionList>)> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let all: Gathered<ExtensionList> =
        brokers.get_json(brokers.most_up_to_date().await?, path::EXTENSIONS).await?;
    for silent in &all.silent {
        session.progress.note(&format!("skipped {}: {}", silent.broker, silent.reason));
    }
    Ok((brokers, all))
}

pub(super) async fn list(session: &Session) -> Result<CommandOutput> {
    let (_, all) = fetch_extensions(session).await?;
    Ok(CommandOutput {
        text: format_table(&all.answer.extensions),
        json: json!(all),
        is_success: true,
    })
}

fn format_table(extensions: &[ExtensionSummary]) -> String {
    if extensions.is_empty() {
        return "no extensions found\n".to_owned();
    }
    let rows = extensions.iter().map(|one| {
        let tally = &one.tally;
        [
            one.name.clone(),
            if tally.is_paused { "Paused".to_owned() } else { format!("{:?}", one.state) },
            or_dash(tally.digest.get(..12)),
            one.hooks.join(","),
            if one.topics.is_empty() { "#".to_owned() } else { shortened(&one.topics.join(",")) },
            tally.calls.to_string(),
            tally.refusals.to_string(),
            tally.failures.to_string(),
            or_dash(tally.fuel.checked_div(tally.calls)),
        ]
    });
    let notes = extensions.iter().filter_map(|one| {
        let last = one.last_error.as_ref();
        let last = last.map(|last| format!("last failure {}: {}", relative(last.at), last.message));
        Some(printable(&format!("{}: {}", one.name, one.problem.clone().or(last)?)) + "\n")
    });
    let heads =
        ["NAME", "STATE", "MODULE", "HOOKS", "TOPICS", "CALLS", "REFUSED", "FAILED", "FUEL/CALL"];
    join_sections([columns(heads, rows), notes.collect()])
}

pub(super) async fn show_log(session: &Session, name: &str) -> Result<CommandOutput> {
    let (brokers, all) = fetch_extensions(session).await?;
    // A 404 would not distinguish a missing extension from a missing route.
    ensure!(
        all.answer.extensions.iter().any(|one| one.name == name),
        "the brokers have no extension {name:?}: see `extension list`, or `why extension/{name}`"
    );
    let request = ExtensionRequest { name: name.to_owned(), without_log: false };
    let found: Gathered<ExtensionDetail> =
        brokers.post_json(brokers.most_up_to_date().await?, path::EXTENSION, &request).await?;
    ensure!(
        !found.answer.is_log_withheld,
        "the log may contain payloads, so it requires the operator role"
    );
    let tally = found.answer.summary.tally;
    let lines: Vec<_> = tally.log.iter().rev().collect();
    let mut text: String = lines.iter().copied().map(format_line).collect();
    if lines.is_empty() {
        text +=
            "the log is empty. It records failures and, with allow.log, the extension's output\n";
    }
    if tally.log_dropped > 0 {
        text += &format!("{} lines were dropped by the rate limit\n", tally.log_dropped);
    }
    let json = json!({"lines": lines, "dropped": tally.log_dropped, "silent": found.silent});
    Ok(CommandOutput { text, json, is_success: true })
}

fn format_line(line: &ExtensionLine) -> String {
    let at = Timestamp::from_millisecond(line.at_ms).unwrap_or_default();
    printable(&format!("{at:.3} {} {}: {}", line.broker, format_level(line.level), line.text))
        + "\n"
}
