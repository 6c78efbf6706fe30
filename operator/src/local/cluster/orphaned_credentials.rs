//! Keeps the credentials of deleted users in the state directory, and expires them. IO.

use std::collections::HashSet;

use broker_revocation::Reason;
use operator_api::latest::{AccessObject as _, MqttUser};
use operator_core::cluster::ValidatedCluster;
use operator_core::user::orphaned::{self, Orphan, Step};

use super::super::backup_request_files::reread_path;
use super::{ClusterTask, now};
use crate::error_chain::chain;

impl ClusterTask {
    /// Orphans the credentials of deleted users, before their Secrets are removed. Returns the keys
    /// of those that leave no orphan.
    pub(super) fn orphan<'a>(&mut self, mut keys: HashSet<&'a str>) -> HashSet<&'a str> {
        let Some(cluster) = self.cluster.as_ref().filter(|_| !keys.is_empty()) else { return keys };
        let all = || self.desired.users.iter().map(|user| &**user);
        let deleted = all().filter(|user| keys.contains(&*user.key())).map(|user| MqttUser {
            status: self.statuses.users.get(&*user.key()).cloned(),
            ..user.clone()
        });
        let deleted = Vec::from_iter(deleted);
        let deleted = Vec::from_iter(&deleted);
        let room = self.orphans.get_or_insert_default().have_room(&deleted, all());
        let (store, mut usernames) = (&self.platform.store, Vec::new());
        for (user, _) in deleted.into_iter().zip(room).filter(|(_, has_room)| *has_room) {
            let certificates = self.certificates_of_user(&user.key(), Reason::CessationOfOperation);
            let data = store.secret_of(user).unwrap_or_default();
            let Some((name, orphan)) = Orphan::of(cluster, user, data, certificates, now()) else {
                continue;
            };
            if let Err(error) = store.write_secret(&self.namespace, &name, &orphan.secret_data()) {
                self.say(&format!("cannot keep a deleted user's credentials: {}", chain(&error)));
                continue;
            }
            keys.remove(&*user.key());
            if orphan.is_restorable(orphaned::retention(&cluster.broker_config), now()) {
                usernames.push(orphan.username);
            }
        }
        if !usernames.is_empty() {
            self.say(&orphaned::orphaned_note(&usernames));
        }
        self.orphans = None;
        keys
    }

    fn read_orphans(&mut self, cluster: &ValidatedCluster) {
        let orphans = self.platform.store.orphans(&self.namespace, &cluster.name);
        self.revocations.orphaned = orphans.holds();
        self.orphans = Some(orphans);
    }

    /// Notices the changes of `ctl orphans`, and expires and deletes the orphans that are due.
    pub(super) fn tend_orphans(&mut self, cluster: &ValidatedCluster) {
        if std::fs::remove_file(reread_path(&self.platform.state, &self.scoped_name)).is_ok() {
            self.permissions.credentials.expire_all();
            (self.orphans, self.certificates_at) = (None, None);
        }
        if self.orphans.is_none() {
            self.read_orphans(cluster);
        }
        let (store, now) = (&self.platform.store, now());
        let all = self.orphans.iter().flat_map(|orphans| &orphans.0);
        let due = all.filter_map(|(name, it)| Some((name.clone(), it.step(cluster, now)?)));
        let (mut revoked, mut deleted, mut is_changed) = (Vec::new(), Vec::new(), false);
        for (name, step) in due {
            match step {
                Step::Expire(rest) => {
                    // After a failure the step is still due.
                    is_changed |=
                        store.write_secret(&self.namespace, &name, &rest.secret_data()).is_ok();
                }
                Step::Delete(certificates) => {
                    revoked.extend(certificates);
                    deleted.push(name);
                }
            }
        }
        if !deleted.is_empty() && self.revoke_later(revoked) {
            deleted.iter().for_each(|name| store.remove_secret(&self.namespace, name));
            is_changed = true;
        }
        if is_changed {
            self.read_orphans(cluster);
        }
    }
}
