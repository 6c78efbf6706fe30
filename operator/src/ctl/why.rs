//! `why`: the reasons why one object is not ready.

use anyhow::{Context as _, Result, bail, ensure};
use broker_admin_api::{AccessAction, AccessRequest, OutsideIdentity};
use jiff::Timestamp;
use operator_api::{Condition, MqttCluster, MqttUser, kinds};
use operator_core::diagnosis::{Dependent, Evidence, Symptom, diagnose, why_broker, why_dependent};
use serde_json::json;

use super::args::WhyArgs;
use super::brokers::broker_names;
use super::can::{explain, identity_facts};
use super::evidence;
use super::output::{Answer, columns, facts, relative, sections};
use super::platform::{dependent, is_optional};
use super::session::Session;
use super::status::{backup_line, broker_table, numbered, plan_table, summary};

#[derive(Clone, Copy)]
enum Kind {
    Cluster,
    Broker,
    Dependent(&'static kinds::Kind),
}

/// Each kind with its singular names.
fn kinds() -> Vec<(Kind, [String; 3])> {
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
pub(super) fn kind_words(joint: &str) -> String {
    let mut words: Vec<_> = kinds().into_iter().map(|(_, [word, ..])| word).collect();
    let last = words.pop().unwrap_or_default();
    format!("{} {joint} {last}", words.join(", "))
}

enum Object {
    Cluster(MqttCluster),
    Broker(MqttCluster, String),
    Dependent(Dependent),
    OutsideUser { name: String, identity: OutsideIdentity, refusal: Option<String> },
}

pub(super) async fn why(session: &Session, args: &WhyArgs) -> Result<Answer> {
    match resolve(session, &args.object.join("/")).await? {
        Object::Cluster(cluster) => {
            let seen = look(session, cluster).await;
            let plan = seen.cluster.status.iter().flat_map(|status| &status.plan);
            let details = sections([summary(&seen), plan_table(plan)]);
            Ok(answer(&seen.object(), &diagnose(&seen).symptoms, seen.conditions(), details))
        }
        Object::Broker(cluster, name) => {
            let seen = look(session, cluster).await;
            let broker = seen.brokers.iter().find(|broker| broker.name == name);
            let broker = broker.with_context(|| format!("{name} has not been started yet"))?;
            let plan = seen.cluster.status.iter().flat_map(|status| &status.plan);
            let plan = plan_table(plan.filter(|step| step.broker.as_ref() == Some(&name)));
            let details = sections([broker_table(&seen, std::slice::from_ref(broker)), plan]);
            Ok(answer(&broker.object(), &why_broker(&seen, broker), &[], details))
        }
        Object::Dependent(dependent) => {
            let seen = match session.get(&dependent.cluster).await? {
                Some(cluster) => Some(look(session, cluster).await),
                None => None,
            };
            let symptoms = why_dependent(seen.as_ref(), &dependent, Timestamp::now());
            let user = dependent.user.iter().filter(|user| user.spec.suspended);
            let user =
                user.map(|_| ("Suspended", "its clients are refused (spec.suspended)".into()));
            let backup = dependent.backup.iter().map(|backup| ("Backup", backup_line(backup)));
            let details = facts(user.chain(backup));
            Ok(answer(&dependent.object(), &symptoms, &dependent.conditions, details))
        }
        Object::OutsideUser { name, identity, refusal } => {
            let (object, waits) = (format!("user/{name}"), refusal.is_some());
            let login =
                refusal.as_ref().map_or("accepted".to_owned(), |why| format!("refused: {why}"));
            let text = facts(
                [("User", name), ("Login", login)].into_iter().chain(identity_facts(&identity)),
            );
            let json =
                json!({"object": object, "waits": waits, "identity": identity, "refusal": refusal});
            Ok(Answer { text, json, is_yes: !waits })
        }
    }
}

async fn look(session: &Session, cluster: MqttCluster) -> Evidence {
    let (evidence, gaps) = evidence::collect(session, cluster).await;
    gaps.tell(session);
    evidence
}

fn answer(object: &str, symptoms: &[Symptom], conditions: &[Condition], details: String) -> Answer {
    let waits = symptoms.iter().any(Symptom::is_wait);
    let rows = conditions.iter().cloned().map(|one| {
        let changed = relative(one.last_transition_time.0.as_second());
        [one.type_, one.status, one.reason, changed, one.message]
    });
    let text = sections([
        format!("{object} waits{}\n", if waits { ", because:" } else { " for nothing" }),
        numbered(symptoms.iter()),
        columns(["CONDITION", "STATUS", "REASON", "CHANGED", "MESSAGE"], rows),
        details,
    ]);
    let json =
        json!({"object": object, "waits": waits, "symptoms": symptoms, "conditions": conditions});
    Answer { text, json, is_yes: !waits }
}

async fn resolve(session: &Session, text: &str) -> Result<Object> {
    if text.is_empty() {
        return Ok(Object::Cluster(session.cluster(None).await?));
    }
    let (mut kinds, mut name) = (kinds(), text);
    if let Some((kind, rest)) = text.split_once('/') {
        let word = kind.split('.').next().unwrap_or(kind).to_ascii_lowercase();
        kinds.retain(|(_, words)| {
            words.iter().any(|own| *own == word || own == word.trim_end_matches('s'))
        });
        ensure!(!kinds.is_empty(), "there is no kind {kind:?}: use {}", kind_words("or"));
        name = rest;
    }
    let (mut found, mut names) = (Vec::new(), Vec::new());
    for &(kind, ref words) in &kinds {
        let object = match find(session, kind, name).await {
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
    // Logs and `clients` show usernames. The name of an object comes first.
    if found.is_empty() && kinds.iter().any(|(_, words)| words[0] == "user") {
        found.extend(match session.user(name).await? {
            Some(user) => {
                Some(Object::Dependent(dependent(kinds::Kind::of::<MqttUser>(), &json!(user))?))
            }
            None => outside_user(session, name).await?,
        });
    }
    if found.len() > 1 {
        bail!("several objects have this name: say {}", names.join(" or "));
    }
    found.pop().with_context(|| format!("namespace {} has no {text:?}", session.namespace))
}

/// The user with this name at one of the cluster's sources of identity.
async fn outside_user(session: &Session, name: &str) -> Result<Option<Object>> {
    let cluster = session.cluster(None).await.ok();
    let Some(cluster) = cluster.filter(|one| !one.spec.authentication.is_empty()) else {
        return Ok(None);
    };
    // Only the identity in the answer matters, so any action does.
    let request = AccessRequest {
        username: Some(name.to_owned()),
        client_id: name.to_owned(),
        action: AccessAction::Subscribe,
        topic: "#".to_owned(),
        assume: None,
    };
    let decision = explain(session, &cluster, &request).await?;
    let (name, refusal) = (name.to_owned(), decision.refusal);
    Ok(decision.identity.map(|identity| Object::OutsideUser { name, identity, refusal }))
}

async fn find(session: &Session, kind: Kind, name: &str) -> Result<Option<Object>> {
    Ok(match kind {
        Kind::Cluster => session.get(name).await?.map(Object::Cluster),
        Kind::Broker => {
            let cluster = session.get(name.rsplit_once('-').unwrap_or_default().0).await?;
            let cluster = cluster.filter(|one| broker_names(one).iter().any(|own| own == name));
            cluster.map(|cluster| Object::Broker(cluster, name.to_owned()))
        }
        Kind::Dependent(kind) => {
            let found = session.platform.value(&kind.resource, &session.namespace, name).await?;
            found.map(|it| dependent(kind, &it)).transpose()?.map(Object::Dependent)
        }
    })
}
