//! Collects the objects that reference a cluster. IO: reads caches only.

use std::sync::Arc;

use kube::runtime::reflector::ObjectRef;
use operator_api::{AccessObject as _, MqttAcl, MqttCluster, MqttUser};
use operator_core::kinds::Object;
use operator_core::policy::{Rejected, Teams};

use super::super::scope::{ClusterKey, Scope};
use super::finalizer;

/// The users, ACLs and declared objects that reference one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    pub(crate) users: Vec<Arc<MqttUser>>,
    pub(crate) acls: Vec<Arc<MqttAcl>>,
    /// The other namespaces that the cluster admits.
    pub(crate) teams: Teams,
    /// The users and ACLs that it does not admit, which `users` and `acls` omit.
    pub(crate) rejected: Rejected,
    /// `None` until the list of each kind was tried.
    pub(crate) integrations: Option<Vec<Object>>,
    /// The declared kinds that can't be listed, as when a CRD is missing.
    pub(crate) unlisted: Vec<&'static str>,
}

impl Objects {
    pub(super) fn integrations(&self) -> &[Object] {
        self.integrations.as_deref().unwrap_or_default()
    }

    /// All users, admitted or not.
    pub(super) fn all_users(&self) -> impl Iterator<Item = &Arc<MqttUser>> {
        self.users.iter().chain(self.rejected.users.iter().map(|(user, _)| user))
    }

    /// All ACLs, admitted or not.
    pub(super) fn all_acls(&self) -> impl Iterator<Item = &Arc<MqttAcl>> {
        self.acls.iter().chain(self.rejected.acls.iter().map(|(acl, _)| acl))
    }

    /// The users that are being deleted and have the finalizer.
    pub(super) fn terminating_users(&self) -> Vec<Arc<MqttUser>> {
        let deleted = self.all_users().filter(|user| user.metadata.deletion_timestamp.is_some());
        deleted.filter(|user| finalizer::has_finalizer(user)).cloned().collect()
    }
}

/// Whether the cluster exists, or any object references it.
pub(super) fn has_work(scope: &Scope, key: &ClusterKey) -> bool {
    let objects = objects(scope, key);
    !objects.users.is_empty()
        || !objects.acls.is_empty()
        || !objects.integrations().is_empty()
        || cluster_of(scope, key).is_some()
}

pub(super) fn cluster_of(scope: &Scope, key: &ClusterKey) -> Option<Arc<MqttCluster>> {
    scope
        .caches
        .clusters
        .get(&ObjectRef::new(&key.name).within(&key.namespace))
        .filter(|cluster| cluster.metadata.deletion_timestamp.is_none())
        .map(|cluster| scope.with_readable_spec(&cluster).unwrap_or(cluster))
}

/// The objects that reference a cluster, with ACLs sorted by name. Users are unsorted: their order
/// is irrelevant, and sorting them would dominate the reconcile. A missing cluster rejects none.
pub(crate) fn objects(scope: &Scope, key: &ClusterKey) -> Objects {
    let mut users = scope.caches.users.state_filter(|it| it.refers_to(&key.namespace, &key.name));
    let mut acls = scope.caches.acls.state_filter(|it| it.refers_to(&key.namespace, &key.name));
    acls.sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
    let teams = cluster_of(scope, key).map(|cluster| Teams::of(&cluster));
    let rejected = teams
        .as_ref()
        .map(|teams| teams.retain_admitted(&mut users, &mut acls))
        .unwrap_or_default();
    let (integrations, unlisted) = scope.caches.integrations.of(key).unzip();
    let (teams, unlisted) = (teams.unwrap_or_default(), unlisted.unwrap_or_default());
    Objects { users, acls, teams, rejected, integrations, unlisted }
}
