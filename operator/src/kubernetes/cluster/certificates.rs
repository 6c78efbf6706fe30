//! The certificates of a cluster in Secrets: kept while they serve, issued where they don't. IO.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::{TrustAnchors, metadata};
use operator_core::cluster::names::REPLICAS_MAX;
use operator_pki::{Authority, Ensured, LeafRequest, Purpose, SecretData, ensure_leaf};

use super::super::apply::{apply, ensure_controlled_by};
use super::super::error::Error;
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::{dereference, rotation};

/// The certificates of a cluster.
pub(super) struct Certificates {
    /// Who issues them; without its keys while those can't be used. `None` when nothing is known of
    /// it.
    pub(super) authority: Option<Authority>,
    /// The operator's own certificate for the admin API; `None` when there is none.
    pub(super) admin: Option<SecretData>,
    /// The certificates of the brokers and the operator, PEM; `None` unless every Secret is up to
    /// date, and the authority can be written.
    pub(super) leaves: Option<Vec<String>>,
    /// What is wrong; what is there already stays in use.
    pub(super) problems: Vec<Error>,
}

/// Brings every Secret with certificates up to date, as far as that can be done.
pub(super) async fn ensure(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    now: Timestamp,
) -> Certificates {
    let mut problems = Vec::new();
    let mut of_given = None;
    let authority = match rotation::keep(scope, key, cluster, now).await {
        Ok((authority, problem)) => {
            of_given = problem;
            Some(authority)
        }
        Err(problem) => {
            problems.push(problem);
            authority_in_force(scope, cluster)
        }
    };
    let Some(authority) = authority else {
        return Certificates { authority: None, admin: None, leaves: None, problems };
    };
    let issuer = Issuer { scope, key, cluster, authority: &authority, now };
    let brokers = dereference::running(scope, key, cluster).max(cluster.replicas);
    let mut stored = Vec::new();
    for (secret, request) in leaves(cluster, brokers) {
        match issuer.leaf(&secret, &request).await {
            Ok(data) => stored.push(data),
            Err(problem) => problems.push(problem),
        }
    }
    let request = LeafRequest::admin("mqtt-operator", cluster.leaf_lifetime);
    let secret = cluster.names.admin_secret();
    let admin = match issuer.leaf(&secret, &request).await {
        Ok(admin) => Some(admin),
        Err(problem) => {
            problems.push(problem);
            existing(scope, key, cluster, &secret).await.ok().flatten()
        }
    };
    let bundle = SecretData::from([("ca.crt".into(), authority.root_bundle_pem().into_bytes())]);
    let name = cluster.names.ca_bundle_secret();
    problems.extend(store(scope, key, cluster, name, "Opaque", &bundle).await.err());
    let leaves = stored.iter().chain(&admin).map(crate::pass::rotation::leaf_pem);
    let leaves = problems.is_empty().then(|| leaves.collect());
    problems.splice(0..0, of_given);
    problems.extend(forget_peers(scope, key, cluster, brokers).await.err());
    Certificates { authority: Some(authority), admin, leaves, problems }
}

/// The certificates that brokers show, with the Secrets that hold them.
fn leaves(cluster: &ValidatedCluster, brokers: u16) -> Vec<(String, LeafRequest)> {
    let (names, lifetime) = (&cluster.names, cluster.leaf_lifetime);
    let server = LeafRequest::server(&cluster.name, cluster.server_names.clone(), lifetime);
    let peers = (0..brokers).map(|ordinal| {
        let broker = names.broker(ordinal);
        let request = LeafRequest::peer(&broker, &cluster.cluster_id, Vec::new(), lifetime);
        (names.peer_secret(ordinal), request)
    });
    std::iter::once((names.server_secret(), server)).chain(peers).collect()
}

/// What the brokers are told of their authority.
pub(super) fn trust(authority: &Authority) -> TrustAnchors {
    TrustAnchors {
        root: authority.root_bundle_pem(),
        client: authority.trust_bundle_pem(Purpose::Client),
        admin: authority.trust_bundle_pem(Purpose::Admin),
        peer: authority.trust_bundle_pem(Purpose::Peer),
        server: authority.trust_bundle_pem(Purpose::Server),
        record: authority.public_record(),
    }
}

