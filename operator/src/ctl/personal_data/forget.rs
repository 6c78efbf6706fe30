//! `forget`: erases a user's data, verifies the erasure, and reports any remaining data.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, anyhow};
use broker_admin_api::{Forgotten, MessagePlace, Person, PersonRequest, path};
use broker_revocation::{RevokeRequest, Revoked};
use jiff::Timestamp;
use operator_core::user::orphaned::{retention, tombstone};
use serde::Serialize;
use serde_json::json;

use super::{Inventory, PersonArgs, Session};
use crate::args::parse_duration;
use crate::ctl::orphans::Secrets;
use crate::ctl::output::{CommandOutput, join_sections, printable, relative};
use crate::shell_quoting::quote;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ForgetArgs {
    #[command(flatten)]
    person: PersonArgs,
    /// Only list the data that would be removed.
    #[arg(long)]
    dry_run: bool,
    /// The age at which the username is erased from audit entries; 0s for now [default: 720h].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    audit_term: Option<Duration>,
}

/// The human-readable erasure report.
#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    topics: Vec<String>,
    removed: Vec<String>,
    /// Data that is erased when its retention period expires.
    later: Vec<String>,
    /// The user's data that is still in the cluster.
    left: Vec<String>,
    /// Data that may be shared, or is outside the cluster.
    untouched: Vec<String>,
}

pub(in crate::ctl) async fn forget(session: &Session, args: &ForgetArgs) -> Result<CommandOutput> {
    let mut inventory = Inventory::collect(session, &args.person).await?;
    inventory.request.without_content = true;
    inventory.request.audit_term_seconds = args.audit_term.map(|term| term.as_secs());
    let again = retry_command(session, &inventory);
    let mut report = Report { dry_run: args.dry_run, ..plan_erasure(session, &inventory).await? };
    if !args.dry_run {
        let unfinished = |error| anyhow!("{error:#}\nThe erasure is not complete. Run: {again}");
        let rest = erase(session, &inventory).await.map_err(unfinished)?;
        report.removed.retain(|one| !rest.contains(one));
        report.left.extend(rest);
    }
    // Last, because deleting the MqttUser orphans its credentials.
    if let Err(error) = purge_credentials(session, &inventory, &mut report).await {
        report.left.push(format!("any orphaned credentials: {error:#}"));
    }
    let is_success = report.left.is_empty();
    let next = if is_success || args.dry_run { Vec::new() } else { vec![again] };
    let nothing = [format!("no data for {:?}", args.person.user)];
    let text = join_sections([
        format_list("Topics", &report.topics),
        format_list(
            if args.dry_run { "Would remove" } else { "Removed" },
            if report.removed.is_empty() { &nothing } else { &report.removed },
        ),
        format_list("Later", &report.later),
        format_list("Not touched", &report.untouched),
        format_list("Remaining", &report.left),
        format_list("Then run", &next),
    ]);
    Ok(CommandOutput { text, json: json!(report), is_success })
}

/// A caller that can't edit Secrets leaves a tombstone with the brokers, for the operator.
async fn purge_credentials(session: &Session, of: &Inventory, report: &mut Report) -> Result<()> {
    let (cluster, username) = (&session.cluster(Some(&of.cluster)).await?, &of.request.username);
    if let Ok(count) = (Secrets { session, cluster }).purge(username, report.dry_run).await {
        report.removed.extend((count > 0).then(|| format!("orphaned credentials: {count}")));
        return Ok(());
    }
    if !report.dry_run {
        let entry = tombstone(username, retention(&cluster.spec.broker_config), Timestamp::now());
        let request = RevokeRequest { certificates: vec![entry], no_wait: true };
        of.brokers.post_json::<Revoked>(&of.newest, path::REVOCATIONS, &request).await?;
    }
    report.later.push("any orphaned credentials, which the operator purges within a minute".into());
    Ok(())
}

