//! The rights of a restored cluster. They stay in force until the manifests cover them. IO.

use std::sync::Arc;

use operator_api::MqttCluster;
use operator_core::backup::Handover;

use super::super::backup::handover;
use super::super::cluster::brokers::Prepared;
use super::super::scope::Scope;
use super::credentials::AllCredentials;
use super::statuses::Objects;

/// A worker's view of a restore.
#[derive(Default)]
pub(super) struct Restored {
    pub(super) handover: Option<Arc<Handover>>,
    /// Why no policy may be pushed.
    pub(super) hold: Option<String>,
    /// The brokers have, or will get, a policy from a backup, and none has replaced it yet.
    is_under_way: bool,
}

fn is_founded(cluster: &MqttCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.founded)
}

impl Restored {
    /// Reads the state of the restore from the caches.
    pub(super) fn look(&mut self, scope: &Scope, cluster: &MqttCluster, prepared: &Prepared) {
        self.handover = handover::for_users(scope, prepared);
        let is_awaited = prepared.cluster.awaits_backup && !is_founded(cluster);
        self.is_under_way |= is_awaited || self.handover.is_some();
    }

    /// Decides whether the compiled policy may replace the restored one.
    pub(super) fn judge(&mut self, prepared: &Prepared, objects: &Objects, all: &AllCredentials) {
        self.hold = None;
        if !self.is_under_way {
            return;
        }
        let mut usernames = Vec::new();
        for user in objects.users.iter().filter(|user| user.metadata.deletion_timestamp.is_none()) {
            let known = all.of(user).filter(|known| known.inputs.is_of(self.handover.as_deref()));
            let Some(known) = known else {
                self.hold = Some("the users' credentials are being restored".to_owned());
                return;
            };
            usernames.extend(known.problem.is_none().then(|| user.username()));
        }
        if let Some(handover) = &self.handover {
            let (usernames, acls) = (usernames.into_iter(), objects.acls.len());
            self.hold = handover.identities.hold(&prepared.cluster, usernames, acls);
        }
    }

    /// The brokers enforce the compiled policy. That ends a restore, unless something is missing.
    pub(super) async fn enforced(
        &mut self,
        scope: &Scope,
        cluster: &MqttCluster,
        prepared: &Prepared,
    ) {
        if self.hold.is_some() {
            return;
        }
        self.is_under_way = false;
        if let Some(open) = self.handover.as_ref().filter(|_| is_founded(cluster)) {
            handover::close(scope, cluster, &prepared.cluster, open).await;
        }
    }
}
