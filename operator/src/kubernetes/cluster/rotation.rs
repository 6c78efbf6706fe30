//! The authority of a cluster in its Secret, and the steps of its rotation. IO.

use broker_revocation::Reason;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::reflector::ObjectRef;
use operator_api::MqttUser;
use operator_api::cluster::AuthorityReport;
use operator_core::cluster::ValidatedCluster;
use operator_core::rollout::Observed;
use operator_pki::{Authority, Kept, News, SecretData, Stored, have_one_source, keep_authority};

use super::super::apply::{delete, ensure_controlled_by};
use super::super::backup::handover;
use super::super::error::{Error, kubernetes};
use super::super::scope::{ClusterKey, Scope};
use super::super::{events, rights};
use super::brokers::Prepared;
use super::certificates::{self, Certificates, data_of};
use super::copies::refresh_pods;
use super::dereference::given_secret;
use super::kept_authority::KeptAuthority;
use crate::pass::rotation::{Situation, report, secret_name, wish};

/// The annotation by which a pod that is behind makes the kubelet refresh its files.
const REFRESH_ANNOTATION: &str = "mqtt.dunlin.io/certificates-refreshed";
/// How often that is done. One time may be too early: the kubelet has caches of its own.
const REFRESH_SECONDS: i64 = 5;

/// Brings the authority's Secret up to date. Also returns why a user's Secret was not taken into use.
///
/// # Errors
/// There is no authority with keys, or it can't be stored.
pub(super) async fn keep(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    now: Timestamp,
) -> Result<(Authority, Option<Error>), Error> {
    let name = secret_name(cluster);
    let mut home = KeptAuthority::find(scope, key, cluster, &name).await?;
    let mut kept = decide(scope, key, cluster, &home, now).await?;
    // The cache may be behind the last step, and a step from there would undo it.
    if home.secret.is_some() && (kept.authority.is_rotating() || !holds(&home, &kept.authority)) {
        home = read_live(scope, key, cluster).await?;
        kept = decide(scope, key, cluster, &home, now).await?;
    }
    home.store_authority(scope, cluster, &kept.authority).await?;
    if let Some(reason) = &kept.issued {
        events::certificate_issued(scope, cluster, &name, reason).await;
    }
    for news in &kept.news {
        events::rotation(scope, cluster, news).await;
    }
    if cluster.authority_secret.is_none()
        && let Some(left) = cached_secret(scope, cluster, &cluster.names.ca_in_force_secret())
    {
        delete(scope, &left).await?;
    }
    let problem = kept.problem.map(|problem| error(scope, key, cluster, problem));
    Ok((kept.authority, problem))
}

/// Whether the Secret holds this authority. People may have added entries.
fn holds(home: &KeptAuthority, authority: &Authority) -> bool {
    let found = home.secret.as_ref().map(data_of).unwrap_or_default();
    authority.secret_data().iter().all(|(entry, content)| found.get(entry) == Some(content))
}

