//! The worker's revocation tasks: syncs and saves the revocation list, publishes the CRL, and
//! revokes the certificates of deleted users. IO, all in the background.

use std::sync::Arc;

use broker_revocation::{List, Reason, Revocation};
use operator_api::{AccessObject as _, MqttCluster, MqttUser};
use operator_core::access_control::Driver;
use operator_core::user::SecretData;

use super::super::apply::ensure_controlled_by;
use super::super::cluster::admin_client_registry::{PreparedCluster, endpoint};
use super::super::cluster::data_of;
use super::super::events;
use super::super::scope::Scope;
use super::cert_manager::issuer_of;
use super::credential_tracker::{DueUser, own_secret};
use super::crl;
use super::enforce::find_ready_broker;
use super::objects::{Objects, cluster_of};
use super::revocation_store::RevocationStore;
use super::worker::Worker;
use crate::background::BackgroundTask;
use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};
use crate::reconcile::revocation::{
    self, CrlInput, CrlSchedule, Follower, MergeSchedule, Outcome, add_revocations,
    certificates_of, fetch_current_list, is_serial_revoked, unlisted_key,
};

/// A worker's revocation state.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    pub(super) known: revocation::Revocations,
    sync_task: BackgroundTask<Follower>,
    merge_task: BackgroundTask<Outcome>,
    /// The mark of the list that the users' certificates were last compared with.
    compared_version: u64,
    publish_task: BackgroundTask<CrlSchedule>,
    /// When a CRL that is no longer wanted may be deleted next, in Unix seconds.
    withdraw_at: i64,
}

impl Revocations {
    /// The newest list, and whether it has changed since the last call.
    pub(super) fn take_list(&mut self) -> (Arc<List>, bool) {
        self.collect_task_results();
        let list = Arc::clone(self.known.replica.list());
        let is_news = std::mem::replace(&mut self.compared_version, list.fingerprint())
            != self.compared_version;
        (list, is_news)
    }

    /// Notes the keys of users' revoked certificates, before their Secrets change. A deletion revokes
    /// no key.
    pub(super) fn revoke_keys(&mut self, scope: &Scope, users: &[Arc<MqttUser>], list: &List) {
        let revoked = users.iter().filter(|user| {
            let report = user.status.as_ref().and_then(|status| status.certificate.as_ref());
            user.metadata.deletion_timestamp.is_none() && is_serial_revoked(report, list)
        });
        self.known
            .merge_schedule
            .queue_keys(revoked.filter_map(|user| unlisted_key(&secret(scope, user)?, list)));
    }

    fn collect_task_results(&mut self) {
        if let Some(outcome) = self.merge_task.take_result() {
            self.known.merge_schedule.record_outcome(outcome);
        }
        if let Some(follower) = self.sync_task.take_result() {
            self.known.replica = follower;
        }
        if let Some(schedule) = self.publish_task.take_result() {
            self.known.schedule = schedule;
        }
    }
}

/// The data of a user's Secret, which is trusted only if the user is its controller, and is in the
/// cluster's namespace.
fn secret(scope: &Scope, user: &MqttUser) -> Option<SecretData> {
    let uid = user.metadata.uid.as_deref().unwrap_or_default();
    let secret = scope.caches.own_secrets.get(&own_secret(user))?;
    ensure_controlled_by(&*secret, uid)
        .ok()
        .filter(|()| user.team().is_none())
        .map(|()| data_of(&secret))
}

/// The certificates of a user.
pub(crate) fn certificates(scope: &Scope, user: &MqttUser, reason: Reason) -> Vec<Revocation> {
    certificates_of(user, secret(scope, user).as_ref(), reason)
}

/// Fetches all revocations just before keys are signed. The worker's own list may be stale, unread,
/// or from an archive.
pub(super) struct RevokedKeyCheck {
    list: Arc<List>,
    merge_schedule: MergeSchedule,
    store: RevocationStore,
    broker: Option<BrokerEndpoint>,
}

