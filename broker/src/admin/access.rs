//! Explains the policy's decision about a user and a topic.

use axum::Json;
use axum::extract::State;
use broker_admin_api::{AccessAction, AccessDecision, AccessRequest, Reason};
use broker_core::topic::{LEVELS_MAX, TopicFilter, TopicName};
use broker_policy::{Action, Explanation};

use super::AdminContext;
use super::refusal::Refusal;
use super::routes::{Answer, Body};

pub(super) async fn explain(
    State(context): State<AdminContext>,
    body: Body<AccessRequest>,
) -> Answer<AccessDecision<Explanation>> {
    let Json(AccessRequest { username, client_id, action, topic }) = body?;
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
    let username = username.as_deref();
    Ok(Json(AccessDecision {
        revision: policy.revision().to_string(),
        refusal: policy.admits(username, &client_id).err().map(|reason| reason.to_string()),
        explanation: policy.authorizer(username, &client_id).explain(action, &topic),
    }))
}
