//! The `can` command: evaluates the active policy and maps the deciding ACL to its manifest.

use anyhow::Result;
use broker_admin_api::{AccessAction, AccessDecision, AccessRequest, OutsideIdentity, path};
use broker_policy::{Because, Explanation};
use futures::future::join_all;
use operator_api::acl::AclRule;
use operator_api::latest::{MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::status::short_revision;
use operator_core::policy::{acl_of_role, rule_of_entry};
use serde::Serialize;
use serde_json::json;

use super::args::{Action, CanArgs};
use super::broker_connections::{Brokers, Responses};
use super::command_context::Session;
use super::output::{CommandOutput, facts, or_dash};

/// The source of a decision.
#[derive(Default, Serialize)]
struct Source {
    because: String,
    acl: Option<String>,
    rule_index: Option<usize>,
    rule: Option<AclRule>,
}

pub(super) async fn check_access(session: &Session, args: &CanArgs) -> Result<CommandOutput> {
    let user = session.user(&args.user).await?;
    let session = &session.in_cluster_namespace(user.as_ref());
    let cluster = session.cluster(user.as_ref().map(|user| &*user.spec.cluster_ref.name)).await?;
    let request = build_request(args, user.as_ref());
    let decision = query_decision(session, &cluster, &request).await?;
    let is_success = decision.refusal.is_none() && decision.explanation.is_allowed;
    let source = match &decision.refusal {
        Some(refusal) => {
            Source { because: format!("the user cannot connect: {refusal}"), ..Source::default() }
        }
        None => decision_source(session, args.action, &decision.explanation).await?,
    };
    let mut lines = vec![("Because", source.because.clone())];
    lines.extend(source.rule.iter().map(|rule| {
        let AclRule { effect, actions, topics, priority, .. } = rule;
        ("Rule", format!("{{effect: {effect:?}, actions: {actions:?}, topics: {topics:?}, priority: {priority}}}"))
    }));
    lines.extend(decision.identity.iter().flat_map(identity_facts));
    let is_unknown =
        decision.identity.is_none() && matches!(decision.explanation.because, Because::UnknownUser);
    if is_unknown && !cluster.spec.authentication.is_empty() {
        let hint = "for an offline user of a jwt, http or certificates provider, specify --source and --group";
        lines.push(("Hint", hint.to_owned()));
    }
    lines.push(("Client ID", request.client_id.clone()));
    lines.push(("Revision", short_revision(&decision.revision)));
    let text = format!("{}\n{}", if is_success { "yes" } else { "no" }, facts(lines));
    let json = json!({"allowed": is_success, "decided_by": source, "question": request, "identity": decision.identity, "revision": decision.revision});
    Ok(CommandOutput { text, json, is_success })
}

/// Queries all brokers that have the replicated state.
pub(super) async fn query_decision(
    session: &Session,
    cluster: &MqttCluster,
    request: &AccessRequest,
) -> Result<AccessDecision<Explanation>> {
    let brokers = Brokers::for_cluster(session, cluster).await?;
    let current = brokers.with_cluster_state().await?;
    let asked =
        current.iter().map(|(broker, _)| brokers.post_json(broker, path::POLICY_EXPLAIN, request));
    let mut decisions: Vec<AccessDecision<Explanation>> =
        Responses::from_results(join_all(asked).await)?.received;
    AccessDecision::rank(&mut decisions);
    let decision = decisions.remove(0);
    if decisions.iter().any(|other| other.revision != decision.revision) {
        session.progress.note("the access policy is being updated: try again");
    }
    Ok(decision)
}

/// The identity provider and groups of an external user.
pub(super) fn identity_facts(identity: &OutsideIdentity) -> [(&'static str, String); 2] {
    let groups = (!identity.groups.is_empty()).then(|| identity.groups.join(", "));
    [("Source", identity.source.clone()), ("Groups", or_dash(groups))]
}

fn build_request(args: &CanArgs, user: Option<&MqttUser>) -> AccessRequest {
    let username = user.map_or_else(|| args.user.clone(), MqttUser::username);
    let allowed = user.and_then(|user| user.spec.client_ids.first());
    let ids =
        [args.client_id.as_deref(), allowed.map(|id| id.trim_end_matches('*')), Some(&*username)];
    AccessRequest {
        client_id: ids
            .into_iter()
            .flatten()
            .find(|id| !id.is_empty())
            .unwrap_or("anonymous")
            .to_owned(),
        username: (!username.is_empty()).then(|| username.clone()),
        action: match args.action {
            Action::Publish => AccessAction::Publish,
            Action::Subscribe => AccessAction::Subscribe,
            Action::Receive => AccessAction::Receive,
            Action::Unsubscribe => AccessAction::Unsubscribe,
            Action::Replay => AccessAction::Replay,
        },
        topic: args.topic.clone(),
        assume: args
            .source
            .clone()
            .map(|source| OutsideIdentity { source, groups: args.groups.clone() }),
    }
}

async fn decision_source(
    session: &Session,
    action: Action,
    explanation: &Explanation,
) -> Result<Source> {
    let verb = if explanation.is_allowed { "allows" } else { "denies" };
    let mut source = Source { because: explanation.to_string(), ..Source::default() };
    if let Because::Default { .. } = explanation.because {
        let field = format!("{action:?}").to_lowercase();
        source.because = format!(
            "no rule matches, and the cluster's spec.policy.defaultAccess.{field} {verb} it"
        );
    }
    if let Because::Acl { role, acl: entry } = &explanation.because
        && let Some((namespace, name)) = acl_of_role(role)
    {
        let acl = session.in_namespace(Some(namespace)).get::<MqttAcl>(name).await?;
        let is_here = namespace == session.namespace;
        let name = if is_here { name.to_owned() } else { format!("{namespace}/{name}") };
        source.acl = Some(name.clone());
        source.rule_index = acl.as_ref().and_then(|acl| rule_of_entry(acl, entry));
        source.rule =
            acl.zip(source.rule_index).and_then(|(acl, at)| acl.spec.rules.get(at).cloned());
        source.because = match source.rule_index {
            Some(at) => format!("MqttAcl {name}, spec.rules[{at}] {verb} {}", entry.topic),
            None => format!(
                "MqttAcl {name} {verb} {}; its latest edit is not enforced yet",
                entry.topic
            ),
        };
    }
    Ok(source)
}
