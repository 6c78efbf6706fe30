//! Applies a cluster's Gateway API routes, and reads their status. IO.
//!
//! The CRDs are optional, so the routes are polled rather than watched, and only for clusters that
//! have or had one.

use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams};
use operator_api::MqttClusterStatus;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::routes::{self, GROUP, KINDS, ROUTES_ACCEPTED};
use operator_core::condition::{Obstacle, set_conditions};
use serde_json::{Value, json};

use super::super::apply::{Applied, apply_with};
use super::super::error::{Error, api_error_for_kind};
use super::super::scope::{ClusterKey, Scope};

/// The versions in which these kinds have the same fields, most stable first.
const VERSIONS: [&str; 3] = ["v1", "v1alpha3", "v1alpha2"];

/// Reconciles the routes and sets their condition. Returns whether any was written.
pub(super) async fn reconcile(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    status: &mut MqttClusterStatus,
) -> bool {
    let wanted = routes::build(cluster);
    let is_reported = status.conditions.iter().any(|it| it.type_ == ROUTES_ACCEPTED);
    if wanted.is_empty() && !is_reported && !scope.routed.lock().contains(key) {
        return false;
    }
    scope.routed.lock().insert(key.clone());
    let (mut obstacles, mut is_written) = (Vec::new(), false);
    for (kind, plural) in KINDS {
        let wanted = Vec::from_iter(wanted.iter().filter(|it| it["kind"] == kind).cloned());
        match sync(scope, cluster, (kind, plural), wanted, &mut obstacles).await {
            Ok(applied) => is_written |= applied == Applied::Written,
            Err(error) => {
                let obstacle = Obstacle { reason: error.as_str(), message: error.causes() };
                obstacles.push((kind.to_owned(), obstacle));
            }
        }
    }
    if wanted.is_empty() && obstacles.is_empty() {
        status.conditions.retain(|it| it.type_ != ROUTES_ACCEPTED);
        scope.routed.lock().remove(key);
        return false;
    }
    let finding = routes::routes_condition(&obstacles);
    set_conditions(&mut status.conditions, &[finding], cluster.generation, scope.now());
    is_written
}

/// Makes the cluster's objects of one kind match `wanted`.
async fn sync(
    scope: &Scope,
    cluster: &ValidatedCluster,
    (kind, plural): (&str, &str),
    wanted: Vec<Value>,
    obstacles: &mut Vec<(String, Obstacle)>,
) -> Result<Applied, Error> {
    let Some((resource, mut live)) = list(scope, cluster, kind, plural).await? else {
        let message = "its CRD is not installed: install the Gateway API".to_owned();
        let obstacle = Obstacle { reason: "GatewayAPIMissing", message };
        obstacles.extend(wanted.first().map(|_| (kind.to_owned(), obstacle)));
        return Ok(Applied::Unchanged);
    };
    let (api, mut outcome) = (api(scope, cluster, &resource), Applied::Unchanged);
    for mut built in wanted {
        built["apiVersion"] = json!(resource.api_version);
        let Ok(built) = serde_json::from_value::<DynamicObject>(built) else { continue };
        let before = live.extract_if(.., |it| it.metadata.name == built.metadata.name).next();
        let applied = apply_with(scope, (&api, kind), &built, before.as_ref()).await?;
        // The status of a changed object describes its earlier spec.
        let seen = before.filter(|_| applied == Applied::Unchanged);
        let obstacle = routes::route_blocker(kind, &json!(seen.as_ref().unwrap_or(&built)));
        obstacles.extend(obstacle.map(|it| (format!("{kind} {}", built.name_any()), it)));
        if applied == Applied::Written {
            outcome = applied;
        }
    }
    for stale in live.iter().filter(|it| it.owner_references().iter().any(|o| o.uid == cluster.uid))
    {
        let name = stale.name_any();
        let deleted = api.delete(&name, &DeleteParams::background()).await;
        deleted.map_err(api_error_for_kind("delete", kind, &cluster.namespace, &name))?;
        scope.metrics.writes.with_label_values(&[kind]).inc();
    }
    Ok(outcome)
}

fn api(scope: &Scope, cluster: &ValidatedCluster, resource: &ApiResource) -> Api<DynamicObject> {
    Api::namespaced_with(scope.kube_client.clone(), &cluster.namespace, resource)
}

/// The first served version of a kind, and the cluster's objects; `None` without the CRD.
async fn list(
    scope: &Scope,
    cluster: &ValidatedCluster,
    kind: &str,
    plural: &str,
) -> Result<Option<(ApiResource, Vec<DynamicObject>)>, Error> {
    let params = ListParams::default().labels(&cluster.names.selector());
    for version in VERSIONS {
        let gvk = GroupVersionKind::gvk(GROUP, version, kind);
        let resource = ApiResource::from_gvk_with_plural(&gvk, plural);
        match api(scope, cluster, &resource).list(&params).await {
            Ok(found) => return Ok(Some((resource, found.items))),
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => {
                return Err(api_error_for_kind("list", kind, &cluster.namespace, "*")(error));
            }
        }
    }
    Ok(None)
}
