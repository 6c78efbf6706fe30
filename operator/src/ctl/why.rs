//! `why`: the reasons why one object is not ready.

use anyhow::{Context as _, Result, bail, ensure};
use broker_admin_api::{AccessAction, AccessRequest, OutsideIdentity};
use jiff::Timestamp;
use operator_api::{Condition, MqttCluster};
use operator_core::diagnosis::{Dependent, Evidence, Symptom, diagnose, why_broker, why_dependent};
use serde_json::json;

use super::args::WhyArgs;
use super::brokers::broker_names;
use super::can::{explain, identity_facts};
use super::evidence;
use super::output::{Answer, columns, facts, relative, sections};
use super::session::Session;
use super::status::{backup_line, broker_table, numbered, plan_table, summary};

#[derive(Clone, Copy)]
enum Kind {
    Cluster,
    Broker,
    User,
    Acl,
    Backup,
    Rule,
    Sink,
    Bridge,
}

/// Each kind with its singular names.
const KINDS: [(Kind, &[&str]); 8] = [
    (Kind::Cluster, &["cluster", "mqttcluster", "mqc"]),
    (Kind::Broker, &["broker", "pod", "po"]),
    (Kind::User, &["user", "mqttuser", "mqu"]),
    (Kind::Acl, &["acl", "mqttacl", "mqa"]),
    (Kind::Backup, &["backup", "mqttbackup", "mqk"]),
    (Kind::Rule, &["rule", "mqttrule", "mqr"]),
    (Kind::Sink, &["sink", "mqttsink", "mqs"]),
    (Kind::Bridge, &["bridge", "mqttbridge", "mqb"]),
];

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
            let seen = match session.get(dependent.cluster()).await? {
                Some(cluster) => Some(look(session, cluster).await),
                None => None,
            };
            let symptoms = why_dependent(seen.as_ref(), &dependent, Timestamp::now());
            let details = facts(match &dependent {
                Dependent::User(user) if user.spec.suspended => {
                    Some(("Suspended", "its clients are refused (spec.suspended)".to_owned()))
                }
                Dependent::Backup(backup) => Some(("Backup", backup_line(backup))),
                _ => None,
            });
            Ok(answer(&dependent.object(), &symptoms, dependent.conditions(), details))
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
    let (mut kinds, mut name) = (KINDS.to_vec(), text);
    if let Some((kind, rest)) = text.split_once('/') {
        let word = kind.split('.').next().unwrap_or(kind).to_ascii_lowercase();
        kinds.retain(|(_, words)| {
            words.contains(&&*word) || words.contains(&word.trim_end_matches('s'))
        });
        ensure!(
            !kinds.is_empty(),
            "there is no kind {kind:?}: use cluster, broker, user, acl, backup, rule, sink or bridge"
        );
        name = rest;
    }
    let (mut found, mut names) = (Vec::new(), Vec::new());
    for &(kind, words) in &kinds {
        let object = match find(session, kind, name).await {
            // A Role may allow only some kinds.
            Err(_) if kinds.len() > 1 && matches!(kind, Kind::Rule | Kind::Sink | Kind::Bridge) => {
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
    if found.is_empty() && kinds.iter().any(|(kind, _)| matches!(kind, Kind::User)) {
        let user = session.user(name).await?.map(Box::new).map(Dependent::User);
        found.extend(match user {
            Some(user) => Some(Object::Dependent(user)),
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
    let dependent = match kind {
        Kind::Cluster => return Ok(session.get(name).await?.map(Object::Cluster)),
        Kind::Broker => {
            let cluster = session.get(name.rsplit_once('-').unwrap_or_default().0).await?;
            let cluster = cluster.filter(|one| broker_names(one).iter().any(|own| own == name));
            return Ok(cluster.map(|cluster| Object::Broker(cluster, name.to_owned())));
        }
        Kind::User => session.get(name).await?.map(Box::new).map(Dependent::User),
        Kind::Acl => session.get(name).await?.map(Box::new).map(Dependent::Acl),
        Kind::Backup => session.get(name).await?.map(Box::new).map(Dependent::Backup),
        Kind::Rule => session.get(name).await?.map(Box::new).map(Dependent::Rule),
        Kind::Sink => session.get(name).await?.map(Box::new).map(Dependent::Sink),
        Kind::Bridge => session.get(name).await?.map(Box::new).map(Dependent::Bridge),
    };
    Ok(dependent.map(Object::Dependent))
}
