//! The MqttUser finalizer, which is removed once no broker has the user. IO.

use std::sync::Arc;

use futures::StreamExt as _;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use operator_api::MqttUser;

use super::super::RawObject;
use super::super::error::{Error, api_error};
use super::super::scope::Scope;

/// The finalizer of a user.
pub(in crate::kubernetes) const FINALIZER: &str = "mqtt.dunlin.io/revoke";
/// How many users are patched at the same time.
const WRITES_AT_ONCE: usize = 32;
/// The number of finalizers removed before checking for other work.
pub(super) const BATCH: usize = 500;

/// Adds the finalizer before the user reaches any broker. Returns whether it is present.
pub(super) async fn add(scope: &Scope, user: &MqttUser) -> bool {
    if has_finalizer(user) {
        return true;
    }
    let mut finalizers = user.finalizers().to_vec();
    finalizers.push(FINALIZER.to_owned());
    patch(scope, user, &finalizers).await
}

/// Removes the finalizer from users.
pub(super) async fn remove(scope: &Scope, leaving: Vec<Arc<MqttUser>>) {
    futures::stream::iter(leaving)
        .for_each_concurrent(WRITES_AT_ONCE, |user| async move {
            let others = user.finalizers().iter().filter(|name| *name != FINALIZER);
            let others: Vec<String> = others.cloned().collect();
            patch(scope, &user, &others).await;
        })
        .await;
}

pub(super) fn has_finalizer(user: &MqttUser) -> bool {
    user.finalizers().iter().any(|name| name == FINALIZER)
}

/// Writes the finalizers of a user; returns whether that was done.
async fn patch(scope: &Scope, user: &MqttUser, finalizers: &[String]) -> bool {
    match try_patch(scope, user, finalizers).await {
        Ok(is_done) => is_done,
        Err(error) => {
            tracing::warn!(error = error.causes(), "cannot update a finalizer");
            false
        }
    }
}

async fn try_patch(scope: &Scope, user: &MqttUser, finalizers: &[String]) -> Result<bool, Error> {
    let (name, namespace) = (user.name_any(), user.namespace().unwrap_or_default());
    // The observed resourceVersion prevents overwriting a concurrent change.
    let patch = serde_json::json!({"metadata": {
        "finalizers": finalizers,
        "resourceVersion": user.resource_version(),
    }});
    let api = RawObject::api::<MqttUser>(&scope.kube_client, Some(&namespace));
    match api.patch(&name, &PatchParams::default(), &Patch::Merge(&patch)).await {
        Ok(_) => {
            scope.metrics.writes.with_label_values(&["MqttUser"]).inc();
            Ok(true)
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(api_error::<MqttUser>("patch", &namespace, &name)(error)),
    }
}
