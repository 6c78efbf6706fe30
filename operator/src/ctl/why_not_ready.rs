//! The `why` command: explains why an object is not ready, or a device is silent.

use anyhow::{Context as _, Result, bail, ensure};
use broker_admin_api::{AccessRequest, LoginDiagnosis};
use jiff::Timestamp;
use operator_api::{MqttCluster, MqttUser, kinds};
use operator_core::diagnosis::{Dependent, Evidence, Why};
use serde_json::json;

use super::access::{identity_facts, query_decision};
use super::args::WhyArgs;
use super::broker_connections::broker_names;
use super::command_context::Session;
use super::object_source::{is_optional, parse_dependent};
use super::output::{CommandOutput, columns, facts, join_sections, relative};
use super::status::{backup_line, broker_table, format_symptoms, plan_table, summary};
use super::{devices, diagnostics};

#[derive(Clone, Copy)]
enum Kind {
    Cluster,
    Broker,
    Dependent(&'static kinds::Kind),
}

/// Each kind with its singular names.
fn kinds_with_names() -> Vec<(Kind, [String; 3])> {
    let own = [
        (Kind::Cluster, ["cluster", "mqttcluster", "mqc"]),
        (Kind::Broker, ["broker", "pod", "po"]),
    ];
    let dependents = Dependent::kinds().into_iter().map(|kind| {
        (Kind::Dependent(kind), [kind.word(), kind.name().to_lowercase(), kind.short.to_owned()])
    });
    own.map(|(kind, words)| (kind, words.map(str::to_owned)))
        .into_iter()
        .chain(dependents)
        .collect()
}

/// The kinds in a sentence, with `joint` before the last one.
pub(super) fn format_kinds(joint: &str) -> String {
    let mut words: Vec<_> = kinds_with_names().into_iter().map(|(_, [word, ..])| word).collect();
    let last = words.pop().unwrap_or_default();
    format!("{} {joint} {last}", words.join(", "))
}

enum Object {
    Cluster(MqttCluster),
    Broker(MqttCluster, String),
    Dependent(Dependent),
    OutsideUser(String, LoginDiagnosis),
}

pub(super) async fn explain_readiness(session: &Session, args: &WhyArgs) -> Result<CommandOutput> {
    let text = args.object.join("/");
    if let Some(("device" | "client", client_id)) = text.split_once('/') {
        let diagnosis =
            devices::diagnose(session, &session.cluster(None).await?, client_id).await?;
        return Ok(devices::render_diagnosis(client_id, &diagnosis));
    }
    let object = match resolve_object(session, &text).await {
        Ok(object) => object,
        Err(error) => {
            return explain_known_device(session, session.cluster(None).await.ok().as_ref(), &text)
                .await
                .ok_or(error);
        }
    };
    match object {
        Object::Cluster(cluster) => {
            let seen = gather_evidence(session, cluster).await;
            let plan = seen.cluster.status.iter().flat_map(|status| &status.plan);
            let details = join_sections([summary(&seen), plan_table(plan)]);
            Ok(render_explanation(&Why::cluster(&seen), details))
        }
        Object::Broker(cluster, name) => {
            let seen = gather_evidence(session, cluster).await;
            let broker = seen.brokers.iter().find(|broker| broker.name == name);
            let broker = broker.with_context(|| format!("{name} has not been started yet"))?;
            let plan = seen.cluster.status.iter().flat_map(|status| &status.plan);
            let plan = plan_table(plan.filter(|step| step.broker.as_ref() == Some(&name)));
            let details = join_sections([broker_table(&seen, std::slice::from_ref(broker)), plan]);
            Ok(render_explanation(&Why::broker(&seen, broker), details))
        }
        Object::Dependent(dependent) => {
            let session = &session.in_namespace(dependent.cluster_namespace.as_deref());
            // A team may not be allowed to read the cluster.
            let cluster = session.get(&dependent.cluster).await;
            let is_apart = dependent.metadata.namespace.as_ref() != Some(&session.namespace);
            let seen = match if is_apart { cluster.unwrap_or_default() } else { cluster? } {
                Some(cluster) => Some(gather_evidence(session, cluster).await),
                None => None,
            };
            let user = dependent.user.iter().filter(|user| user.spec.suspended);
            let user =
                user.map(|_| ("Suspended", "its clients are refused (spec.suspended)".into()));
            let backup = dependent.backup.iter().map(|backup| ("Backup", backup_line(backup)));
            let details = facts(user.chain(backup));
            let mut output = render_explanation(
                &Why::dependent(seen.as_ref(), &dependent, Timestamp::now()),
                details,
            );
            // A device's client ID is often its username.
            if let Some((user, seen)) = dependent.user.as_ref().zip(seen)
                && let Some(device) =
                    explain_known_device(session, Some(&seen.cluster), &user.username()).await
            {
                output.text = join_sections([device.text, output.text]);
                output.json["device"] = device.json;
            }
            Ok(output)
        }
        Object::OutsideUser(name, found) => {
            let login = found.refusal.as_ref().map(|why| format!("refused: {why}"));
            let lines = [("User", name), ("Login", login.unwrap_or("accepted".to_owned()))];
            let text = facts(lines.into_iter().chain(identity_facts(&found.identity)));
            Ok(CommandOutput { text, json: json!(found), is_success: !found.waits })
        }
    }
}

/// The answer about a client ID, if the brokers respond and know it.
async fn explain_known_device(
    session: &Session,
    cluster: Option<&MqttCluster>,
    client_id: &str,
) -> Option<CommandOutput> {
    let found = devices::diagnose(session, cluster?, client_id).await.ok()?;
    (found.device.is_some() || found.refusal.is_some())
        .then(|| devices::render_diagnosis(client_id, &found))
}

async fn gather_evidence(session: &Session, cluster: MqttCluster) -> Evidence {
    let (evidence, gaps) = diagnostics::collect_evidence(session, cluster).await;
    gaps.print(session);
    evidence
}

fn render_explanation(why: &Why<'_>, details: String) -> CommandOutput {
    let Why { object, waits, symptoms, conditions } = why;
    let rows = conditions.iter().cloned().map(|one| {
        let changed = relative(one.last_transition_time.0.as_second());
        [one.type_, one.status, one.reason, changed, one.message]
    });
    let text = join_sections([
        format!(
            "{object} is {}\n",
            if *waits { "waiting because:" } else { "not waiting for anything" }
        ),
        format_symptoms(symptoms.iter()),
        columns(["CONDITION", "STATUS", "REASON", "CHANGED", "MESSAGE"], rows),
        details,
    ]);
    CommandOutput { text, json: json!(why), is_success: !waits }
}

async fn resolve_object(session: &Session, text: &str) -> Result<Object> {
    if text.is_empty() {
        return Ok(Object::Cluster(session.cluster(None).await?));
    }
    let (mut kinds, mut name) = (kinds_with_names(), text);
    if let Some((kind, rest)) = text.split_once('/') {
        let word = kind.split('.').next().unwrap_or(kind).to_ascii_lowercase();
        kinds.retain(|(_, words)| {
            words.iter().any(|own| *own == word || own == word.trim_end_matches('s'))
        });
        ensure!(!kinds.is_empty(), "unknown kind {kind:?}: use {}", format_kinds("or"));
        name = rest;
    }
    let (mut found, mut names) = (Vec::new(), Vec::new());
    for &(kind, ref words) in &kinds {
        let object = match find_object(session, kind, name).await {
            Err(_) if kinds.len() > 1 && matches!(kind, Kind::Dependent(it) if is_optional(it)) => {
                None
            }
            object => object?,
        };
        if let Some(object) = object {
            found.push(object);
            names.push(format!("{}/{name}", words[0]));
        }
    }
    // Also accept usernames, which logs and `clients` show. Object names take precedence.
    if found.is_empty() && kinds.iter().any(|(_, words)| words[0] == "user") {
        found.extend(match session.user(name).await? {
            Some(user) => Some(Object::Dependent(parse_dependent(
                kinds::Kind::of::<MqttUser>(),
                &json!(user),
            )?)),
            None => find_external_user(session, name).await?,
        });
    }
    if found.len() > 1 {
        bail!("several objects have this name: specify {}", names.join(" or "));
    }
    found.pop().with_context(|| format!("namespace {} has no {text:?}", session.namespace))
}

/// Looks up an external user at the cluster's identity providers.
async fn find_external_user(session: &Session, name: &str) -> Result<Option<Object>> {
    let cluster = session.cluster(None).await.ok();
    let Some(cluster) = cluster.filter(|one| !one.spec.authentication.is_empty()) else {
        return Ok(None);
    };
    let decision = query_decision(session, &cluster, &AccessRequest::login_of(name)).await?;
    Ok(decision.login(name).map(|found| Object::OutsideUser(name.to_owned(), found)))
}

async fn find_object(session: &Session, kind: Kind, name: &str) -> Result<Option<Object>> {
    Ok(match kind {
        Kind::Cluster => session.get(name).await?.map(Object::Cluster),
        Kind::Broker => {
            let cluster = session.get(name.rsplit_once('-').unwrap_or_default().0).await?;
            let cluster = cluster.filter(|one| broker_names(one).iter().any(|own| own == name));
            cluster.map(|cluster| Object::Broker(cluster, name.to_owned()))
        }
        Kind::Dependent(kind) => {
            let found = session.platform.get_raw(&kind.resource, &session.namespace, name).await?;
            found.map(|it| parse_dependent(kind, &it)).transpose()?.map(Object::Dependent)
        }
    })
}
