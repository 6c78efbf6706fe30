//! The Kubernetes reconcile backend: stores Secrets, status and Events in the API server. IO.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ObjectReference, Secret};
use kube::runtime::reflector::ObjectRef;
use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::metadata;
use operator_core::cluster::service_accounts::KEYS_SECRET;
use operator_pki::{PkiError, SecretData};
use parking_lot::Mutex;

use super::super::apply::{apply, delete, ensure_controlled_by};
use super::super::backup::job_secret_transfer;
use super::super::error::{Error, api_error};
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::{ca_retention, given_secret, status_and_events, volumes};
use crate::reconcile::{Backend, Content, Event, Freshness, Reconcile, describe_loss};

/// API server access for one reconcile of one cluster.
pub(super) struct ApiServer<'a> {
    pub(super) scope: &'a Scope,
    pub(super) key: &'a ClusterKey,
    object: &'a MqttCluster,
    cluster: &'a ValidatedCluster,
    /// The condition types for which False does not cause a Warning Event.
    pub(super) transient_types: Vec<String>,
    /// The Secrets as they were read. A write is compared with that, because the cache may be behind.
    read_secrets: Mutex<HashMap<String, Option<Arc<Secret>>>>,
}

/// Starts a reconcile. Reads only caches.
pub(super) fn begin_reconcile<'a>(
    scope: &'a Scope,
    key: &'a ClusterKey,
    object: &'a MqttCluster,
    cluster: &'a ValidatedCluster,
) -> Reconcile<'a, ApiServer<'a>> {
    let newest = scope.caches.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
    Reconcile {
        backend: ApiServer {
            scope,
            key,
            object,
            cluster,
            transient_types: Vec::new(),
            read_secrets: Mutex::default(),
        },
        object: Cow::Borrowed(object),
        cluster,
        is_bootstrapped: newest.is_none_or(|it| it.status.as_ref().is_some_and(|it| it.founded)),
        identity_import: job_secret_transfer::find_import(scope, cluster),
        now: scope.now(),
    }
}

impl ApiServer<'_> {
    fn cached_secret(&self, name: &str) -> Option<Arc<Secret>> {
        ca_retention::cached_secret(self.scope, self.key, name)
    }
}

