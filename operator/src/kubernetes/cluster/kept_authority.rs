//! The Secret with a cluster's authority. Where volumes are retained it stays with them, so that a cluster that is made
//! again keeps the certificates of its devices; it goes with the last of them. IO.

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use operator_api::cluster::WhenDeleted;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::volumes::{Claim, is_authority_of};
use operator_pki::{Authority, SecretData, is_authority_entry};
use serde_json::{Value, json};

use super::super::apply::{apply, ensure_controlled_by};
use super::super::error::{Error, kubernetes};
use super::super::scope::{ClusterKey, Scope};
use super::{certificates, volumes};

/// The Secret, and the volumes that it stays with.
pub(super) struct KeptAuthority {
    /// As it is found; `None`: there is none.
    pub(super) secret: Option<Secret>,
    owners: Vec<OwnerReference>,
}

impl KeptAuthority {
    /// Finds the cluster's own, or the one that an earlier cluster has left with its volumes.
    ///
    /// # Errors
    /// [`Error::NameTaken`] when it is neither: whoever made it would be trusted by every broker.
    pub(super) async fn find(
        scope: &Scope,
        key: &ClusterKey,
        cluster: &ValidatedCluster,
        name: &str,
    ) -> Result<Self, Error> {
        Self::of(scope, key, cluster, certificates::find(scope, key, name).await?)
    }

    /// As [`Self::find`], of a Secret that was read already.
    pub(super) fn of(
        scope: &Scope,
        key: &ClusterKey,
        cluster: &ValidatedCluster,
        secret: Option<Secret>,
    ) -> Result<Self, Error> {
        let claims = volumes::claims(scope, key);
        if let Some(secret) = &secret
            && !is_left(secret, &claims)
        {
            ensure_controlled_by(secret, &cluster.uid)?;
        }
        let is_noted = |claim: &&Claim| {
            claim.cluster_id.as_ref() == Some(&cluster.cluster_id) && claim.authority.is_some()
        };
        let owners = match cluster.storage.when_deleted {
            WhenDeleted::Retain => {
                claims.iter().filter(is_noted).map(Claim::owner_reference).collect()
            }
            WhenDeleted::Delete => Vec::new(),
        };
        Ok(Self { secret, owners })
    }

    /// Another Secret that outlives its cluster by further `owners`.
    pub(super) fn owned_by(secret: Option<Secret>, owners: Vec<OwnerReference>) -> Self {
        Self { secret, owners }
    }

    /// As [`Self::store`]. Intermediates that were brought along go with the cluster: no volume names
    /// their root, so the next cluster could not take the Secret up.
    pub(super) async fn store_authority(
        mut self,
        scope: &Scope,
        cluster: &ValidatedCluster,
        authority: &Authority,
    ) -> Result<(), Error> {
        if cluster.authority_secret.is_some() && authority.has_foreign_intermediates() {
            self.owners.clear();
        }
        volumes::announce_root(scope, cluster, &self.owners, authority).await?;
        let name = crate::pass::rotation::secret_name(cluster);
        self.store(scope, cluster, &name, &authority.secret_data()).await
    }

    /// Writes it where it differs.
    ///
    /// # Errors
    /// [`Error::Kubernetes`].
    pub(super) async fn store(
        mut self,
        scope: &Scope,
        cluster: &ValidatedCluster,
        name: &str,
        data: &SecretData,
    ) -> Result<(), Error> {
        let mut wanted = certificates::secret(cluster, name.to_owned(), "Opaque", data);
        self.remove_entries(scope, &wanted, data).await?;
        let owners = wanted.owner_references_mut();
        owners.append(&mut self.owners);
        // In the order in which Kubernetes keeps them: any other would be written again and again.
        let kept = self.secret.as_ref().map_or(&[][..], |live| live.owner_references());
        owners.sort_by_key(|owner| {
            kept.iter().position(|kept| kept.uid == owner.uid).unwrap_or(kept.len())
        });
        if let Some(live) = &mut self.secret
            && ensure_controlled_by(live, &cluster.uid).is_err()
        {
            // Taken up: from here on it is this cluster's.
            live.metadata.owner_references.clone_from(&wanted.metadata.owner_references);
        }
        apply(scope, &wanted, self.secret.as_ref()).await.map(drop)
    }

    /// Removes what a rotation is done with, and writes the rest in the same request. Applying
    /// would leave the entries of a Secret that somebody has restored from a copy.
    async fn remove_entries(
        &self,
        scope: &Scope,
        wanted: &Secret,
        data: &SecretData,
    ) -> Result<(), Error> {
        let found = self.secret.iter().flat_map(|live| live.data.iter().flatten());
        let mut gone: Vec<String> = found.map(|(entry, _)| entry.clone()).collect();
        gone.retain(|entry| is_authority_entry(entry) && !data.contains_key(entry));
        if gone.is_empty() {
            return Ok(());
        }
        let mut change = json!({"data": wanted.data});
        for entry in gone {
            change["data"][entry] = Value::Null;
        }
        let (namespace, name) = (wanted.namespace().unwrap_or_default(), wanted.name_any());
        let api = scope.api::<Secret>(&namespace);
        let patched = api.patch(&name, &PatchParams::default(), &Patch::Merge(change)).await;
        patched.map_err(kubernetes::<Secret>("patch", &namespace, &name))?;
        scope.metrics.writes.with_label_values(&["Secret"]).inc();
        Ok(())
    }
}

/// Whether an earlier cluster has left it: a volume says which authority went with it. Nothing else controls it but that
/// cluster, until Kubernetes has noticed that it is gone.
fn is_left(secret: &Secret, claims: &[Claim]) -> bool {
    let mut controllers =
        secret.owner_references().iter().filter(|owner| owner.controller == Some(true));
    let root = secret.data.as_ref().and_then(|data| data.get("root.crt"));
    controllers.all(|owner| owner.kind == "MqttCluster")
        && root
            .and_then(|root| volumes::fingerprint(&root.0))
            .is_some_and(|fingerprint| is_authority_of(claims, &fingerprint))
}
