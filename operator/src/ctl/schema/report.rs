//! `schema list`, `describe`, `flagged` and `asyncapi`: schema status from the brokers.

use anyhow::{Result, ensure};
use broker_admin_api::{
    DeadLettersTaken, FlaggedList, FlaggedRequest, Gathered, NameRequest, SchemaDetail, SchemaList,
    SchemaSummary, path,
};
use broker_schema::format_name;
use clap::value_parser;
use serde_json::{Value, json};

use super::dry_run::serialized_name;
use crate::ctl::broker_connections::Brokers;
use crate::ctl::command_context::Session;
use crate::ctl::output::{
    CommandOutput, columns, facts, format_yaml, join_sections, or_dash, printable, relative,
};
use crate::ctl::status::shortened;
use crate::ctl::trace;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct FlaggedArgs {
    /// The MqttSchema.
    #[arg(value_name = "SCHEMA")]
    name: String,
    /// Maximum number, oldest first [default: 100, or all with --discard].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Permanently delete the messages instead of printing them.
    #[arg(long)]
    discard: bool,
}

async fn connect_brokers(session: &Session, cluster: Option<&str>) -> Result<Brokers> {
    Brokers::for_cluster(session, &session.cluster(cluster).await?).await
}

fn warn_unreachable<T>(session: &Session, gathered: &Gathered<T>) {
    for silent in &gathered.silent {
        session.progress.note(&format!("skipped {}: {}", silent.broker, silent.reason));
    }
}

/// A 404 would not distinguish a missing schema from a missing route.
async fn brokers_with_schema(
    session: &Session,
    cluster: Option<&str>,
    name: &str,
) -> Result<Brokers> {
    let brokers = connect_brokers(session, cluster).await?;
    let all: SchemaList = brokers.get_json(brokers.most_up_to_date().await?, path::SCHEMAS).await?;
    ensure!(
        all.schemas.iter().any(|schema| schema.name == name),
        "the brokers have no schema {name:?}: see `schema list`, or `why schema/{name}`"
    );
    Ok(brokers)
}

fn format_state(schema: &SchemaSummary) -> String {
    String::from(match (&schema.problem, schema.is_enforced) {
        (Some(_), _) => "Failed",
        (None, true) => "Enforced",
        (None, false) => "Pending",
    })
}

pub(super) async fn list(session: &Session) -> Result<CommandOutput> {
    let brokers = connect_brokers(session, None).await?;
    let all: Gathered<SchemaList> =
        brokers.get_json(brokers.most_up_to_date().await?, path::SCHEMAS).await?;
    warn_unreachable(session, &all);
    let schemas = &all.answer.schemas;
    let listed = |items: &[String]| or_dash((!items.is_empty()).then(|| items.join(",")));
    let rows = schemas.iter().map(|one| {
        [
            one.name.clone(),
            format_state(one),
            listed(&one.formats),
            shortened(&listed(&one.topics)),
            serialized_name(one.on_failure),
            one.tally.passed.to_string(),
            one.tally.failed.to_string(),
            one.flagged.to_string(),
        ]
    });
    let notes = schemas.iter().filter_map(|one| {
        let failure = one.tally.last_failures.first().map(|last| {
            format!(
                "last failure {} on {}: {}",
                relative(last.at_ms / 1000),
                last.topic,
                last.reason
            )
        });
        Some(printable(&format!("{}: {}", one.name, one.problem.clone().or(failure)?)) + "\n")
    });
    let heads =
        ["NAME", "STATE", "FORMAT", "TOPICS", "FAILURES ARE", "PASSED", "FAILED", "FLAGGED"];
    let text = match schemas.is_empty() {
        true => "no schemas found\n".to_owned(),
        false => join_sections([columns(heads, rows), notes.collect()]),
    };
    Ok(CommandOutput { text, json: json!(all), is_success: true })
}

pub(super) async fn fetch_detail(
    session: &Session,
    cluster: Option<&str>,
    name: &str,
) -> Result<Gathered<SchemaDetail>> {
    let brokers = brokers_with_schema(session, cluster, name).await?;
    let request = NameRequest { name: name.to_owned() };
    brokers.post_json(brokers.most_up_to_date().await?, path::SCHEMAS_READ, &request).await
}

