//! Exposes local clusters in the operator's metrics. IO: reads the state directory.

use kube::ResourceExt as _;
use operator_api::MqttCluster;
use operator_core::cluster::ClusterNames;
use operator_pki::Authority;

use super::manifest::{Kind, ManifestObject};
use super::store::Store;
use crate::metrics::{ClusterSample, Metrics};

/// Registers a metrics source for the statuses in `store`.
pub(super) fn register(metrics: &Metrics, store: Store) {
    // Holding the state directory's lock is the local equivalent of holding the Lease.
    metrics.leader.set(1);
    let backups = store.clone();
    metrics.add_backup_source(move || {
        let found = backups.load_kind(Kind::Backup).into_values().filter_map(|stored| {
            let ManifestObject::Backup(backup) = stored.object else { return None };
            Some(backup)
        });
        found.collect()
    });
    metrics.add_cluster_source(move || {
        let samples = store.load_kind(Kind::Cluster).into_values().filter_map(|stored| {
            let ManifestObject::Cluster(cluster) = stored.object else { return None };
            let authority_not_after = stored_authority(&store, &cluster).map(|own| own.not_after());
            Some(ClusterSample { cluster, authority_not_after })
        });
        samples.collect()
    });
}

/// The stored CA: the active copy of a user-provided CA, or the generated one.
fn stored_authority(store: &Store, cluster: &MqttCluster) -> Option<Authority> {
    let (names, namespace) = (ClusterNames::new(cluster.name_any()), cluster.namespace()?);
    let in_effect = store.secret(&namespace, &names.active_ca_secret());
    let entries = in_effect.or_else(|| store.secret(&namespace, &names.ca_secret()))?.into_iter();
    let texts = entries.filter_map(|(key, pem)| Some((key, String::from_utf8(pem).ok()?)));
    Authority::without_keys(&texts.collect()).ok()
}
