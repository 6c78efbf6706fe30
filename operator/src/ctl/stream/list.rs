//! `stream list`: one table of streams, and one of groups.

use broker_admin_api::IntegrationStatus;
use operator_core::capacity::Bytes;
use serde_json::json;

use crate::ctl::output::{CommandOutput, columns, join_sections, or_dash, printable, relative};

pub(super) fn list(streams: &[IntegrationStatus]) -> CommandOutput {
    let problems = streams.iter().filter_map(|one| {
        Some(printable(&format!("{}: {}", one.name, one.problem.as_ref()?)) + "\n")
    });
    let text = match streams.is_empty() {
        true => "no streams found\n".to_owned(),
        false => join_sections([size_table(streams), group_table(streams), problems.collect()]),
    };
    CommandOutput { text, json: json!({"items": streams}), is_success: true }
}

fn size_table(all: &[IntegrationStatus]) -> String {
    let rows = all.iter().map(|one| {
        let stream = one.stream.clone().unwrap_or_default();
        let percent = stream.bytes.saturating_mul(100) / stream.bytes_max.max(1);
        [
            one.name.clone(),
            if stream.refusing { "Refusing".to_owned() } else { format!("{:?}", one.state) },
            stream.messages.to_string(),
            format!("{} ({percent}%)", format_size(stream.bytes)),
            or_dash(stream.oldest_at.map(relative)),
            stream.topics.join(" "),
        ]
    });
    columns(["STREAM", "STATE", "MESSAGES", "SIZE", "OLDEST", "TOPICS"], rows)
}

fn format_size(bytes: u64) -> String {
    if bytes < 1 << 20 { format!("{}Ki", bytes.div_ceil(1024)) } else { Bytes(bytes).to_string() }
}

fn group_table(all: &[IntegrationStatus]) -> String {
    let rows = all.iter().flat_map(|one| {
        one.stream.iter().flat_map(|stream| &stream.groups).map(|group| {
            [
                one.name.clone(),
                group.name.clone(),
                group.members.to_string(),
                group.lag.to_string(),
                or_dash(group.oldest_at.map(relative)),
                group.in_flight.to_string(),
                group.given_up.to_string(),
                group.missed.to_string(),
            ]
        })
    });
    columns(
        ["STREAM", "GROUP", "MEMBERS", "LAG", "OLDEST", "IN FLIGHT", "GIVEN UP", "MISSED"],
        rows,
    )
}
