//! Routes that explain an authorisation decision and list a client's effective ACLs.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    AccessDecision, AccessRequest, EffectiveRequest, EffectiveRights, OutsideIdentity, Reason, path,
};
use broker_core::router::Author;
use broker_logins::{Identity, ProviderRequest, User};
use broker_policy::external_user::{ExternalUser, mounted};
use broker_policy::{Because, Explanation, Policy, RecordKey};

use super::AdminContext;
use super::access_control::with_view;
use super::api_error::ApiError;
use super::messages::resolve_listener;
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::{any_worker, inspect};
use broker_services::login::Logins;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(
            Viewer,
            path::POLICY_EXPLAIN,
            explain,
            "Explains which rule allows or denies an action.",
        ),
        post(
            Viewer,
            path::RIGHTS_EFFECTIVE,
            effective,
            "Lists a client's ACLs in evaluation order.",
        ),
    ]
}

async fn explain(
    Call(context, actor, body): Call<AccessRequest>,
) -> Answer<AccessDecision<Explanation>> {
    let AccessRequest { username, client_id, topic, assume, .. } = body.clone();
    let policy = context.records.current();
    let Login { username, refusal, identity } =
        simulate_login(&context, &policy, username, &client_id, assume).await?;
    // Only mount points matter here, and finding the client's listener queries every broker.
    let listener = match context.config.listeners.iter().any(|it| it.mqtt.mount_point.is_some()) {
        true => resolve_listener(&context, &actor, None, &client_id).await?.0,
        false => 0,
    };
    let username = username_on_listener(&context, listener, username);
    let client = policy.authorizer(username.as_deref(), &client_id);
    let decided = inspect(any_worker(&context)?, move |inspector, now, _| {
        let author = Author { client_id: &client_id, username: username.as_deref() };
        (inspector.ban_of(now, author), inspector.explain_access(&client, listener, &body))
    });
    let (ban, decided) = decided.await?;
    let refusal = refusal.or(ban);
    let (real, explanation) =
        decided.map_err(|why| ApiError::new(Reason::InvalidField, why.to_string()))?;
    let source = match &explanation.because {
        Because::Acl { role, .. } | Because::WildcardSubscription { role } => {
            let key = RecordKey::role(role);
            with_view(&context, move |view| Ok(view.source(&key))).await?
        }
        _ => None,
    };
    let (revision, mut sentence) = (policy.revision().to_string(), explanation.to_string());
    if real != topic {
        sentence += &format!("; the topic resolves to {real}");
    }
    Ok(Json(AccessDecision { revision, refusal, explanation, identity, sentence, source }))
}

/// The stored username on that listener, whose mount point applies to a login's ACL.
pub(super) fn username_on_listener(
    context: &AdminContext,
    listener: u8,
    name: Option<String>,
) -> Option<String> {
    let listener = context.config.listeners.get(usize::from(listener));
    let mount_point = listener.and_then(|it| it.mqtt.mount_point.as_deref());
    mounted(name.as_deref()?, mount_point).map(|it| it.to_string()).or(name)
}

async fn effective(Call(context, _, body): Call<EffectiveRequest>) -> Answer<EffectiveRights> {
    let EffectiveRequest { username, client_id } = body;
    let Login { username, refusal, identity } =
        simulate_login(&context, &context.records.current(), username, &client_id, None).await?;
    let permissions =
        with_view(&context, move |view| Ok(view.effective(username.as_deref(), &client_id)))
            .await?;
    Ok(Json(EffectiveRights { refusal, identity, ..permissions }))
}

/// The outcome of a simulated login, ignoring credentials.
pub(super) struct Login {
    /// The username as stored in the policy.
    pub(super) username: Option<String>,
    pub(super) refusal: Option<String>,
    identity: Option<OutsideIdentity>,
}

pub(super) async fn simulate_login(
    context: &AdminContext,
    policy: &Policy,
    username: Option<String>,
    client_id: &str,
    assume: Option<OutsideIdentity>,
) -> Result<Login, ApiError> {
    // Users from per-listener files are listed by their stored names, which contain NUL.
    if username.as_ref().is_some_and(|name| name.contains('\0') && policy.client(name).is_none()) {
        return Err(ApiError::new(Reason::InvalidField, "the username must not contain NUL"));
    }
    let outside = match (username.as_deref(), assume) {
        (name, Some(assume)) => Ok(assumed(&context.logins, name.unwrap_or_default(), assume)?),
        (Some(name), None) if !name.is_empty() && policy.client(name).is_none() => {
            let question = ProviderRequest {
                username: name.to_owned(),
                client_id: client_id.to_owned(),
                ..ProviderRequest::default()
            };
            context.logins.look_up(&question).await
        }
        _ => Err(None),
    };
    let username = outside.as_deref().ok().or(username.as_deref());
    let (refusal, identity) = match outside {
        Err(Some((reason, source))) => (Some(reason), Some((source.to_owned(), Vec::new()))),
        _ => {
            let user = username.and_then(ExternalUser::parse);
            (policy.admits(username, client_id).err(), user.map(|user| (user.source, user.groups)))
        }
    };
    Ok(Login {
        username: username.map(str::to_owned),
        refusal: refusal.map(|reason| reason.to_string()),
        identity: identity.map(|(source, groups)| OutsideIdentity { source, groups }),
    })
}

/// The stored name that the user would have if the identity provider accepted it.
fn assumed(logins: &Logins, name: &str, assume: OutsideIdentity) -> Result<Arc<str>, ApiError> {
    let OutsideIdentity { source, groups } = assume;
    let Some(source) = logins.configs().find(|known| known.name == source) else {
        let known: Vec<_> = logins.configs().map(|known| &known.name).collect();
        let message = format!("unknown identity provider {source:?}: the providers are {known:?}");
        return Err(ApiError::new(Reason::InvalidField, message));
    };
    User::new(source, Identity { groups, ..Identity::named(name) }, None)
        .map(|user| user.stored_name)
        .map_err(|error| ApiError::new(Reason::InvalidField, error.to_string()))
}
