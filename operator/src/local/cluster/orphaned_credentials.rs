//! Keeps the credentials of deleted users in the state directory, and expires them. IO.

use std::collections::HashSet;

use broker_revocation::Reason;
use jiff::Timestamp;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::cluster::ValidatedCluster;
use operator_core::user::orphaned::{self, Orphan, Step};

use super::super::backup_request_files::reread_path;
use super::desired_state::{Desired, Edit};
use super::{ClusterTask, now};
use crate::error_chain::with_causes;

/// How many Secrets are orphaned or expired between two reconciles.
pub(super) const BATCH: usize = 1_000;

/// A deleted user's key. If it may leave an orphan, also the user and the time of its deletion.
pub(super) type Leaving = (String, Option<(MqttUser, Timestamp)>);

impl ClusterTask {
    /// Queues the users that the `next` state deletes. Those deleted before the task started were
    /// removed with their cluster, so their Secrets are kept.
    pub(super) fn queue_deleted_users(&mut self, edits: &[Edit], next: &Desired) {
        let edits = edits.iter().filter(|edit| (edit.kind, edit.verb) == ("MqttUser", "deleted"));
        let mut keys: HashSet<_> = edits.map(|edit| edit.name.clone()).collect();
        let staying: HashSet<_> = next.users.iter().map(|user| user.key()).collect();
        let all = || self.desired.users.iter().map(|user| &**user);
        // A busy task can miss edits. A team's user may only have lost its admission.
        let is_gone = |user: &MqttUser| user.team().is_none() && !staying.contains(&user.key());
        let deleted = all().filter(|user| keys.remove(&*user.key()) || is_gone(user));
        let deleted = Vec::from_iter(deleted.map(|user| MqttUser {
            status: self.statuses.users.remove(&*user.key()),
            ..user.clone()
        }));
        let room = self.orphans.can_leave_orphans(&Vec::from_iter(&deleted), all());
        for (user, has_room) in deleted.into_iter().zip(room) {
            self.deleted_users.push((user.key().into_owned(), has_room.then(|| (user, now()))));
        }
        self.deleted_users.extend(keys.into_iter().map(|key| (key, None)));
        // A recreated user must not find its predecessor's Secret.
        self.orphan_users(
            self.deleted_users
                .iter()
                .rposition(|it| staying.contains(&*it.0))
                .map_or(0, |at| at + 1),
        );
    }

    /// Orphans or revokes the credentials of up to `count` deleted users, and removes their
    /// Secrets. Returns whether there were any.
    pub(super) fn orphan_users(&mut self, count: usize) -> bool {
        let batch = Vec::from_iter(self.deleted_users.drain(..count.min(self.deleted_users.len())));
        let (store, mut usernames, mut revoked) = (&self.platform.store, Vec::new(), Vec::new());
        for (key, user) in &batch {
            let certificates = self.certificates_of_user(key, Reason::CessationOfOperation);
            let kept =
                user.as_ref().zip(self.cluster.as_ref()).and_then(|((user, at), cluster)| {
                    let data = store.secret_of(user)?;
                    let (name, orphan) =
                        Orphan::of(cluster, user, data, certificates.clone(), *at)?;
                    let written = store.write_secret(&self.namespace, &name, &orphan.secret_data());
                    written
                        .map_err(|it| {
                            self.print(&format!("cannot orphan {key}: {}", with_causes(&it)))
                        })
                        .ok()?;
                    if orphan.is_restorable(orphaned::retention(&cluster.broker_config), now()) {
                        usernames.push(orphan.username.clone());
                    }
                    Some((name, orphan))
                });
            revoked.extend(certificates.into_iter().filter(|_| kept.is_none()));
            self.orphans.0.extend(kept);
        }
        self.queue_revocations(revoked);
        for (key, _) in &batch {
            let (namespace, name) = key.split_once('/').unwrap_or((&self.namespace, key));
            store.remove_secret(namespace, &MqttUser::secret_name_of(name));
        }
        if !usernames.is_empty() {
            self.print(&orphaned::orphaned_note(&usernames));
        }
        !batch.is_empty()
    }

    pub(super) fn read_orphans(&mut self) {
        self.orphans = self.platform.store.orphans(&self.namespace, &self.name());
    }

    /// Notices the changes of `ctl orphans`, and expires and deletes some orphans that are due.
    pub(super) fn reconcile_orphans(&mut self, cluster: &ValidatedCluster) {
        if std::fs::remove_file(reread_path(&self.platform.state, &self.scoped_name)).is_ok() {
            self.access_control.credentials.expire_all();
            self.certificates_at = None;
            self.read_orphans();
        }
        let (store, list, now) = (&self.platform.store, self.revocations.replica.list(), now());
        let all = self.orphans.0.iter_mut();
        let due = all.filter_map(|(name, it)| Some((it.due_step(cluster, list, now)?, name, it)));
        let (mut revoked, mut deleted) = (Vec::new(), Vec::new());
        for (step, name, orphan) in due.take(BATCH) {
            match step {
                Step::Expire(rest) => {
                    // After a failure the step is still due.
                    if store.write_secret(&self.namespace, name, &rest.secret_data()).is_ok() {
                        *orphan = rest;
                    }
                }
                Step::Delete(certificates) => {
                    revoked.extend(certificates);
                    deleted.push(name.clone());
                }
            }
        }
        if self.queue_revocations(revoked) {
            for name in deleted {
                store.remove_secret(&self.namespace, &name);
                self.orphans.0.remove(&name);
            }
        }
    }
}
