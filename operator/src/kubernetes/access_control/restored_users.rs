//! Tracks a restored cluster's users until their MqttUsers have claimed their credentials. IO.

use std::sync::Arc;

use operator_api::{MqttCluster, MqttUser};
use operator_core::backup::{ExpectedUser, IdentityImport};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::adoption::awaits_user;
use operator_core::policy::Teams;

use super::super::backup::job_secret_transfer;
use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::data_of;
use super::super::scope::Scope;
use super::credential_tracker::{AllCredentials, Credentials};
use super::objects::Objects;

/// A worker's view of a restore.
#[derive(Default)]
pub(super) struct Restored {
    pub(super) identity_import: Option<Arc<IdentityImport>>,
    /// The users in the Secrets that Velero restored ahead of their MqttUsers, sorted.
    awaited: Vec<ExpectedUser>,
    /// The first policy must wait, because users would lack their credentials in it.
    pub(super) is_held: bool,
    /// The brokers have, or will get, a policy from a backup, and none has replaced it yet.
    is_in_progress: bool,
}

fn is_bootstrapped(cluster: &MqttCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.founded)
}

fn is_terminating(user: &MqttUser) -> bool {
    user.metadata.deletion_timestamp.is_some()
}

fn awaited_users(scope: &Scope, cluster: &ValidatedCluster, teams: &Teams) -> Vec<ExpectedUser> {
    let is_used = |namespace: &str| namespace == cluster.namespace || teams.admits(namespace);
    let orphans = scope.caches.own_secrets.orphans(&cluster.name, is_used).into_iter();
    let names = orphans.filter(|it| awaits_user(&it.metadata, scope.now())).filter_map(|secret| {
        let username = String::from_utf8(data_of(&secret).remove("username")?).ok()?;
        let team = Some(secret.metadata.namespace?).filter(|it| *it != cluster.namespace);
        Some(ExpectedUser { team, username })
    });
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

impl Restored {
    /// Reads the state of the restore from the caches. Returns whether it has changed.
    pub(super) fn refresh(
        &mut self,
        scope: &Scope,
        cluster: &MqttCluster,
        prepared: &PreparedCluster,
        teams: &Teams,
    ) -> bool {
        let awaited =
            std::mem::replace(&mut self.awaited, awaited_users(scope, &prepared.cluster, teams));
        let before = std::mem::replace(
            &mut self.identity_import,
            job_secret_transfer::import_for_users(scope, prepared),
        );
        let is_awaited = prepared.cluster.awaits_backup && !is_bootstrapped(cluster);
        self.is_in_progress |= is_awaited || self.is_completion_pending();
        before.as_ref().map(Arc::as_ptr) != self.identity_import.as_ref().map(Arc::as_ptr)
            || awaited != self.awaited
    }

    /// The users that keep their sessions without an MqttUser.
    pub(super) fn expected_users(&self) -> impl Iterator<Item = ExpectedUser> {
        self.identity_import
            .iter()
            .flat_map(|open| open.unclaimed_users())
            .chain(self.awaited.iter().cloned())
    }

    /// Rejects teams' users that have the username of an expected user of the owner.
    pub(super) fn reserve_usernames(&self, objects: &mut Objects) {
        let owners = Vec::from_iter(self.expected_users().filter(|user| user.team.is_none()));
        let usernames = owners.iter().map(|user| &*user.username);
        objects
            .rejected
            .users
            .extend(objects.teams.reject_name_clashes(usernames, &mut objects.users));
    }

    /// Whether the end of a restore has yet to be recorded.
    pub(super) fn is_completion_pending(&self) -> bool {
        self.identity_import.as_ref().is_some_and(|handover| handover.restored_at.is_none())
    }

    /// Decides whether the compiled policy may replace the restored one.
    pub(super) fn update_policy_hold(&mut self, objects: &Objects, all: &AllCredentials) {
        self.is_held = self.is_in_progress && self.is_issuing(objects, all);
    }

    fn issued<'a>(&self, user: &MqttUser, all: &'a AllCredentials) -> Option<&'a Credentials> {
        all.up_to_date(user)
            .filter(|known| known.inputs.matches_import(self.identity_import.as_deref()))
    }

    fn is_issuing(&self, objects: &Objects, all: &AllCredentials) -> bool {
        objects.users.iter().any(|user| !is_terminating(user) && self.issued(user, all).is_none())
    }

    /// The brokers enforce the compiled policy. Users with their credentials leave the handover.
    pub(super) async fn on_enforced(
        &mut self,
        scope: &Scope,
        cluster: &MqttCluster,
        prepared: &PreparedCluster,
        objects: &Objects,
        all: &AllCredentials,
    ) {
        self.is_in_progress = self.is_held;
        let Some(open) = &self.identity_import else { return };
        if !is_bootstrapped(cluster) || self.is_issuing(objects, all) {
            return;
        }
        let settled = {
            let claimed = objects.users.iter().map(|user| &**user).filter(|user| {
                is_terminating(user)
                    || self.issued(user, all).is_some_and(|known| known.problem.is_none())
            });
            open.after_enforcement(&prepared.cluster, claimed, scope.now())
        };
        if let Some(settled) = settled {
            job_secret_transfer::record_and_report(scope, cluster, &prepared.cluster, &settled)
                .await;
        }
    }
}
