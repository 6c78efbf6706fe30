//! The worker's revocation tasks: syncs and saves the revocation list, publishes the CRL, and
//! revokes the certificates of deleted users. IO, all in the background.

use std::sync::Arc;

use broker_revocation::{List, Reason, Revocation};
use operator_api::latest::{AccessObject as _, MqttCluster, MqttUser};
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
use super::enforce::any_ready;
use super::objects::Objects;
use super::revocation_store::RevocationStore;
use super::worker::Worker;
use crate::background::BackgroundTask;
use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};
use crate::reconcile::revocation::{
    self, CrlInput, CrlSchedule, Follower, MergeSchedule, Outcome, caught_up, certificates_of,
    is_listed, put_on_list, unlisted_key,
};

/// A worker's revocation state.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    pub(super) known: revocation::Revocations,
    following: BackgroundTask<Follower>,
    keeping: BackgroundTask<Outcome>,
    /// The mark of the list that the users' certificates were last compared with.
    compared: u64,
    publishing: BackgroundTask<CrlSchedule>,
    /// When a CRL that is no longer wanted may be deleted next, in Unix seconds.
    withdraw_at: i64,
}

impl Revocations {
    /// The newest list, and whether it has changed since the last call.
    pub(super) fn take_list(&mut self) -> (Arc<List>, bool) {
        self.take_outcomes();
        let list = Arc::clone(self.known.follower.list());
        let is_news = std::mem::replace(&mut self.compared, list.mark()) != self.compared;
        (list, is_news)
    }

    /// Notes the keys of users' revoked certificates, before their Secrets change. A deletion revokes
    /// no key.
    pub(super) fn owe_keys(&mut self, scope: &Scope, users: &[Arc<MqttUser>], list: &List) {
        let revoked = users.iter().filter(|user| {
            let report = user.status.as_ref().and_then(|status| status.certificate.as_ref());
            user.metadata.deletion_timestamp.is_none() && is_listed(report, list)
        });
        self.known.keeper.owe(revoked.filter_map(|user| unlisted_key(&secret(scope, user)?, list)));
    }

