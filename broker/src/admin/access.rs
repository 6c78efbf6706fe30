//! Explains the policy's decision about a user and a topic.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use broker_admin_api::{AccessAction, AccessDecision, AccessRequest, OutsideIdentity, Reason};
use broker_core::topic::{LEVELS_MAX, TopicFilter, TopicName};
use broker_logins::{Identity, Question, User};
use broker_policy::outside::OutsideUser;
use broker_policy::{Action, Explanation};

use super::AdminContext;
use super::refusal::Refusal;
use super::routes::{Answer, Body};
use crate::login::Logins;

pub(super) async fn explain(
    State(context): State<AdminContext>,
    body: Body<AccessRequest>,
) -> Answer<AccessDecision<Explanation>> {
    let Json(AccessRequest { username, client_id, action, topic, assume }) = body?;
    if username.as_ref().is_some_and(|name| name.contains('\0')) {
        return Err(Refusal::new(Reason::InvalidField, "the username must not hold NUL"));
    }
    let as_name = || TopicName::parse(&topic, LEVELS_MAX).err();
    let as_filter = || TopicFilter::parse(&topic, LEVELS_MAX).err();
    let (action, problem) = match action {
        AccessAction::Publish => (Action::Publish, as_name()),
        AccessAction::Receive => (Action::Receive, as_name()),
        AccessAction::Subscribe => (Action::Subscribe, as_filter()),
        AccessAction::Unsubscribe => (Action::Unsubscribe, as_filter()),
    };
    if let Some(problem) = problem {
        return Err(Refusal::new(Reason::InvalidField, format!("the topic is invalid: {problem}")));
    }
    let policy = context.meta.policy().borrow().policy.clone();
    let outside = match (username.as_deref(), assume) {
        (name, Some(assume)) => Ok(assumed(&context.logins, name.unwrap_or_default(), assume)?),
        (Some(name), None) if !name.is_empty() && policy.client(name).is_none() => {
            let question = Question {
                username: name.to_owned(),
                client_id: client_id.clone(),
                ..Question::default()
            };
            context.logins.look_up(&question).await
        }
        _ => Err(None),
    };
    let username = outside.as_deref().ok().or(username.as_deref());
    let (refusal, identity) = match outside {
        Err(Some((reason, source))) => (Some(reason), Some((source.to_owned(), Vec::new()))),
        _ => {
            let user = username.and_then(OutsideUser::of);
            (policy.admits(username, &client_id).err(), user.map(|user| (user.source, user.groups)))
        }
    };
    Ok(Json(AccessDecision {
        revision: policy.revision().to_string(),
        refusal: refusal.map(|reason| reason.to_string()),
        explanation: policy.authorizer(username, &client_id).explain(action, &topic),
        identity: identity.map(|(source, groups)| OutsideIdentity { source, groups }),
    }))
}

/// The stored name that the user would have if the source accepted it.
fn assumed(logins: &Logins, name: &str, assume: OutsideIdentity) -> Result<Arc<str>, Refusal> {
    let OutsideIdentity { source, groups } = assume;
    let Some(source) = logins.configs().find(|known| known.name == source) else {
        let known: Vec<_> = logins.configs().map(|known| &known.name).collect();
        let message =
            format!("there is no source of identity {source:?}: the sources are {known:?}");
        return Err(Refusal::new(Reason::InvalidField, message));
    };
    User::new(source, Identity { groups, ..Identity::named(name) }, None)
        .map(|user| user.stored_name)
        .map_err(|error| Refusal::new(Reason::InvalidField, error.to_string()))
}