impl RevokedKeyCheck {
    /// Falls back to the worker's list and the saved copy if the brokers do not respond.
    pub(super) async fn fetch_list(self, scope: &Scope, admin: &dyn BrokerAdmin) -> Arc<List> {
        let fresh = match &self.broker {
            Some(broker) => fetch_current_list(&self.list, admin, broker).await.ok().flatten(),
            None => None,
        };
        let (list, place) = (fresh.map_or(self.list, Arc::new), self.store);
        self.merge_schedule.all_revocations(list, &place.version(scope), || place.read(scope))
    }
}

/// Whether a user's next certificate may reuse an existing key.
fn may_reuse_key(user: &MqttUser) -> bool {
    issuer_of(user).is_some()
        || user.spec.authentication.x509.is_some() && user.given_secret().is_some()
}

/// The leader and the mark of its list.
fn list_source(
    scope: &Scope,
    prepared: &PreparedCluster,
    driver: &Driver,
) -> Option<(BrokerEndpoint, u64)> {
    let source = driver.list_source()?;
    let ordinal = prepared.cluster.names.ordinal(&source.broker)?;
    Some((endpoint(scope, &prepared.cluster, ordinal)?, source.list_version))
}

impl Worker {
    /// `None` if the batch signs only new keys.
    pub(super) fn key_check(
        &self,
        prepared: &PreparedCluster,
        batch: &[DueUser],
    ) -> Option<RevokedKeyCheck> {
        let (scope, known) = (&*self.scope, &self.revocations.known);
        let leader = list_source(scope, prepared, &self.driver).map(|source| source.0);
        batch.iter().any(|due| may_reuse_key(&due.user)).then(|| RevokedKeyCheck {
            list: Arc::clone(known.replica.list()),
            merge_schedule: known.merge_schedule.clone(),
            store: RevocationStore::of(&self.scope, &prepared.cluster),
            broker: leader.or_else(|| find_ready_broker(scope, prepared)),
        })
    }

    /// Starts merging the saved copy and the brokers' list, if due.
    pub(super) fn start_revocation_merge(&mut self, prepared: &PreparedCluster) {
        let Some((broker, mark)) = list_source(&self.scope, prepared, &self.driver) else {
            return;
        };
        let Revocations { known, merge_task, .. } = &mut self.revocations;
        let list = known.replica.list();
        if !merge_task.is_idle() || list.fingerprint() != mark {
            return;
        }
        let (scope, admin) = (Arc::clone(&self.scope), Arc::clone(&prepared.admin));
        let place = RevocationStore::of(&self.scope, &prepared.cluster);
        let Some(round) = known.merge_schedule.due_round(list, &place.version(&scope), scope.now())
        else {
            return;
        };
        merge_task.start(&self.permits.writes, &self.wake, async move {
            let merged = round.merge(place.read(&scope));
            let stored = place.write(&scope, &merged).await;
            if let Err(error) = &stored {
                tracing::warn!(
                    error = error.causes(),
                    "cannot save the revocations for a later restore"
                );
            }
            round.push_missing(merged, stored.is_ok(), &*admin, &broker).await
        });
    }