    fn take_outcomes(&mut self) {
        if let Some(outcome) = self.keeping.ended() {
            self.known.keeper.note(outcome);
        }
        if let Some(follower) = self.following.ended() {
            self.known.follower = follower;
        }
        if let Some(schedule) = self.publishing.ended() {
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
pub(super) struct KeyCheck {
    list: Arc<List>,
    keeper: MergeSchedule,
    place: RevocationStore,
    broker: Option<BrokerEndpoint>,
}

impl KeyCheck {
    /// Falls back to the worker's list and the saved copy if the brokers do not respond.
    pub(super) async fn list(self, scope: &Scope, admin: &dyn BrokerAdmin) -> Arc<List> {
        let fresh = match &self.broker {
            Some(broker) => caught_up(&self.list, admin, broker).await.ok().flatten(),
            None => None,
        };
        let (list, place) = (fresh.map_or(self.list, Arc::new), self.place);
        self.keeper.complete(list, &place.version(scope), || place.read(scope))
    }
}

/// Whether a user's next certificate may reuse an existing key.
fn keeps_key(user: &MqttUser) -> bool {
    issuer_of(user).is_some()
        || user.spec.authentication.x509.is_some() && user.given_secret().is_some()
}

/// The leader and the mark of its list.
fn source(
    scope: &Scope,
    prepared: &PreparedCluster,
    driver: &Driver,
) -> Option<(BrokerEndpoint, u64)> {
    let source = driver.list_source()?;
    let ordinal = prepared.cluster.names.ordinal(&source.broker)?;
    Some((endpoint(scope, &prepared.cluster, ordinal)?, source.mark))
}

impl Worker {
    /// `None` if the batch signs only new keys.
    pub(super) fn key_check(
        &self,
        prepared: &PreparedCluster,
        batch: &[DueUser],
    ) -> Option<KeyCheck> {
        let (scope, known) = (&*self.scope, &self.revocations.known);
        let leader = source(scope, prepared, &self.driver).map(|source| source.0);
        batch.iter().any(|due| keeps_key(&due.user)).then(|| KeyCheck {
            list: Arc::clone(known.follower.list()),
            keeper: known.keeper.clone(),
            place: RevocationStore::of(&self.scope, &prepared.cluster),
            broker: leader.or_else(|| any_ready(scope, prepared)),
        })
    }

    /// Starts merging the saved copy and the brokers' list, if due.
    pub(super) fn keep_revocations(&mut self, prepared: &PreparedCluster) {
        let Some((broker, mark)) = source(&self.scope, prepared, &self.driver) else { return };
        let Revocations { known, keeping, .. } = &mut self.revocations;
        let list = known.follower.list();
        if !keeping.is_free() || !self.driver.can_revoke() || list.mark() != mark {
            return;
        }
        let (scope, admin) = (Arc::clone(&self.scope), Arc::clone(&prepared.admin));
        let place = RevocationStore::of(&self.scope, &prepared.cluster);
        let Some(round) = known.keeper.due(list, &place.version(&scope), scope.now()) else {
            return;
        };
        keeping.begin(&self.permits.writes, &self.wake, async move {
            let merged = round.merge(place.read(&scope));
            let stored = place.write(&scope, &merged).await;
            if let Err(error) = &stored {
                tracing::warn!(
                    error = error.chain(),
                    "cannot save the revocations for a later restore"
                );
            }
            round.finish(merged, stored.is_ok(), &*admin, &broker).await
        });
    }

    /// Starts reading the revocation list and publishing the CRL, if due.
    pub(super) fn tend_revocations(
        &mut self,
        cluster: &Arc<MqttCluster>,
        prepared: &PreparedCluster,
        objects: &Objects,
    ) {
        let (state, now) = (&mut self.revocations, self.scope.now());
        state.take_outcomes();
        if state.following.is_free()
            && let Some((broker, mark)) = source(&self.scope, prepared, &self.driver)
            && state.known.follower.is_due(mark, now)
        {
            let (mut follower, admin) = (state.known.follower.clone(), Arc::clone(&prepared.admin));
            state.following.begin(&self.permits.writes, &self.wake, async move {
                follower.follow(&*admin, &broker, mark, now).await;
                follower
            });
        }
        if !state.publishing.is_free() {
            return;
        }
        let spec = cluster.spec.tls.revocation.as_ref().and_then(|spec| spec.crl.clone());
        let (scope, cluster) = (Arc::clone(&self.scope), Arc::clone(cluster));
        let Some(spec) = spec else {
            if now.as_second() >= state.withdraw_at && crl::is_published(&scope, &cluster) {
                state.withdraw_at = now.as_second() + 10;
                state.publishing.begin(&self.permits.writes, &self.wake, withdraw(scope, cluster));
            }
            return;
        };
        let version = |user: &MqttUser| scope.caches.own_secrets.version(&own_secret(user));
        let read = |user: &MqttUser, reason| certificates(&scope, user, reason);
        state.known.hold(&objects.users, version, read);
        if let Some(input) = state.known.due_crl(spec, Arc::clone(&prepared.authority), now) {
            state.publishing.begin(
                &self.permits.writes,
                &self.wake,
                publish(scope, cluster, input),
            );
        }
    }

    /// The revoker for deleted users; `None` if the brokers have no revocation list.
    pub(super) fn revoker(&self, prepared: &PreparedCluster) -> Option<Revoker> {
        let broker = source(&self.scope, prepared, &self.driver).map(|source| source.0);
        self.driver.can_revoke().then(|| Revoker { admin: Arc::clone(&prepared.admin), broker })
    }
}

async fn publish(scope: Arc<Scope>, cluster: Arc<MqttCluster>, input: CrlInput) -> CrlSchedule {
    let (now, mut schedule) = (scope.now(), CrlSchedule::default());
    let published = crl::publish(&scope, &cluster, input.clone(), now).await;
    if let Err(problem) = &published {
        tracing::warn!(problem, "cannot publish the CRL");
        let note = format!("cannot publish the CRL: {problem}");
        events::warning(&scope, &*cluster, None, "CrlNotPublished", &note).await;
    }
    schedule.note(input, published.as_ref().ok(), now);
    schedule
}

async fn withdraw(scope: Arc<Scope>, cluster: Arc<MqttCluster>) -> CrlSchedule {
    if let Err(error) = crl::withdraw(&scope, &cluster).await {
        tracing::warn!(error = error.chain(), "cannot delete the CRL");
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
        if !self.put_on_list(&all).await {
            leaving.retain(|user| of(user).is_empty());
        }
    }

    /// Returns whether it succeeded.
    pub(super) async fn put_on_list(&self, all: &[Revocation]) -> bool {
        let Some(broker) = &self.broker else { return all.is_empty() };
        let revoked = put_on_list(&*self.admin, broker, all).await;
        if let Err(error) = &revoked {
            tracing::warn!(
                error = error.chain(),
                "cannot revoke the certificates of deleted users yet"
            );
        }
        revoked.is_ok()
    }
}