impl Backend for ApiServer<'_> {
    type Error = Error;

    fn given(&self, name: &str) -> Option<SecretData> {
        match name {
            KEYS_SECRET => self.scope.discovered.signing_keys().ok(),
            _ => given_secret(self.scope, self.key, name),
        }
    }

    fn seen(&self, name: &str) -> Option<SecretData> {
        cluster_secret(self.scope, self.cluster, name).as_deref().map(data_of)
    }

    async fn read(&self, name: &str, age: Freshness) -> Result<Option<SecretData>, Error> {
        let namespace = &self.key.namespace;
        let mut found = self.cached_secret(name);
        // The cache may lack a Secret that was just written.
        if found.is_none() || age == Freshness::Fresh {
            let live = self.scope.api::<Secret>(namespace).get_opt(name).await;
            found = live.map_err(api_error::<Secret>("read", namespace, name))?.map(Arc::new);
        }
        if let Some(found) = &found
            && !ca_retention::is_retained(self.scope, self.key, self.cluster, found)
        {
            ensure_controlled_by(&**found, &self.cluster.uid)?;
        }
        let data = found.as_deref().map(data_of);
        self.read_secrets.lock().insert(name.to_owned(), found);
        Ok(data)
    }

    async fn write(&self, name: &str, content: Content<'_>) -> Result<(), Error> {
        let Self { scope, key, cluster, .. } = *self;
        let live =
            self.read_secrets.lock().remove(name).unwrap_or_else(|| self.cached_secret(name));
        let secret = |type_: &str, data: &SecretData| Secret {
            metadata: metadata(cluster, name.to_owned()),
            type_: Some(type_.to_owned()),
            data: Some(data.iter().map(|(k, v)| (k.clone(), ByteString(v.clone()))).collect()),
            ..Secret::default()
        };
        let live = live.as_deref();
        let wanted = match content {
            Content::Leaf(data) => secret("kubernetes.io/tls", data),
            Content::Copies(data) => secret("Opaque", data),
            Content::Authority(authority) => {
                let owners = ca_retention::volume_owners(scope, key, cluster, authority).await?;
                let wanted = secret("Opaque", &authority.secret_data());
                return ca_retention::write_secret(scope, cluster, wanted, owners, live).await;
            }
            Content::EnrolmentCa(data) => {
                let owners =
                    ca_retention::ca_secret_owner(scope, cluster, live).into_iter().collect();
                let wanted = secret("Opaque", data);
                return ca_retention::write_secret(scope, cluster, wanted, owners, live).await;
            }
        };
        apply(scope, &wanted, live).await.map(drop)
    }

    async fn remove(&self, name: &str) -> Result<(), Error> {
        let Self { scope, key, cluster, .. } = *self;
        // A predecessor's Secret is obsolete once this cluster has stored its CAs.
        let inherited = || {
            let retained = ca_retention::retained_external_ca(scope, key, cluster)?;
            let own = cluster_secret(scope, cluster, &cluster.names.ca_secret())?;
            let is_it = retained.metadata.name.as_deref() == Some(name);
            (is_it && ca_retention::trusts_root_of(&own, &retained)).then_some(retained)
        };
        let Some(secret) = cluster_secret(scope, cluster, name).or_else(inherited) else {
            return Ok(());
        };
        // The enrolment CA needs its new owner first, or it would be garbage-collected with the
        // cluster. A later reconcile observes that owner, and deletes this Secret.
        let enrolment = cluster.names.enrolment_ca_secret();
        if ca_retention::owns_enrolment_ca(scope, key, cluster, &secret)
            && let Some(data) = self.read(&enrolment, Freshness::Fresh).await?
        {
            return self.write(&enrolment, Content::EnrolmentCa(&data)).await;
        }
        delete(scope, &*secret).await
    }

    async fn write_status(&self, status: &MqttClusterStatus) -> Result<(), Error> {
        let before = self.object.status.clone().unwrap_or_default();
        status_and_events::write_with_transient(
            self.scope,
            self.object,
            &before,
            status,
            &self.transient_types,
        )
        .await
    }

    async fn tell(&self, event: Event<'_>) {
        let Self { scope, object, cluster, .. } = *self;
        match event {
            Event::Issued(secret, reason) => {
                events::certificate_issued(scope, cluster, secret, reason).await;
            }
            Event::Rotated(news) => events::ca_rotation_step(scope, cluster, news).await,
            Event::Expiring(warning) => {
                // Events that differ in their note alone would be merged.
                let related = warning.location.as_ref().map(|place| ObjectReference {
                    kind: Some(place.kind.to_owned()),
                    field_path: Some(format!("data[{}]", place.entry)),
                    ..events::reference::<Secret>(&cluster.namespace, &place.name)
                });
                let reason = warning.stage.as_str();
                events::publish_warning(scope, object, related, reason, &warning.message).await;
            }
        }
    }

    fn unusable(&self, secret: &str, source: PkiError) -> Error {
        let is_given = self.cluster.authority_secret.as_deref() == Some(secret);
        match is_given && self.given(secret).is_none() {
            true => Error::AuthorityMissing { secret: secret.to_owned() },
            false => Error::Certificate { secret: secret.to_owned(), source },
        }
    }

    fn lost(&self, secret: &str, source: &PkiError, id: &str) -> Error {
        let (namespace, cluster) = (&self.key.namespace, &self.key.name);
        let rotation = serde_json::json!({"rotation": {"replaceLost": id}});
        let patch = serde_json::json!({"spec": {"tls": {"authority": rotation}}});
        // Kubernetes deletes a Secret whose owners are all gone.
        let put_back = format!(
            "back, without its ownerReferences if the MqttCluster or its volumes have since been \
             recreated: kubectl -n {namespace} replace --force -f {secret}.yaml"
        );
        let confirm =
            format!("kubectl -n {namespace} patch mqttcluster {cluster} --type=merge -p '{patch}'");
        Error::CaLost { secret: secret.into(), problem: describe_loss(source, &put_back, &confirm) }
    }

    fn retained_external_ca(&self) -> Option<SecretData> {
        ca_retention::retained_external_ca(self.scope, self.key, self.cluster)
            .as_deref()
            .map(data_of)
    }

    fn has_volumes_of_a_ca(&self) -> bool {
        let claims = volumes::claims_of(self.scope, self.key, &self.cluster.cluster_id);
        claims.iter().any(|claim| claim.authority.is_some())
    }

    fn has_volumes_of_an_enrolment_ca(&self) -> bool {
        volumes::had_enrolment_ca(self.scope, self.key, self.cluster)
    }
}

/// A Secret that the cluster controls, as the cache has it.
pub(crate) fn cluster_secret(
    scope: &Scope,
    cluster: &ValidatedCluster,
    name: &str,
) -> Option<Arc<Secret>> {
    let secret = scope.caches.own_secrets.get(&ObjectRef::new(name).within(&cluster.namespace))?;
    ensure_controlled_by(&*secret, &cluster.uid).is_ok().then_some(secret)
}

/// The entries of a Secret.
pub(crate) fn data_of(secret: &Secret) -> SecretData {
    let data: Option<&BTreeMap<String, ByteString>> = secret.data.as_ref();
    data.into_iter().flatten().map(|(key, value)| (key.clone(), value.0.clone())).collect()
}
