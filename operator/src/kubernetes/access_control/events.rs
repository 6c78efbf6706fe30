//! Rate-limited Events for users and ACLs, with summaries on the cluster. IO.

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::ObjectReference;
use operator_api::MqttCluster;
use operator_core::events::{EventBudget, StatusEvent};
use tokio::time::Instant;

use super::super::events;
use super::super::scope::Scope;

/// How many Events are written at the same time.
const WRITES_AT_ONCE: usize = 8;

/// A pending Event for an object.
pub(super) type ObjectChange = (ObjectReference, StatusEvent);

/// The remaining Event budget for one cluster's users and ACLs.
#[derive(Debug)]
pub(super) struct Events {
    budget: EventBudget,
    refilled: Instant,
}

impl Default for Events {
    fn default() -> Self {
        Self { budget: EventBudget::default(), refilled: Instant::now() }
    }
}

impl Events {
    /// Publishes a reconcile's Events. Summaries are dropped if the cluster does not exist.
    pub(super) async fn publish(
        &mut self,
        scope: &Scope,
        cluster: Option<&MqttCluster>,
        changes: Vec<ObjectChange>,
    ) {
        if changes.is_empty() {
            return;
        }
        let now = Instant::now();
        self.budget.refill(now - std::mem::replace(&mut self.refilled, now));
        let told = self.budget.split_batch(changes, |object| {
            let part = |part: &Option<String>| part.clone().unwrap_or_default();
            format!("{} {}", part(&object.kind), part(&object.name))
        });
        let single = told.individual.iter();
        futures::stream::iter(single)
            .for_each_concurrent(WRITES_AT_ONCE, |(object, changes)| {
                events::publish_status_event(scope, object, changes)
            })
            .await;
        let Some(cluster) = cluster else { return };
        let reference = kube::Resource::object_ref(cluster, &());
        for changes in &told.summaries {
            events::publish_status_event(scope, &reference, changes).await;
        }
    }
}
