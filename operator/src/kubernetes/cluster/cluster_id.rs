//! Gives a cluster its identity: once, and written down before anything else is made. It is a new one, or that of the
//! volumes which an earlier cluster of its name has left. IO.

use std::time::Duration;

use kube::ResourceExt;
use kube::api::PostParams;
use kube::runtime::controller::Action;
use operator_api::MqttClusterStatus;
use operator_api::latest::MqttCluster;
use operator_core::cluster::names::MANAGER;
use operator_core::cluster::new_cluster_id;
use operator_core::cluster::volumes::identity;

use super::super::Stored;
use super::super::error::{Error, kubernetes};
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::volumes;
use crate::random;

/// How soon the cache is expected to show an identity that was issued.
const AFTER_ISSUE: Duration = Duration::from_millis(100);

/// Gives an identity and waits for the change that this causes.
pub(super) async fn issue(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &MqttCluster,
) -> Result<Action, Error> {
    let claims = volumes::claims(scope, key);
    let replicas = u16::try_from(cluster.spec.replicas).unwrap_or_default();
    let left = identity(&claims, replicas);
    let taken_up = left.map(|id| {
        let of_it = claims.iter().filter(|claim| claim.cluster_id.as_deref() == Some(id));
        let names: Vec<&str> = of_it.map(|claim| claim.name.as_str()).collect();
        format!("takes up the volumes of the earlier cluster {id}: {}", names.join(", "))
    });
    let cluster_id = left.map_or_else(
        || new_cluster_id(scope.now().as_millisecond(), random::bytes()),
        str::to_owned,
    );
    let before = cluster.status.clone().unwrap_or_default();
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let mut issued = cluster.clone();
    // A status update ignores them, and the mark of an unreadable object is not a valid one.
    issued.metadata.annotations = None;
    issued.status = Some(MqttClusterStatus { cluster_id: Some(cluster_id), ..before });
    // With the resourceVersion that was seen: over an identity that the cache doesn't show yet,
    // this is refused.
    let params = PostParams { field_manager: Some(MANAGER.into()), ..PostParams::default() };
    let api = Stored::api::<MqttCluster>(&scope.kube_client, Some(&namespace));
    match api.replace_status(&name, &params, &Stored::new(serde_json::json!(issued))).await {
        Ok(_) => {
            scope.metrics.writes.with_label_values(&["MqttCluster/status"]).inc();
            if let Some(note) = taken_up {
                events::normal(scope, cluster, None, "VolumesTakenUp", &note).await;
            }
            Ok(Action::requeue(AFTER_ISSUE))
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {
            Ok(Action::requeue(AFTER_ISSUE))
        }
        Err(error) => {
            Err(kubernetes::<MqttCluster>("write the status of", &namespace, &name)(error))
        }
    }
}
