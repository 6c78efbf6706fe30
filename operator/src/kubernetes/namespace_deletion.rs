//! Removes MqttUser finalizers when a watched namespace is deleted. IO.
//!
//! Kubernetes empties a namespace 5 s after its deletion, in no particular order. If the operator's
//! RoleBinding is deleted before it has removed its finalizers, the namespace hangs in Terminating.
//! Removing them early is safe: the brokers and their user records are deleted with the namespace.

use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use operator_api::MqttUser;
use operator_core::lenient_decode::decode;
use serde_json::json;

use super::RawObject;
use super::access_control::FINALIZER;
use super::error::format_error;

/// The namespace poll interval, well within the 5 s.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The poll interval if access is forbidden, as with the Role of an older chart.
const REFUSED_EVERY: Duration = Duration::from_mins(1);
/// The number of concurrent finalizer removals.
const WRITES_AT_ONCE: usize = 32;
/// How many users are read at a time.
const PAGE: u32 = 500;

/// The observed state of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    There,
    Ending,
    /// It does not exist, or the operator may not read it.
    Hidden,
    /// The request failed.
    Unknown,
}

/// Waits until a namespace was deleted.
pub(super) async fn wait_for_deletion(client: &Client, namespace: &str) {
    loop {
        let pause = match fetch_state(client, namespace).await {
            State::Ending => return,
            State::There | State::Unknown => LOOK_EVERY,
            State::Hidden => REFUSED_EVERY,
        };
        tokio::time::sleep(pause).await;
    }
}

/// Removes the users' finalizers, then waits until the namespace is recreated.
pub(super) async fn finalise_and_wait(client: &Client, namespace: &str) {
    tracing::info!(namespace, "the namespace was deleted: removing the finalizers of its users");
    loop {
        match fetch_state(client, namespace).await {
            State::There => return,
            State::Ending => {
                if let Err(error) = remove_user_finalizers(client, namespace).await {
                    tracing::warn!(
                        namespace,
                        error = format_error(&error),
                        "cannot remove the users' finalizers"
                    );
                }
            }
            State::Hidden | State::Unknown => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn fetch_state(client: &Client, namespace: &str) -> State {
    match Api::<Namespace>::all(client.clone()).get(namespace).await {
        Ok(found) if found.metadata.deletion_timestamp.is_some() => State::Ending,
        Ok(_) => State::There,
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => State::Hidden,
        Err(_) => State::Unknown,
    }
}

/// Removes the finalizer from every user in a namespace.
async fn remove_user_finalizers(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let users = RawObject::api::<MqttUser>(client, Some(namespace));
    let mut page = ListParams::default().limit(PAGE);
    loop {
        let found = users.list(&page).await?;
        let next = found.metadata.continue_.filter(|token| !token.is_empty());
        futures::stream::iter(found.items)
            .for_each_concurrent(WRITES_AT_ONCE, |user| remove_finalizer(&users, user))
            .await;
        match next {
            Some(token) => page = page.continue_token(&token),
            None => return Ok(()),
        }
    }
}

async fn remove_finalizer(users: &Api<RawObject>, user: RawObject) {
    let Ok(user) = decode::<MqttUser>(&user.json) else { return };
    let others: Vec<_> = user.finalizers().iter().filter(|name| *name != FINALIZER).collect();
    if others.len() == user.finalizers().len() {
        return;
    }
    // The observed resourceVersion prevents overwriting a concurrent change.
    let version = user.resource_version();
    let patch = json!({"metadata": {"finalizers": others, "resourceVersion": version}});
    let (name, params) = (user.name_any(), PatchParams::default());
    if let Err(error) = users.patch(&name, &params, &Patch::Merge(&patch)).await {
        // Retried at the next poll.
        tracing::debug!(name, error = format_error(&error), "cannot remove a user's finalizer");
    }
}