async fn plan_erasure(session: &Session, inventory: &Inventory) -> Result<Report> {
    let Inventory { person, request, objects, broker_errors, .. } = inventory;
    let mut report =
        Report { topics: request.topics.iter().cloned().collect(), ..Report::default() };
    (report.removed, report.left) = objects.deleted_and_kept(session);
    report.removed.extend(describe_stored_data(session, inventory, person).await?);
    report.left.extend(
        broker_errors.iter().map(|gap| format!("in-memory data on an unreachable broker: {gap}")),
    );

    let term = request.audit_term_seconds.unwrap_or(PersonRequest::AUDIT_TERM_SECONDS);
    let now = Timestamp::now().as_second();
    let entries = inventory.audit_lines().await?;
    let due = entries.iter().filter(|line| now.abs_diff(line.time.min(now)) >= term).count();
    report.removed.extend((due > 0).then(|| format!("the name in audit entries: {due}")));
    // This erasure's own audit entry is the last to be anonymised.
    let end = relative(now.saturating_add_unsigned(term));
    report
        .later
        .extend((term > 0).then(|| format!("the name in recent audit entries, the last {end}")));

    let sources = super::identity_providers(person);
    let untouched = &mut report.untouched;
    untouched.extend(
        sources
            .iter()
            .map(|source| format!("the account at identity provider {source}: delete it there")),
    );
    untouched.extend(inventory.uncertain_topics());
    untouched.extend(objects.untouched.iter().cloned());
    untouched.extend(
        person.named_in.iter().map(|record| format!("{record} contains the name: edit it")),
    );
    untouched.push("backups, logs, and the brokers' files until they are compacted".into());
    Ok(report)
}

/// Returns the data that remains on the brokers.
async fn erase(session: &Session, inventory: &Inventory) -> Result<Vec<String>> {
    inventory.objects.delete(session).await?;
    for (broker, mut request) in inventory.broker_requests() {
        session.progress.set_message(&format!("erasing on {}", broker.name));
        while let Forgotten { next: Some(next) } =
            inventory.brokers.post_json(broker, path::PERSON_FORGET, &request).await?
        {
            request.after = Some(next);
        }
    }
    describe_stored_data(session, inventory, &inventory.fetch_person().await?).await
}

/// Describes the user's data on the brokers.
async fn describe_stored_data(
    session: &Session,
    inventory: &Inventory,
    person: &Person,
) -> Result<Vec<String>> {
    let mut counts = BTreeMap::<MessagePlace, u64>::new();
    inventory
        .visit_messages(session, |message| *counts.entry(message.place).or_default() += 1)
        .await?;
    let messages = counts.into_iter().map(|(place, count)| {
        let label = match place {
            MessagePlace::Queued => "messages queued for the user",
            MessagePlace::QueuedForOthers => "messages queued for others",
            MessagePlace::Stream => "messages in streams",
            MessagePlace::Will => "wills",
            MessagePlace::Delayed => "delayed messages",
            MessagePlace::Retained => "retained messages",
        };
        format!("{label}: {count}")
    });
    // If the manifest remains, report it instead of its record.
    let record =
        person.record.iter().filter(|_| inventory.objects.deleted_and_kept(session).1.is_empty());
    let record = record.map(|record| format!("the client record (owner: {})", record.owner));
    let cached = person.cached.keys().map(|source| format!("the cached identity from {source}"));
    let sessions =
        person.sessions.iter().map(|one| format!("the session {:?}", one.summary.client_id));
    let devices = Some(inventory.devices().await?.len()).filter(|count| *count > 0);
    let devices = devices.map(|count| format!("entries in the device registry: {count}"));
    Ok(record.chain(cached).chain(sessions).chain(devices).chain(messages).collect())
}

/// The retry command, with explicit topics: they cannot be derived once the user is deleted.
fn retry_command(session: &Session, inventory: &Inventory) -> String {
    let Inventory { cluster, request, .. } = inventory;
    let mut line = format!("{} -c {cluster} forget --only-given-topics", session.command_prefix());
    line.extend(request.topics.iter().map(|filter| format!(" --topic={}", quote(filter))));
    line.extend(request.audit_term_seconds.map(|term| format!(" --audit-term {term}s")));
    format!("{line} -- {}", quote(&request.username))
}

fn format_list(title: &str, lines: &[String]) -> String {
    let title = lines.first().map(|_| format!("{title}:\n"));
    title.into_iter().chain(lines.iter().map(|line| format!("  {}\n", printable(line)))).collect()
}
