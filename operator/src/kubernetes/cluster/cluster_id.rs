//! Assigns the cluster ID, and persists it before anything else is created. The ID is new, or comes
//! from the retained volumes of an earlier cluster of the same name. IO.

use std::time::Duration;

use kube::ResourceExt;
use kube::api::PostParams;
use kube::runtime::controller::Action;
use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::cluster::names::MANAGER;
use operator_core::cluster::new_cluster_id;
use operator_core::cluster::pvc_ownership::adoptable_id;

use super::super::RawObject;
use super::super::error::{Error, api_error};
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::volumes;
use crate::random;

/// The expected delay until the cache shows a newly assigned ID.
const AFTER_ISSUE: Duration = Duration::from_millis(100);

/// Assigns a cluster ID and waits for the resulting watch event.
pub(super) async fn assign(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &MqttCluster,
) -> Result<Action, Error> {
    let claims = volumes::claims(scope, key);
    let replicas = u16::try_from(cluster.spec.replicas).unwrap_or_default();
    let left = adoptable_id(&claims, replicas);
    let taken_up = left.map(|id| {
        let of_it = claims.iter().filter(|claim| claim.cluster_id.as_deref() == Some(id));
        let names: Vec<&str> = of_it.map(|claim| claim.name.as_str()).collect();
        format!("adopts the volumes of the earlier cluster {id}: {}", names.join(", "))
    });
    let cluster_id = left.map_or_else(
        || new_cluster_id(scope.now().as_millisecond(), random::secure_bytes()),
        str::to_owned,
    );
    let before = cluster.status.clone().unwrap_or_default();
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let mut issued = cluster.clone();
    // A status update ignores them, and the mark of an unreadable object is not a valid one.
    issued.metadata.annotations = None;
    issued.status = Some(MqttClusterStatus { cluster_id: Some(cluster_id), ..before });
    // The observed resourceVersion makes this fail if an ID exists that is not cached yet.
    let params = PostParams { field_manager: Some(MANAGER.into()), ..PostParams::default() };
    let api = RawObject::api::<MqttCluster>(&scope.kube_client, Some(&namespace));
    match api.replace_status(&name, &params, &RawObject::new(serde_json::json!(issued))).await {
        Ok(_) => {
            scope.metrics.writes.with_label_values(&["MqttCluster/status"]).inc();
            if let Some(note) = taken_up {
                events::publish_normal(scope, cluster, None, "VolumesTakenUp", &note).await;
            }
            Ok(Action::requeue(AFTER_ISSUE))
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {
            Ok(Action::requeue(AFTER_ISSUE))
        }
        Err(error) => {
            Err(api_error::<MqttCluster>("write the status of", &namespace, &name)(error))
        }
    }
}
