//! Stores a copy of a cluster's revocations in Secrets. IO.
//!
//! They have no owner, so they outlive the MqttCluster. Secrets are used because write access
//! allows revoking. Each part is self-contained, so an interrupted write damages none.

use std::sync::Arc;

use broker_revocation::Revocation;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;

use super::super::apply::{apply, delete};
use super::super::backup::job_secret_transfer;
use super::super::cluster::data_of;
use super::super::error::Error;
use super::super::scope::Scope;
use crate::backup::archive::{from_gzipped_json, gzip};

const ENTRY: &str = "revoked.json.gz";
/// The number of entries that fit in a Secret, even with the longest serial numbers.
const PART_ENTRIES: usize = 8_000;

/// The location of a cluster's revocation copy.
pub(super) struct RevocationStore {
    cluster: Arc<ValidatedCluster>,
    /// The cluster of this namespace whose archive is restored under another name.
    origin: Option<String>,
}

/// No cluster has a dot in its name.
fn name(cluster: &str, part: usize) -> String {
    format!("{cluster}.revoked-{part}")
}

impl RevocationStore {
    pub(super) fn of(scope: &Scope, cluster: &Arc<ValidatedCluster>) -> Self {
        let handover = job_secret_transfer::find_import(scope, cluster);
        let origin =
            handover.as_ref().and_then(|handover| handover.identities.cluster.split_once('/'));
        let origin = origin.filter(|(at, name)| *at == cluster.namespace && *name != cluster.name);
        Self { cluster: Arc::clone(cluster), origin: origin.map(|(_, name)| name.to_owned()) }
    }

    fn secret_ref(&self, cluster: &str, part: usize) -> ObjectRef<Secret> {
        ObjectRef::new(&name(cluster, part)).within(&self.cluster.namespace)
    }

    fn clusters(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&*self.cluster.name).chain(self.origin.as_deref())
    }

    fn parts(&self, scope: &Scope, cluster: &str) -> Vec<Arc<Secret>> {
        (0..)
            .map_while(|part| scope.caches.own_secrets.get(&self.secret_ref(cluster, part)))
            .collect()
    }

    /// A version string that changes with the copy, and when the cluster is recreated.
    pub(super) fn version(&self, scope: &Scope) -> String {
        let versions = self.clusters().flat_map(|cluster| {
            (0..).map_while(move |part| {
                scope.caches.own_secrets.version(&self.secret_ref(cluster, part))
            })
        });
        versions.fold(self.cluster.uid.clone(), |all, version| all + " " + &version)
    }

    /// The entries of the copy, as the cache shows it.
    pub(super) fn read(&self, scope: &Scope) -> Vec<Revocation> {
        let parts = self.clusters().flat_map(|cluster| self.parts(scope, cluster));
        let entries =
            |part: Arc<Secret>| from_gzipped_json::<Vec<Revocation>>(data_of(&part).get(ENTRY)?);
        parts.filter_map(entries).flatten().collect()
    }

    /// Writes the parts that differ.
    pub(super) async fn write(&self, scope: &Scope, entries: &[Revocation]) -> Result<(), Error> {
        let (cluster, live) = (&self.cluster, self.parts(scope, &self.cluster.name));
        for (part, entries) in entries.chunks(PART_ENTRIES).enumerate() {
            let built = Secret {
                metadata: ObjectMeta {
                    name: Some(name(&cluster.name, part)),
                    namespace: Some(cluster.namespace.clone()),
                    labels: Some(cluster.names.labels()),
                    ..ObjectMeta::default()
                },
                data: Some([(ENTRY.to_owned(), ByteString(gzip(&entries)))].into()),
                ..Secret::default()
            };
            apply(scope, &built, live.get(part).map(|live| &**live)).await?;
        }
        for surplus in live.iter().skip(entries.len().div_ceil(PART_ENTRIES)).rev() {
            delete(scope, &**surplus).await?;
        }
        Ok(())
    }
}
