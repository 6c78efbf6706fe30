//! `rule list`: aggregates the brokers' reports into one line per integration.

use anyhow::Result;
use broker_admin_api::{IntegrationKind, IntegrationState, IntegrationStatus, QueueStatus};
use serde_json::json;

use crate::ctl::broker_connections::{Brokers, Responses};
use crate::ctl::command_context::Session;
use crate::ctl::output::{CommandOutput, columns, join_sections, or_dash, printable, relative};

pub(super) async fn list(session: &Session) -> Result<CommandOutput> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let statuses = brokers.statuses().await.into_iter();
    let Responses { received, errors } =
        Responses::from_results(statuses.map(|(_, status)| status))?;
    errors.iter().for_each(|reason| session.progress.note(reason));
    let mut all = IntegrationStatus::merge(received.iter().flat_map(|status| &status.integrations));
    all.retain(|one| {
        matches!(one.kind, IntegrationKind::Rule | IntegrationKind::Sink | IntegrationKind::Bridge)
    });
    Ok(CommandOutput {
        text: format_table(&all),
        json: json!({"items": all, "missing": errors}),
        is_success: true,
    })
}

fn format_table(all: &[IntegrationStatus]) -> String {
    if all.is_empty() {
        return "no rules, sinks or bridges found\n".to_owned();
    }
    let object = |one: &IntegrationStatus| format!("{}/{}", one.kind.as_str(), one.name);
    let rows = all.iter().map(|one| {
        [
            object(one),
            match (one.state, one.connected) {
                (IntegrationState::Running, Some(false)) => "TargetDown".to_owned(),
                (state, _) => format!("{state:?}"),
            },
            one.counts.delivered.to_string(),
            or_dash(one.queue.map(format_queue)),
            or_dash(one.queue.and_then(|queue| queue.oldest_at).map(relative)),
            or_dash(one.queue.map(|queue| queue.dropped)),
            or_dash(one.dead_letters.map(|queue| queue.messages)),
        ]
    });
    let problems = all.iter().filter_map(|one| {
        Some(printable(&format!("{}: {}", object(one), one.problem.as_ref()?)) + "\n")
    });
    let heads = ["NAME", "STATE", "DELIVERED", "WAITING", "OLDEST", "DROPPED", "DEAD LETTERS"];
    join_sections([columns(heads, rows), problems.collect()])
}

/// Formats the queue length and the utilisation of the closest limit.
fn format_queue(queue: QueueStatus) -> String {
    let percent = |used: u64, limit: u64| used.saturating_mul(100) / limit.max(1);
    let used =
        percent(queue.messages, queue.messages_max).max(percent(queue.bytes, queue.bytes_max));
    format!("{} ({used}%)", queue.messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_the_nearer_limit_and_a_target_that_is_down() {
        let status = json!({"name": "hot", "state": "Running", "counts": {"delivered": 6},
            "connected": false, "problem": "no table",
            "queue": {"messages": 5, "messages_max": 100, "bytes": 80, "bytes_max": 100}});
        let text = format_table(&[serde_json::from_value(status).unwrap()]);
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.ends_with("TargetDown 6 5 (80%) - 0 - rule/hot: no table"), "{text}");
    }
}