async fn read_live(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> Result<KeptAuthority, Error> {
    let name = secret_name(cluster);
    let live = scope.api::<Secret>(&key.namespace).get_opt(&name).await;
    let live = live.map_err(kubernetes::<Secret>("read", &key.namespace, &name))?;
    KeptAuthority::of(scope, key, cluster, live)
}

/// A Secret that the cluster controls, as the cache has it.
fn cached_secret(scope: &Scope, cluster: &ValidatedCluster, name: &str) -> Option<Secret> {
    let found = scope.caches.own_secrets.get(&ObjectRef::new(name).within(&cluster.namespace))?;
    ensure_controlled_by(&*found, &cluster.uid).is_ok().then(|| Secret::clone(&found))
}

async fn decide(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    home: &KeptAuthority,
    now: Timestamp,
) -> Result<Kept, Error> {
    let cached = |name: String| cached_secret(scope, cluster, &name).as_ref().map(data_of);
    let given = cluster.authority_secret.as_ref().and_then(|name| given_secret(scope, key, name));
    let found = home.secret.as_ref().map(data_of);
    let restored = handover::authority(scope, cluster, found.clone());
    let mut admin = None;
    let (own, in_force) = if cluster.authority_secret.is_none() {
        (restored, cached(cluster.names.ca_in_force_secret()))
    } else {
        // An archive brings back the intermediates below the same CA, and replaces no other CA.
        let fits = |restored: &SecretData| {
            found.as_ref() != Some(restored)
                && given.as_ref().is_some_and(|given| have_one_source(restored, given))
        };
        if found.is_none() {
            let name = cluster.names.admin_secret();
            admin = certificates::existing(scope, key, cluster, &name).await?;
        }
        (cached(cluster.names.ca_secret()), restored.filter(fits).or(found))
    };
    let stored = Stored { own: own.as_ref(), in_force: in_force.as_ref(), admin: admin.as_ref() };
    let wish = wish(cluster, given.as_ref(), is_founded(scope, key));
    keep_authority(stored, &wish, now).map_err(|source| error(scope, key, cluster, source))
}

fn is_founded(scope: &Scope, key: &ClusterKey) -> bool {
    let object = scope.caches.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
    object.is_none_or(|object| object.status.as_ref().is_some_and(|status| status.founded))
}

/// Names the Secret that a problem is about.
fn error(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    source: operator_pki::PkiError,
) -> Error {
    match cluster.authority_secret.clone().filter(|_| source.is_of_given_authority()) {
        Some(secret) if given_secret(scope, key, &secret).is_none() => {
            Error::AuthorityMissing { secret }
        }
        Some(secret) => Error::Certificate { secret, source },
        None => Error::Certificate { secret: secret_name(cluster), source },
    }
}

/// What a pass says of a rotation.
#[derive(Default)]
pub(super) struct Advanced {
    /// `status.authority`.
    pub(super) report: Option<AuthorityReport>,
    /// Whether something is about to change by itself.
    pub(super) is_busy: bool,
}

/// Takes the next step of a rotation if the brokers' reports allow it. The next pass issues what
/// follows from it. A failure is added to the problems of `certificates`.
pub(super) async fn advance(
    scope: &Scope,
    key: &ClusterKey,
    prepared: &Prepared,
    certificates: &mut Certificates,
    brokers: &[Observed],
) -> Advanced {
    let (cluster, authority) = (&*prepared.cluster, &*prepared.authority);
    // What is recalled of a damaged authority has no counters, unless it was rotating.
    let is_recalled = authority.client_authorities().is_empty();
    if authority.is_plain() && (cluster.rotation.is_unset() || is_recalled) {
        return Advanced::default();
    }
    let now = scope.now();
    let users =
        if authority.is_rotating() { rights::objects(scope, key).users } else { Vec::new() };
    let leaves = certificates.leaves.as_deref();
    let issued = |user: &MqttUser| rights::certificates(scope, user, Reason::Unspecified);
    let progress =
        Situation { cluster, authority, leaves, brokers, users: &users, issued: &issued }
            .advance(now);
    let progress = match progress {
        Ok(progress) => progress,
        Err(source) => {
            certificates.problems.push(error(scope, key, cluster, source));
            return Advanced::default();
        }
    };
    let answering = brokers.iter().filter(|broker| broker.status.is_ok());
    let mut behind: Vec<String> = answering.map(|broker| broker.name.clone()).collect();
    behind.retain(|name| progress.waiting_for.contains(name));
    let is_busy = progress.step.is_some() || !behind.is_empty();
    let moment = (now.as_second() / REFRESH_SECONDS * REFRESH_SECONDS).to_string();
    refresh_pods(scope, cluster, behind, REFRESH_ANNOTATION, &moment).await;
    if let Some((after, news)) = progress.step.as_ref().filter(|_| is_founded(scope, key)) {
        certificates.problems.extend(step(scope, key, prepared, after, news).await.err());
    }
    Advanced { report: Some(report(authority, &progress)), is_busy }
}

async fn step(
    scope: &Scope,
    key: &ClusterKey,
    prepared: &Prepared,
    after: &Authority,
    news: &News,
) -> Result<(), Error> {
    let cluster = &prepared.cluster;
    let home = read_live(scope, key, cluster).await?;
    // Somebody has changed it while the brokers were asked: the next pass starts from there.
    if !holds(&home, &prepared.authority) {
        return Ok(());
    }
    home.store_authority(scope, cluster, after).await?;
    events::rotation(scope, cluster, news).await;
    Ok(())
}
