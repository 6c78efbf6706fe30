//! Publishes a cluster's CRL in ConfigMaps. IO.
//!
//! A ConfigMap holds 1 MiB, about 14,000 entries. A longer CRL is split under the keys
//! `crl.pem.000`, `crl.pem.001` and so on. No part is called `crl.pem`, so a part cannot be
//! mistaken for the whole.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource as _, ResourceExt as _};
use operator_api::MqttCluster;
use operator_core::cluster::names::ClusterNames;
use operator_pki::Crls;

use super::super::apply::{apply, delete, ensure_controlled_by};
use super::super::error::{Error, api_error};
use super::super::scope::Scope;
use crate::reconcile::revocation::CrlInput;

const KEY: &str = "crl.pem";
const PART_BYTES: usize = 1_000_000;

fn name(cluster: &MqttCluster, part: usize) -> String {
    match part {
        0 => format!("{}-crl", cluster.name_any()),
        _ => format!("{}-crl-{part}", cluster.name_any()),
    }
}

fn is_ours(cluster: &MqttCluster, map: &ConfigMap) -> bool {
    ensure_controlled_by(map, cluster.metadata.uid.as_deref().unwrap_or_default()).is_ok()
}

/// Whether the cache shows a CRL of this cluster.
pub(super) fn is_published(scope: &Scope, cluster: &MqttCluster) -> bool {
    let at = ObjectRef::new(&name(cluster, 0)).within(&cluster.namespace().unwrap_or_default());
    scope.caches.config_maps.get(&at).is_some_and(|map| is_ours(cluster, &map))
}

/// The parts of the CRL that the cache shows.
pub(crate) fn published_crl(scope: &Scope, cluster: &MqttCluster) -> Vec<Arc<ConfigMap>> {
    let namespace = cluster.namespace().unwrap_or_default();
    let parts = (0..).map_while(|part| {
        let at = ObjectRef::new(&name(cluster, part)).within(&namespace);
        scope.caches.config_maps.get(&at).filter(|map| is_ours(cluster, map))
    });
    parts.collect()
}

/// Signs the CRL if due, and writes the changed parts.
///
/// # Errors
/// A description of the failure.
pub(super) async fn publish(
    scope: &Scope,
    cluster: &MqttCluster,
    input: CrlInput,
    now: Timestamp,
) -> Result<Crls, String> {
    let live = read(scope, cluster).await.map_err(|error| error.causes())?;
    let texts = live.iter().flat_map(|map| map.data.iter().flatten());
    let published: String =
        texts.filter(|(key, _)| key.starts_with(KEY)).map(|(_, text)| &**text).collect();
    let crls = input.sign(published, now).await?;
    replace(scope, cluster, &live, &crls.pem).await.map_err(|error| error.causes())?;
    Ok(crls)
}

/// Deletes the CRL, which would go stale.
pub(super) async fn delete_crl(scope: &Scope, cluster: &MqttCluster) -> Result<(), Error> {
    replace(scope, cluster, &read(scope, cluster).await?, "").await
}

/// Reads from the API server, because a stale cache could decrease the CRL number.
async fn read(scope: &Scope, cluster: &MqttCluster) -> Result<Vec<ConfigMap>, Error> {
    let (namespace, mut parts) = (cluster.namespace().unwrap_or_default(), Vec::new());
    let api = scope.api::<ConfigMap>(&namespace);
    loop {
        let name = name(cluster, parts.len());
        let found = api.get_opt(&name).await;
        match found.map_err(api_error::<ConfigMap>("read", &namespace, &name))? {
            Some(part) if is_ours(cluster, &part) => parts.push(part),
            _ => return Ok(parts),
        }
    }
}

async fn replace(
    scope: &Scope,
    cluster: &MqttCluster,
    live: &[ConfigMap],
    pem: &str,
) -> Result<(), Error> {
    let count = pem.len().div_ceil(PART_BYTES);
    for (part, bytes) in pem.as_bytes().chunks(PART_BYTES).enumerate() {
        let key = if count == 1 { KEY.to_owned() } else { format!("{KEY}.{part:03}") };
        let built = ConfigMap {
            metadata: ObjectMeta {
                name: Some(name(cluster, part)),
                namespace: cluster.namespace(),
                labels: Some(ClusterNames::new(cluster.name_any()).labels()),
                owner_references: cluster.controller_owner_ref(&()).map(|owner| vec![owner]),
                ..ObjectMeta::default()
            },
            data: Some([(key, String::from_utf8_lossy(bytes).into_owned())].into()),
            ..ConfigMap::default()
        };
        apply(scope, &built, live.get(part)).await?;
    }
    // Delete from the end, so that an interruption leaves no gap.
    for surplus in live.iter().skip(count).rev() {
        delete(scope, surplus).await?;
    }
    Ok(())
}