    /// Starts reading the revocation list and publishing the CRL, if due.
    pub(super) fn start_revocation_sync(
        &mut self,
        cluster: &Arc<MqttCluster>,
        prepared: &PreparedCluster,
        objects: &Objects,
    ) {
        let (state, now) = (&mut self.revocations, self.scope.now());
        state.collect_task_results();
        if state.sync_task.is_idle()
            && let Some((broker, mark)) = list_source(&self.scope, prepared, &self.driver)
            && state.known.replica.is_due(mark, now)
        {
            let (mut follower, admin) = (state.known.replica.clone(), Arc::clone(&prepared.admin));
            state.sync_task.start(&self.permits.writes, &self.wake, async move {
                follower.sync(&*admin, &broker, mark, now).await;
                follower
            });
        }
        if !state.publish_task.is_idle() {
            return;
        }
        let spec = cluster.spec.tls.revocation.as_ref().and_then(|spec| spec.crl.clone());
        let (scope, cluster) = (Arc::clone(&self.scope), Arc::clone(cluster));
        let Some(spec) = spec else {
            if now.as_second() >= state.withdraw_at && crl::is_published(&scope, &cluster) {
                state.withdraw_at = now.as_second() + 10;
                state.publish_task.start(
                    &self.permits.writes,
                    &self.wake,
                    delete_crl(scope, cluster),
                );
            }
            return;
        };
        let version = |user: &MqttUser| scope.caches.own_secrets.version(&own_secret(user));
        let read = |user: &MqttUser, reason| certificates(&scope, user, reason);
        state.known.hold_suspended(&objects.users, version, read);
        if let Some(input) = state.known.due_crl(spec, Arc::clone(&prepared.authority), now) {
            state.publish_task.start(
                &self.permits.writes,
                &self.wake,
                publish(scope, cluster, input),
            );
        }
    }

    /// The revoker for deleted users; `None` if the cluster has never had clients.
    pub(super) fn revoker(&self, prepared: &PreparedCluster) -> Option<Revoker> {
        let broker = list_source(&self.scope, prepared, &self.driver).map(|source| source.0);
        let cluster = cluster_of(&self.scope, &self.key);
        let is_bootstrapped =
            cluster.is_some_and(|it| it.status.as_ref().is_some_and(|it| it.founded));
        is_bootstrapped.then(|| Revoker { admin: Arc::clone(&prepared.admin), broker })
    }
}

async fn publish(scope: Arc<Scope>, cluster: Arc<MqttCluster>, input: CrlInput) -> CrlSchedule {
    let (now, mut schedule) = (scope.now(), CrlSchedule::default());
    let published = crl::publish(&scope, &cluster, input.clone(), now).await;
    if let Err(problem) = &published {
        tracing::warn!(problem, "cannot publish the CRL");
        let note = format!("cannot publish the CRL: {problem}");
        events::publish_warning(&scope, &*cluster, None, "CrlNotPublished", &note).await;
    }
    schedule.record_attempt(input, published.as_ref().ok(), now);
    schedule
}

async fn delete_crl(scope: Arc<Scope>, cluster: Arc<MqttCluster>) -> CrlSchedule {
    if let Err(error) = crl::delete_crl(&scope, &cluster).await {
        tracing::warn!(error = error.causes(), "cannot delete the CRL");
    }
    CrlSchedule::default()
}

/// Revokes the certificates of deleted users.
pub(super) struct Revoker {
    admin: Arc<dyn BrokerAdmin>,
    /// `None` without a leader.
    broker: Option<BrokerEndpoint>,
}

impl Revoker {
    /// On failure, users with certificates are removed from `leaving`, because deleting them would
    /// also delete their Secrets.
    pub(super) async fn revoke(&self, scope: &Scope, leaving: &mut Vec<Arc<MqttUser>>) {
        let of = |user: &Arc<MqttUser>| certificates(scope, user, Reason::CessationOfOperation);
        let all: Vec<Revocation> = leaving.iter().flat_map(of).collect();
        if !self.add_revocations(&all).await {
            leaving.retain(|user| of(user).is_empty());
        }
    }

    /// Returns whether it succeeded.
    pub(super) async fn add_revocations(&self, all: &[Revocation]) -> bool {
        let Some(broker) = &self.broker else { return all.is_empty() };
        let revoked = add_revocations(&*self.admin, broker, all).await;
        if let Err(error) = &revoked {
            tracing::warn!(
                error = error.with_causes(),
                "cannot revoke the certificates of deleted users yet"
            );
        }
        revoked.is_ok()
    }
}
