//! How near the certificates of a cluster are to their end: status, Events and metrics. IO.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::reflector::ObjectRef;
use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::cluster::ValidatedCluster;
use operator_core::expiry::Outlook;

use super::super::error::Error;
use super::super::scope::{ClusterKey, Scope};
use super::super::{events, fleet, rights};
use super::{data_of, given_secret, report};
use crate::pass::inventory::{Holders, add_revocation_lists, gather};

/// Writes the status `after` with what the certificates add to it, and tells of each threshold that
/// was passed since the last one.
pub(super) async fn write_status(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    mut after: MqttClusterStatus,
    now: Timestamp,
) -> Result<Outlook, Error> {
    let before = object.status.clone().unwrap_or_default();
    let outlook = outlook(scope, key, object, cluster, now);
    outlook.report(&mut after, object.metadata.generation, now);
    scope.metrics.note_certificates(&key.namespace, &key.name, &outlook);
    report::write(scope, object, &before, &after).await?;
    for warning in outlook.news(&before) {
        // Events that differ in their note alone would be merged.
        let related = warning.place.as_ref().map(|place| ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some(place.kind.to_owned()),
            namespace: Some(key.namespace.clone()),
            name: Some(place.name.clone()),
            field_path: Some(format!("data[{}]", place.entry)),
            ..ObjectReference::default()
        });
        events::warning(scope, object, related, warning.stage.as_str(), &warning.message).await;
    }
    Ok(outlook)
}

/// It reads the caches alone, and of a user only the dates in its status.
fn outlook(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    now: Timestamp,
) -> Outlook {
    let own = |name: &str| {
        let secret = scope.caches.own_secrets.get(&ObjectRef::new(name).within(&key.namespace))?;
        Some(data_of(&secret))
    };
    let given = |name: &str| given_secret(scope, key, name);
    let texts = fleet::config_map(&scope.caches, key).and_then(|found| found.data.clone());
    let config_map = texts.into_iter().flatten().map(|(key, text)| (key, text.into())).collect();
    let mut inventory = gather(cluster, &Holders { own: &own, given: &given, config_map });
    let users = scope.caches.users.state_filter(|user| {
        user.spec.authentication.x509.is_some()
            && user.spec.cluster_ref.name == key.name
            && user.metadata.namespace.as_ref() == Some(&key.namespace)
    });
    for user in &users {
        inventory.add_user(user, user.status.as_ref());
    }
    for part in rights::published_crl(scope, object) {
        let texts = part.data.iter().flat_map(|data| data.values());
        texts.for_each(|text| add_revocation_lists(&mut inventory, text));
    }
    inventory.outlook(now)
}
