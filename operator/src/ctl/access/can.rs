//! The `can` command: evaluates a policy and maps the deciding ACL to its manifest.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use broker_admin_api::{AccessAction, AccessDecision, AccessRequest, OutsideIdentity, path};
use broker_policy::{Because, Explanation};
use clap::{Args, ValueEnum, value_parser};
use futures::future::join_all;
use operator_api::acl::AclRule;
use operator_api::{MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::status::short_revision;
use operator_core::policy::{acl_of_role, rule_of_entry};
use serde::Serialize;
use serde_json::json;

use super::super::args::GlobalArgs;
use super::super::broker_connections::{Brokers, Responses};
use super::super::command_context::Session;
use super::super::output::{CommandOutput, facts, or_dash};
use super::declared::{Declared, DeclaredPolicy};

#[derive(Debug, Args)]
pub(in crate::ctl) struct CanArgs {
    /// The MqttUser or its username; '' for an anonymous client.
    pub(super) user: String,
    /// The action.
    #[arg(ignore_case = true)]
    pub(super) action: Action,
    /// The topic, or the filter of a subscription.
    pub(super) topic: String,
    /// The client ID, substituted for %c [default: the user's first client ID, or the username].
    #[arg(short = 'i', long)]
    pub(super) client_id: Option<String>,
    /// Assume that this identity provider in spec.authentication accepts the user [default: look
    /// the user up].
    #[arg(long)]
    pub(super) source: Option<String>,
    /// Assume that the provider assigns the user this group. May be repeated.
    #[arg(long = "group", value_name = "GROUP", requires = "source")]
    pub(super) groups: Vec<String>,
    /// The QoS of the message or subscription [default: any that is allowed].
    #[arg(short, long, value_parser = value_parser!(u8).range(0..=2))]
    pub(super) qos: Option<u8>,
    /// Whether the message is retained [default: either].
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) retain: Option<bool>,
    /// Use the manifests in this file or directory instead of a cluster. May be repeated.
    #[arg(short, long = "filename", value_name = "PATH")]
    pub(in crate::ctl) files: Vec<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Action {
    Publish,
    Subscribe,
    Receive,
    Unsubscribe,
    Replay,
}

/// The source of a decision.
#[derive(Default, Serialize)]
pub(super) struct Source {
    pub(super) because: String,
    acl: Option<String>,
    rule_index: Option<usize>,
    rule: Option<AclRule>,
}

/// A question with its answer.
pub(super) struct Answer {
    request: AccessRequest,
    decision: AccessDecision<Explanation>,
    pub(super) source: Source,
}

pub(in crate::ctl) async fn check_access(
    session: &Session,
    args: &CanArgs,
) -> Result<CommandOutput> {
    let user = session.user(&args.user).await?;
    let session = &session.in_cluster_namespace(user.as_ref());
    let cluster = session.cluster(user.as_ref().map(|user| &*user.spec.cluster_ref.name)).await?;
    let request = build_request(args, user.as_ref())?;
    let decision = query_decision(session, &cluster, &request).await?;
    let acl = match deciding_acl(&decision.explanation) {
        Some((namespace, name)) => {
            session.in_namespace(Some(namespace)).get::<MqttAcl>(name).await?
        }
        None => None,
    };
    let source = decision_source(&session.namespace, args.action, &decision, acl.as_ref());
    Ok(Answer { request, decision, source }.render(&cluster))
}

/// `can -f`.
pub(in crate::ctl) fn check_in_files(global: &GlobalArgs, args: &CanArgs) -> Result<CommandOutput> {
    let declared = Declared::read(&args.files, global.namespace.as_deref())?.ensure_valid()?;
    let policy = declared.policy(&declared.only_cluster(global.cluster.as_deref())?)?;
    Ok(Answer::from_manifests(&policy, args)?.render(&policy.objects.cluster))
}

impl Answer {
    pub(super) fn from_manifests(policy: &DeclaredPolicy, args: &CanArgs) -> Result<Self> {
        let request = build_request(args, policy.user(&args.user))?;
        let decision = policy.decide(&request)?;
        let acl = deciding_acl(&decision.explanation)
            .and_then(|(namespace, name)| policy.acl(namespace, name));
        let source = decision_source(policy.objects.namespace(), args.action, &decision, acl);
        Ok(Self { request, decision, source })
    }

    pub(super) const fn is_allowed(&self) -> bool {
        self.decision.refusal.is_none() && self.decision.explanation.is_allowed
    }

    fn render(self, cluster: &MqttCluster) -> CommandOutput {
        let is_success = self.is_allowed();
        let Self { request, decision, source } = self;
        let mut lines = vec![("Because", source.because.clone())];
        lines.extend(source.rule.iter().map(|rule| {
            let AclRule { effect, actions, topics, priority, .. } = rule;
            ("Rule", format!("{{effect: {effect:?}, actions: {actions:?}, topics: {topics:?}, priority: {priority}}}"))
        }));
        lines.extend(decision.identity.iter().flat_map(identity_facts));
        let is_unknown = decision.identity.is_none()
            && matches!(decision.explanation.because, Because::UnknownUser);
        if is_unknown && !cluster.spec.authentication.is_empty() {
            let hint = "for an offline user of a jwt, http or certificates provider, specify --source and --group";
            lines.push(("Hint", hint.to_owned()));
        }
        lines.push(("Client ID", request.client_id.clone()));
        lines.extend(
            (!decision.revision.is_empty())
                .then(|| ("Revision", short_revision(&decision.revision))),
        );
        let text = format!("{}\n{}", if is_success { "yes" } else { "no" }, facts(lines));
        let json = json!({"allowed": is_success, "decided_by": source, "question": request, "identity": decision.identity, "revision": decision.revision});
        CommandOutput { text, json, is_success }
    }
}

/// Queries all brokers that have the replicated state.
pub(in crate::ctl) async fn query_decision(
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
pub(in crate::ctl) fn identity_facts(identity: &OutsideIdentity) -> [(&'static str, String); 2] {
    let groups = (!identity.groups.is_empty()).then(|| identity.groups.join(", "));
    [("Source", identity.source.clone()), ("Groups", or_dash(groups))]
}

fn build_request(args: &CanArgs, user: Option<&MqttUser>) -> Result<AccessRequest> {
    let is_publish = matches!(args.action, Action::Publish);
    ensure!(args.retain.is_none() || is_publish, "retain applies only to publish: remove it");
    ensure!(
        args.qos.is_none() || is_publish || matches!(args.action, Action::Subscribe),
        "qos applies only to publish and subscribe: remove it"
    );
    let username = user.map_or_else(|| args.user.clone(), MqttUser::username);
    let allowed = user.and_then(|user| user.spec.client_ids.first());
    let ids =
        [args.client_id.as_deref(), allowed.map(|id| id.trim_end_matches('*')), Some(&*username)];
    Ok(AccessRequest {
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
        qos: args.qos,
        retain: args.retain,
    })
}

/// The namespace and name of the MqttAcl that has decided.
fn deciding_acl(explanation: &Explanation) -> Option<(&str, &str)> {
    let Because::Acl { role, .. } = &explanation.because else { return None };
    acl_of_role(role)
}

/// `acl` is the [`deciding_acl`], if it exists. It is named relative to the namespace `home`.
fn decision_source(
    home: &str,
    action: Action,
    decision: &AccessDecision<Explanation>,
    acl: Option<&MqttAcl>,
) -> Source {
    if let Some(refusal) = &decision.refusal {
        return Source {
            because: format!("the user cannot connect: {refusal}"),
            ..Source::default()
        };
    }
    let explanation = &decision.explanation;
    let verb = if explanation.is_allowed { "allows" } else { "denies" };
    let mut source = Source { because: explanation.to_string(), ..Source::default() };
    if let Because::Default { .. } = explanation.because {
        let field = format!("{action:?}").to_lowercase();
        source.because = format!(
            "no rule matches, and the cluster's spec.policy.defaultAccess.{field} {verb} it"
        );
    }
    if let Because::Acl { acl: entry, .. } = &explanation.because
        && let Some((namespace, name)) = deciding_acl(explanation)
    {
        let name = if namespace == home { name.to_owned() } else { format!("{namespace}/{name}") };
        source.acl = Some(name.clone());
        source.rule_index = acl.and_then(|acl| rule_of_entry(acl, entry));
        source.rule =
            acl.zip(source.rule_index).and_then(|(acl, at)| acl.spec.rules.get(at).cloned());
        let topic = entry.described_topic();
        source.because = match source.rule_index {
            Some(at) => format!("MqttAcl {name}, spec.rules[{at}] {verb} {topic}"),
            None => format!("MqttAcl {name} {verb} {topic}; its latest edit is not enforced yet"),
        };
    }
    source
}
