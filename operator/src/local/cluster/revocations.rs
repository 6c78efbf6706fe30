//! Revocation in local mode: deleted users' certificates, a copy of the list, and the CRL file. IO.

use std::path::PathBuf;
use std::sync::Arc;

use broker_revocation::{List, Reason, Revocation};
use operator_api::{AccessObject as _, MqttUser};

use super::super::state_directory::write_private;
use super::{ClusterTask, now};
use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};
use crate::error_chain::with_causes;
use crate::reconcile::revocation::{
    CrlSchedule, add_revocations, certificates_in, is_serial_revoked, unlisted_key,
};

/// Pending revocations of deleted users' certificates. The file replaces a finalizer.
const PENDING: &str = "revoking.json";
const CRL: &str = "crl.pem";

impl ClusterTask {
    fn revocation_file(&self, name: &str) -> PathBuf {
        self.platform.state.path(format!("clusters/{}/{name}", self.scoped_name))
    }

    /// The CRL in PEM; empty without one.
    pub(super) fn published_crl(&self) -> String {
        std::fs::read_to_string(self.revocation_file(CRL)).unwrap_or_default()
    }

    /// The revocation list's copy, stored outside the cluster directory to survive a restore.
    fn saved_list_path(&self) -> PathBuf {
        self.platform.state.path(format!("revoked/{}.json", self.scoped_name))
    }

    fn saved_revocations(&self) -> Vec<Revocation> {
        let json = std::fs::read(self.saved_list_path()).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    /// All known revocations, available even before the brokers start.
    pub(super) fn known_revocations(&self) -> Arc<List> {
        let list = Arc::clone(self.revocations.replica.list());
        self.revocations
            .merge_schedule
            .all_revocations(list, self.cluster_id(), || self.saved_revocations())
    }

    /// Records the keys of users' revoked certificates before their Secrets change.
    fn revoke_keys(&mut self) {
        let list = self.revocations.replica.list();
        let keys = self.desired.users.iter().filter_map(|user| {
            let known =
                self.access_control.credentials.get(&user.key()).filter(|_| user.team().is_none());
            known.filter(|known| is_serial_revoked(known.certificate.as_ref(), list))?;
            unlisted_key(&self.platform.store.secret_of(user)?, list)
        });
        let keys: Vec<Revocation> = keys.collect();
        self.revocations.merge_schedule.queue_keys(keys);
    }

    /// Synchronises the copy with the brokers' revocation list.
    async fn merge_saved_list(&mut self, admin: &dyn BrokerAdmin, broker: &BrokerEndpoint) {
        let (version, known) = (self.cluster_id().to_owned(), &mut self.revocations);
        let Some(round) = known.merge_schedule.due_round(known.replica.list(), &version, now())
        else {
            return;
        };
        let kept = self.saved_revocations();
        let (merged, mut is_stored) = (round.merge(kept.clone()), true);
        if merged != kept
            && let Ok(json) = serde_json::to_vec(&merged)
            && let Err(error) = write_private(&self.saved_list_path(), &json)
        {
            self.print(&format!(
                "cannot save the revocations for a restore: {}",
                with_causes(&error)
            ));
            is_stored = false;
        }
        let outcome = round.push_missing(merged, is_stored, admin, broker).await;
        self.revocations.merge_schedule.record_outcome(outcome);
    }

    fn cluster_id(&self) -> &str {
        self.record.as_ref().map_or("", |record| &record.cluster_id)
    }

    /// Ignores entries from an earlier cluster of this name, whose users may be restored.
    fn pending_revocations(&self) -> Vec<Revocation> {
        let text = std::fs::read(self.revocation_file(PENDING)).unwrap_or_default();
        let pending = serde_json::from_slice::<(String, Vec<Revocation>)>(&text).ok();
        pending.filter(|(id, _)| id == self.cluster_id()).map(|(_, all)| all).unwrap_or_default()
    }

    /// `name` is the user's key. As on Kubernetes, a team's user has none.
    pub(super) fn certificates_of_user(&self, name: &str, reason: Reason) -> Vec<Revocation> {
        if name.contains('/') {
            return Vec::new();
        }
        let data = self.platform.store.secret(&self.namespace, &MqttUser::secret_name_of(name));
        data.map(|data| certificates_in(&data, reason)).unwrap_or_default()
    }

    /// Adds to the pending revocations. Returns whether they are stored.
    pub(super) fn queue_revocations(&self, mut all: Vec<Revocation>) -> bool {
        if all.is_empty() {
            return true;
        }
        all.extend(self.pending_revocations());
        let json = serde_json::to_vec(&(self.cluster_id(), all)).unwrap_or_default();
        let written = write_private(&self.revocation_file(PENDING), &json);
        if let Err(error) = &written {
            self.print(&format!(
                "cannot revoke the certificates of deleted users: {}",
                with_causes(error)
            ));
        }
        written.is_ok()
    }

    /// Sends pending revocations, refreshes the revocation list, and writes the CRL.
    pub(super) async fn sync_revocations(&mut self, admin: &dyn BrokerAdmin) {
        let source = self.access_control.driver().list_source().cloned();
        if let Some(source) = source
            && let Some(broker) = self.brokers.endpoint(&source.broker).cloned()
        {
            let pending = self.pending_revocations();
            if !pending.is_empty() && add_revocations(admin, &broker, &pending).await.is_ok() {
                // If removal fails, the next reconcile repeats the revocation, which is idempotent.
                let _ = std::fs::remove_file(self.revocation_file(PENDING));
            }
            let follower = &mut self.revocations.replica;
            if follower.is_due(source.list_version, now()) {
                follower.sync(admin, &broker, source.list_version, now()).await;
                if self.access_control.credentials.expire_revoked(follower.list()) {
                    self.certificates_at = None;
                    self.revoke_keys();
                }
            }
            if self.revocations.replica.list().fingerprint() == source.list_version {
                self.merge_saved_list(admin, &broker).await;
            }
        }
        self.write_crl().await;
    }

    async fn write_crl(&mut self) {
        let (path, revocation) =
            (self.revocation_file(CRL), &self.desired.cluster.spec.tls.revocation);
        let Some(spec) = revocation.as_ref().and_then(|revocation| revocation.crl.clone()) else {
            // Remove any existing CRL, which would become stale.
            let _ = std::fs::remove_file(&path);
            self.revocations.schedule = CrlSchedule::default();
            return;
        };
        let Some(authority) = self.certificates.authority.clone() else { return };
        let mut known = std::mem::take(&mut self.revocations);
        // Users and their Secrets change only with a compilation.
        let version = |_: &MqttUser| Some(self.access_control.compilations().to_string());
        let read = |user: &MqttUser, reason| self.certificates_of_user(&user.key(), reason);
        known.hold_suspended(&self.desired.users, version, read);
        known.orphaned = self.orphans.crl_holds();
        self.revocations = known;
        let Some(input) = self.revocations.due_crl(spec, authority, now()) else { return };
        let before = std::fs::read_to_string(&path).unwrap_or_default();
        let published = input.clone().sign(before.clone(), now()).await.and_then(|crls| {
            if crls.pem != before {
                write_private(&path, crls.pem.as_bytes()).map_err(|error| with_causes(&error))?;
            }
            Ok(crls)
        });
        if let Err(problem) = &published {
            self.print(&format!("cannot publish the CRL: {problem}"));
        }
        self.revocations.schedule.record_attempt(input, published.as_ref().ok(), now());
    }
}