/// What the brokers were last told of their authority: it recognises what was issued and issues
/// nothing.
fn authority_in_force(scope: &Scope, cluster: &ValidatedCluster) -> Option<Authority> {
    let at = ObjectRef::new(&cluster.names.config_map()).within(&cluster.namespace);
    let config_map = scope.caches.config_maps.get(&at)?;
    if !config_map.owner_references().iter().any(|owner| owner.uid == cluster.uid) {
        return None;
    }
    let trust = TrustAnchors::of(&config_map)?;
    if let Some(record) = &trust.record {
        return Authority::from_public_record(record);
    }
    let certificates = [
        ("root.crt", trust.root),
        ("client.crt", trust.client),
        ("admin.crt", trust.admin),
        ("peer.crt", trust.peer),
        ("server.crt", trust.server),
    ];
    let certificates = certificates.map(|(name, pem)| (name.to_owned(), pem)).into();
    Authority::without_keys(&certificates).ok()
}

/// Issues the leaf certificates of one cluster.
struct Issuer<'a> {
    scope: &'a Scope,
    key: &'a ClusterKey,
    cluster: &'a ValidatedCluster,
    authority: &'a Authority,
    now: Timestamp,
}

impl Issuer<'_> {
    async fn leaf(&self, secret: &str, request: &LeafRequest) -> Result<SecretData, Error> {
        let Self { scope, key, cluster, .. } = *self;
        let existing = existing(scope, key, cluster, secret).await?;
        let ensured = ensure_leaf(existing.as_ref(), self.authority, request, self.now)
            .map_err(|source| Error::Certificate { secret: secret.to_owned(), source })?;
        let data = ensured.value().secret_data();
        if let Ensured::Issued { reason, .. } = &ensured {
            store(scope, key, cluster, secret.to_owned(), "kubernetes.io/tls", &data).await?;
            events::certificate_issued(scope, cluster, secret, reason).await;
        }
        Ok(data)
    }
}

/// What a Secret of ours holds. The cache may be behind a Secret that was just written, and issuing
/// anew over it would be harm, so one that is not in the cache is asked for. One that is not the
/// cluster's own is never read: its maker would be trusted by every broker.
pub(super) async fn existing(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    name: &str,
) -> Result<Option<SecretData>, Error> {
    let found = find(scope, key, name).await?;
    if let Some(found) = &found {
        ensure_controlled_by(found, &cluster.uid)?;
    }
    Ok(found.as_ref().map(data_of))
}

/// A Secret, whosever it is.
pub(super) async fn find(
    scope: &Scope,
    key: &ClusterKey,
    name: &str,
) -> Result<Option<Secret>, Error> {
    let at = ObjectRef::new(name).within(&key.namespace);
    if let Some(secret) = scope.caches.own_secrets.get(&at) {
        return Ok(Some(Secret::clone(&secret)));
    }
    let found = scope.api::<Secret>(&key.namespace).get_opt(name).await;
    found.map_err(super::super::error::kubernetes::<Secret>("read", &key.namespace, name))
}

/// A Secret of the cluster as it is built.
pub(super) fn secret(
    cluster: &ValidatedCluster,
    name: String,
    type_: &str,
    data: &SecretData,
) -> Secret {
    Secret {
        metadata: metadata(cluster, name),
        type_: Some(type_.to_owned()),
        data: Some(data.iter().map(|(k, v)| (k.clone(), ByteString(v.clone()))).collect()),
        ..Secret::default()
    }
}

pub(super) async fn store(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    name: String,
    type_: &str,
    data: &SecretData,
) -> Result<(), Error> {
    let at = ObjectRef::new(&name).within(&key.namespace);
    let live = scope.caches.own_secrets.get(&at);
    apply(scope, &secret(cluster, name, type_, data), live.as_deref()).await.map(drop)
}

/// Deletes the Secrets of brokers that are not wanted and not running any more.
async fn forget_peers(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    brokers: u16,
) -> Result<(), Error> {
    for ordinal in brokers..REPLICAS_MAX {
        let pod = ObjectRef::new(&cluster.names.broker(ordinal)).within(&key.namespace);
        let secret = ObjectRef::new(&cluster.names.peer_secret(ordinal)).within(&key.namespace);
        if scope.caches.pods.get(&pod).is_none()
            && let Some(secret) = scope.caches.own_secrets.get(&secret)
        {
            super::super::apply::delete(scope, &*secret).await?;
        }
    }
    Ok(())
}

/// The entries of a Secret.
pub(crate) fn data_of(secret: &Secret) -> SecretData {
    let data: Option<&BTreeMap<String, ByteString>> = secret.data.as_ref();
    data.into_iter().flatten().map(|(key, value)| (key.clone(), value.0.clone())).collect()
}
