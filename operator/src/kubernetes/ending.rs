//! The end of a watched namespace: its users are let go while the operator still may. IO.
//!
//! Kubernetes empties a namespace 5 s after it was deleted, in no order. Where the operator has its rights by a RoleBinding in that
//! namespace, those go with it, often before the users that wait for the operator's finalizer to be taken off: the namespace
//! would hang in Terminating. All that the finalizer is for, the brokers and what they know of users, goes with the namespace too.

use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use operator_api::MqttUser;
use operator_core::decode::decode;
use serde_json::json;

use super::Stored;
use super::error::told;
use super::rights::FINALIZER;

/// How often a namespace is looked at: often enough for the 5 s.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The same where that is not allowed, as with a Role of an older chart.
const REFUSED_EVERY: Duration = Duration::from_mins(1);
/// How many users are let go at the same time.
const WRITES_AT_ONCE: usize = 32;
/// How many users are read at a time.
const PAGE: u32 = 500;

/// What is known of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    There,
    Ending,
    /// It is gone, or the operator may not look at it.
    Hidden,
    /// The API server did not say.
    Unknown,
}

/// Waits until a namespace was deleted.
pub(super) async fn begins(client: &Client, namespace: &str) {
    loop {
        let pause = match look(client, namespace).await {
            State::Ending => return,
            State::There | State::Unknown => LOOK_EVERY,
            State::Hidden => REFUSED_EVERY,
        };
        tokio::time::sleep(pause).await;
    }
}

/// Lets the users of a namespace go, and waits until there is a namespace of this name again.
pub(super) async fn see_off(client: &Client, namespace: &str) {
    tracing::info!(namespace, "the namespace was deleted: its users are let go");
    loop {
        match look(client, namespace).await {
            State::There => return,
            State::Ending => {
                if let Err(error) = let_users_go(client, namespace).await {
                    tracing::warn!(namespace, error = told(&error), "users were not let go");
                }
            }
            State::Hidden | State::Unknown => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn look(client: &Client, namespace: &str) -> State {
    match Api::<Namespace>::all(client.clone()).get(namespace).await {
        Ok(found) if found.metadata.deletion_timestamp.is_some() => State::Ending,
        Ok(_) => State::There,
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => State::Hidden,
        Err(_) => State::Unknown,
    }
}

/// Takes the finalizer off every user of a namespace.
async fn let_users_go(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let users = Stored::api::<MqttUser>(client, Some(namespace));
    let mut page = ListParams::default().limit(PAGE);
    loop {
        let found = users.list(&page).await?;
        let next = found.metadata.continue_.filter(|token| !token.is_empty());
        futures::stream::iter(found.items)
            .for_each_concurrent(WRITES_AT_ONCE, |user| let_go(&users, user))
            .await;
        match next {
            Some(token) => page = page.continue_token(&token),
            None => return Ok(()),
        }
    }
}

async fn let_go(users: &Api<Stored>, user: Stored) {
    let Ok(user) = decode::<MqttUser>(&user.json) else { return };
    let others: Vec<_> = user.finalizers().iter().filter(|name| *name != FINALIZER).collect();
    if others.len() == user.finalizers().len() {
        return;
    }
    // With the version that was seen: a list that somebody else changed meanwhile is not undone.
    let version = user.resource_version();
    let patch = json!({"metadata": {"finalizers": others, "resourceVersion": version}});
    let (name, params) = (user.name_any(), PatchParams::default());
    if let Err(error) = users.patch(&name, &params, &Patch::Merge(&patch)).await {
        // It is tried again at the next look.
        tracing::debug!(name, error = told(&error), "a user was not let go");
    }
}
