//! The `status` command: one cluster's health, or a one-line summary per cluster.

use anyhow::Result;
use indicatif::HumanBytes;
use kube::ResourceExt as _;
use operator_api::cluster::PlannedStep;
use operator_api::kinds::Kind;
use operator_api::{MqttBackup, MqttCluster};
use operator_core::cluster::status::short_revision;
use operator_core::diagnosis::{BrokerEvidence, Evidence, Health, Overview, Symptom};
use serde_json::json;

use super::args::StatusArgs;
use super::command_context::Session;
use super::diagnostics::{self, Gaps};
use super::output::{CommandOutput, columns, facts, join_sections, or_dash, printable, relative};
use crate::local::table::format_duration;

/// Symptoms that fit on the screen.
const SYMPTOMS_SHOWN: usize = 4;
/// Characters of a message in the list of clusters.
const MESSAGE_SHOWN: usize = 80;
/// Shown next to the health state if the user cannot read the operator's Lease.
const UNCHECKED: &str = "the operator was not checked";

pub(super) async fn status(session: &Session, args: &StatusArgs) -> Result<CommandOutput> {
    if args.all_namespaces || args.name.is_none() && session.cluster_flag.is_none() {
        let namespace = (!args.all_namespaces).then_some(&*session.namespace);
        let clusters = session.platform.list::<MqttCluster>(namespace, "").await?;
        if args.all_namespaces || clusters.len() > 1 {
            return Ok(render_overview(session, namespace, clusters).await);
        }
    }
    let cluster = session.cluster(args.name.as_deref()).await?;
    let (evidence, gaps) = diagnostics::collect_evidence(session, cluster).await;
    gaps.print(session);
    Ok(render_cluster(&evidence, &gaps))
}

/// Queries no broker, so even a hundred clusters need only three API calls.
async fn render_overview(
    session: &Session,
    namespace: Option<&str>,
    clusters: Vec<MqttCluster>,
) -> CommandOutput {
    let mut gaps = Gaps::default();
    let all_backups = session.platform.dependents(Kind::of::<MqttBackup>(), namespace).await;
    let all_backups = gaps.ok_or_record("backups", all_backups).unwrap_or_default();
    let mut all = Vec::new();
    for cluster in clusters {
        let own = all_backups.iter().filter(|backup| {
            backup.metadata.namespace == cluster.namespace() && backup.cluster == cluster.name_any()
        });
        let dependents = own.cloned().collect();
        all.push(Evidence { dependents, ..diagnostics::evidence_from_object(session, cluster) });
    }
    diagnostics::check_operators(session, &mut all, &mut gaps).await;
    gaps.print(session);
    let mut all: Vec<_> = all.iter().map(|seen| (Overview::of(seen, &gaps.0), seen)).collect();
    all.sort_by_key(|(it, _)| (it.diagnosis.health, it.diagnosis.symptoms.is_empty()));
    let rows = all.iter().map(|(Overview { diagnosis, .. }, evidence)| {
        let status = evidence.cluster.status.clone().unwrap_or_default();
        let last =
            evidence.backups().filter_map(|one| Some(one.status.as_ref()?.last.as_ref()?.at.0));
        let first = diagnosis.symptoms.first().map(|first| shortened(&first.message));
        let first = first.or_else(|| evidence.is_operator_unchecked.then(|| UNCHECKED.to_owned()));
        [
            or_dash(evidence.cluster.namespace()),
            evidence.cluster.name_any(),
            format!("{:?}", diagnosis.health),
            or_dash(status.ready_brokers),
            or_dash(status.connections),
            or_dash(status.version),
            or_dash(last.max().map(|at| relative(at.as_second()))),
            or_dash(first),
        ]
    });
    let heads = ["NAMESPACE", "NAME", "HEALTH", "BROKERS", "CLIENTS", "VERSION", "BACKUP", "FIRST"];
    let items: Vec<_> = all.iter().map(|(overview, _)| overview).collect();
    CommandOutput {
        text: if all.is_empty() {
            "there is no MqttCluster\n".into()
        } else {
            columns(heads, rows)
        },
        json: json!({"items": items}),
        is_success: items.iter().all(|it| it.diagnosis.health == Health::Healthy),
    }
}

pub(super) fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(MESSAGE_SHOWN);
    end.map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

pub(super) fn render_cluster(evidence: &Evidence, gaps: &Gaps) -> CommandOutput {
    let overview = Overview::of(evidence, &gaps.0);
    let Overview { namespace, name, diagnosis, status, .. } = &overview;
    let mut symptoms = format_symptoms(diagnosis.symptoms.iter().take(SYMPTOMS_SHOWN));
    if let more @ 1.. = diagnosis.symptoms.len().saturating_sub(SYMPTOMS_SHOWN) {
        symptoms +=
            &format!("… and {more} more: {} why {}\n", evidence.command, evidence.object_name());
    }
    let caveat =
        if evidence.is_operator_unchecked { format!(" ({UNCHECKED})") } else { String::new() };
    let text = join_sections([
        format!("{}/{name} is {:?}{caveat}\n", or_dash(*namespace), diagnosis.health),
        symptoms,
        summary(evidence),
        broker_table(evidence, &evidence.brokers),
        plan_table(status.iter().flat_map(|status| &status.plan)),
    ]);
    let is_success = diagnosis.health == Health::Healthy;
    CommandOutput { text, json: json!(overview), is_success }
}