pub(super) async fn describe(session: &Session, name: &str) -> Result<CommandOutput> {
    let found = fetch_detail(session, None, name).await?;
    warn_unreachable(session, &found);
    let SchemaDetail { summary, versions, compatibility, transform, behaviour, .. } = &found.answer;
    let tally = &summary.tally;
    let known = [
        ("Name", summary.name.clone()),
        ("State", format_state(summary)),
        ("Problem", summary.problem.clone().unwrap_or_default()),
        ("Topics", summary.topics.join(", ")),
        ("Failures are", serialized_name(summary.on_failure)),
        ("Compatibility", compatibility.clone()),
        (
            "Transform",
            Vec::from_iter(transform.iter().flat_map(|it| it.split_whitespace())).join(" "),
        ),
        ("Behaviour", behaviour.join(" ")),
        ("Messages", format!("{} passed, {} failed", tally.passed, tally.failed)),
        ("Flagged", format!("{} awaiting review", summary.flagged)),
    ];
    let versions = versions.iter().map(|one| {
        let counted = tally.versions.iter().find(|counted| counted.version == one.version);
        [
            one.version.to_string(),
            format_name(one.definition.format).to_owned(),
            if one.retired { "Retired" } else { "Active" }.to_owned(),
            counted.map_or(0, |counted| counted.passed).to_string(),
            or_dash(counted.and_then(|counted| counted.last_seen).map(relative)),
        ]
    });
    let failures = tally.last_failures.iter().cloned().map(|one| {
        [
            relative(one.at_ms / 1000),
            serialized_name(one.outcome),
            one.client_id,
            one.topic,
            one.reason,
        ]
    });
    let text = join_sections([
        facts(known.into_iter().filter(|(_, value)| !value.is_empty())),
        columns(["VERSION", "FORMAT", "STATE", "PASSED", "LAST SEEN"], versions),
        columns(["FAILED", "OUTCOME", "CLIENT", "TOPIC", "REASON"], failures),
    ]);
    Ok(CommandOutput { text, json: json!(found), is_success: true })
}

pub(super) async fn list_flagged(session: &Session, args: &FlaggedArgs) -> Result<CommandOutput> {
    let brokers = brokers_with_schema(session, None, &args.name).await?;
    let broker = brokers.most_up_to_date().await?;
    let mut request = FlaggedRequest { name: args.name.clone(), limit: args.limit };
    if args.discard {
        let mut taken = 0;
        // The decreasing limit preserves messages that are flagged in the meantime.
        let remaining = loop {
            let step: DeadLettersTaken =
                brokers.post_json(broker, path::FLAGGED_DISCARD, &request).await?;
            (taken, request.limit) = (taken + step.taken, Some(step.remaining));
            if step.remaining == 0 || step.taken == 0 {
                break step.remaining;
            }
        };
        let json = json!(DeadLettersTaken { taken, remaining });
        return Ok(CommandOutput::success(&format!("discarded {taken}"), json));
    }
    let list: FlaggedList = brokers.post_json(broker, path::FLAGGED_LIST, &request).await?;
    let rows = list.messages.iter().cloned().map(|one| {
        let (at, payload) =
            (relative(one.at_ms / 1000), shortened(&trace::format_payload(&one.payload)));
        [one.id.to_string(), at, one.client_id, one.topic, payload, one.reason]
    });
    let table = columns(["ID", "PUBLISHED", "CLIENT", "TOPIC", "PAYLOAD", "REASON"], rows);
    let text = format!("{table}{} of {} flagged messages\n", list.messages.len(), list.total);
    Ok(CommandOutput { text, json: json!(list), is_success: true })
}

pub(super) async fn export_asyncapi(session: &Session) -> Result<CommandOutput> {
    let brokers = connect_brokers(session, None).await?;
    let json: Value =
        brokers.get_json(brokers.most_up_to_date().await?, path::SCHEMAS_ASYNCAPI).await?;
    Ok(CommandOutput { text: format_yaml(&json)?, json, is_success: true })
}