pub(super) fn format_symptoms<'a>(symptoms: impl Iterator<Item = &'a Symptom>) -> String {
    let lines = (1..).zip(symptoms).map(|(number, symptom)| {
        let weight = if symptom.is_problem() { "" } else { "Warning: " };
        let (message, advice) = (printable(&symptom.message), printable(&symptom.advice));
        format!("{number}. {weight}{}: {message}\n   Next: {advice}\n", symptom.object)
    });
    lines.collect()
}

pub(super) fn summary(evidence: &Evidence) -> String {
    let status = evidence.cluster.status.clone().unwrap_or_default();
    let wanted = &evidence.cluster.spec.version;
    let version = match status.version {
        Some(version) if version == *wanted => version,
        version => format!("{} (desired: {wanted})", or_dash(version)),
    };
    let permissions = status.policy.map(|policy| {
        format!(
            "{} users, {} rules, revision {}",
            policy.users,
            policy.rules,
            or_dash(policy.revision)
        )
    });
    let endpoints: Vec<_> = status.endpoints.iter().map(|endpoint| &*endpoint.address).collect();
    let mut lines = vec![
        ("Version", version),
        ("Feature level", or_dash(evidence.describe_feature_level())),
        ("Quorum", or_dash(evidence.describe_quorum())),
        ("Policy", or_dash(permissions)),
        ("Capacity", or_dash(status.capacity)),
        ("Endpoints", endpoints.join(", ")),
    ];
    // In the Stable phase, a message explains why an incremented counter has no effect.
    let rotation = status.authority.filter(|report| !report.message.is_empty());
    lines.extend(rotation.map(|it| ("Rotation", format!("{}: {}", it.phase, it.message))));
    let budget = status.operator_down_budget;
    lines.extend(budget.map(|budget| ("Unattended", budget.to_string())));
    lines.extend(evidence.backups().map(|backup| ("Backup", backup_line(backup))));
    if evidence.backups().next().is_none() {
        lines.push(("Backup", "no MqttBackup was found".to_owned()));
    }
    facts(lines)
}

pub(super) fn backup_line(backup: &MqttBackup) -> String {
    let status = backup.status.clone().unwrap_or_default();
    let last = status.last.map_or("no archive yet".to_owned(), |last| {
        format!("last {} ({})", relative(last.at.0.as_second()), HumanBytes(last.bytes))
    });
    let next = match status.next {
        _ if backup.spec.suspended => ", suspended".to_owned(),
        Some(next) => format!(", next {}", relative(next.0.as_second())),
        None => String::new(),
    };
    format!("{}: {last}{next}", backup.name_any())
}

pub(super) fn broker_table(evidence: &Evidence, brokers: &[BrokerEvidence]) -> String {
    let row = |broker: &BrokerEvidence| {
        let node = broker
            .pod
            .as_ref()
            .and_then(|seen| seen.pod.as_ref()?.spec.as_ref()?.node_name.clone());
        let live = broker.status();
        // For an unreachable broker, fall back to the operator's last report.
        let mut reports = evidence.cluster.status.iter().flat_map(|status| &status.brokers);
        let said = reports.find(|report| report.name == broker.name);
        let said = said.filter(|_| broker.response.is_none() && evidence.stopped_message.is_none());
        let said = said.cloned().unwrap_or_default();
        let expires = live.and_then(|live| Some(live.certificates.server.as_ref()?.not_after));
        let expires = expires.or(said.certificate_not_after.map(|end| end.0.as_second()));
        let role = live.map(|live| live.raft.role.as_str()).or(said.role.as_deref());
        let state = live.map(|live| live.state.as_str()).or(said.state.as_deref());
        // A broker without a quorum keeps its last Raft role, and reports that it is joining.
        let (role, state) = match (role, state) {
            (Some(last @ ("Leader" | "Follower")), Some(state @ ("Joining" | "Serving")))
                if !evidence.has_quorum() || (last, state) == ("Leader", "Joining") =>
            {
                (Some("Voter"), Some("NoQuorum"))
            }
            reported => reported,
        };
        [
            broker.name.clone(),
            role.unwrap_or("Unreachable").to_owned(),
            or_dash(state),
            or_dash(live.map(|live| live.connections).or(said.connections.map(i64::unsigned_abs))),
            or_dash(live.map(|live| live.version.clone()).or(said.version)),
            or_dash(
                live.map(|live| short_revision(&live.policy.enforced_revision))
                    .or(said.policy_revision),
            ),
            or_dash(expires.map(relative)),
            or_dash(live.map(|live| format_duration(live.uptime_seconds))),
            or_dash(node),
        ]
    };
    let heads =
        ["BROKER", "ROLE", "STATE", "CLIENTS", "VERSION", "POLICY", "CERT EXPIRES", "UP", "NODE"];
    columns(heads, brokers.iter().map(row))
}

pub(super) fn plan_table<'a>(steps: impl Iterator<Item = &'a PlannedStep>) -> String {
    let rows =
        steps.cloned().map(|step| [step.action, or_dash(step.broker), step.reason, step.message]);
    columns(["PLANNED", "BROKER", "REASON", "MESSAGE"], rows)
}
