//! The desired state sent to a cluster's task: its objects and recent edits. Pure data.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::{
    MqttAcl, MqttAclStatus, MqttBackup, MqttCluster, MqttClusterStatus, MqttUser, MqttUserStatus,
};
use operator_core::kinds::ConfigMapData;
use operator_core::user::SecretData;

/// A Secret defined in the manifests.
pub(crate) type GivenSecret = Arc<(ObjectMeta, SecretData)>;

/// The desired state of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct Desired {
    pub(crate) cluster: Arc<MqttCluster>,
    pub(crate) users: Vec<Arc<MqttUser>>,
    pub(crate) acls: Vec<Arc<MqttAcl>>,
    pub(crate) integrations: Vec<operator_core::kinds::Object>,
    /// All MqttBackups of the namespace.
    pub(crate) backups: Vec<Arc<MqttBackup>>,
    /// Secrets of the manifests, by name, or by `NAMESPACE/NAME` in other namespaces.
    pub(crate) secrets: BTreeMap<String, GivenSecret>,
    /// Their ConfigMaps, by name.
    pub(crate) config_maps: BTreeMap<String, Arc<(ObjectMeta, ConfigMapData)>>,
    /// The edits since the previous update.
    pub(crate) edits: Vec<Edit>,
    /// When the edits were detected.
    pub(crate) detected_at: Instant,
    /// Dropped once the brokers enforce this state. `local up` counts the references.
    pub(crate) receipt: Option<Arc<()>>,
}

/// One object was created, changed or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Edit {
    /// `created`, `changed` or `deleted`.
    pub(crate) verb: &'static str,
    /// Such as `MqttAcl`.
    pub(crate) kind: &'static str,
    /// Its name, or `NAMESPACE/NAME` in another namespace than the cluster.
    pub(crate) name: String,
    /// The file.
    pub(crate) source: String,
}

/// The most recently written statuses.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    pub(crate) cluster: Option<MqttClusterStatus>,
    pub(crate) users: HashMap<String, MqttUserStatus>,
    pub(crate) acls: HashMap<String, MqttAclStatus>,
}

impl Statuses {
    /// Drops the statuses of deleted objects, so that a recreated object starts afresh.
    pub(crate) fn forget_deleted(&mut self, edits: &[Edit]) {
        for edit in edits.iter().filter(|edit| edit.verb == "deleted") {
            match edit.kind {
                "MqttUser" => drop(self.users.remove(&edit.name)),
                "MqttAcl" => drop(self.acls.remove(&edit.name)),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_object_does_not_inherit_the_status_of_the_deleted_one() {
        let mut statuses = Statuses::default();
        for name in ["a", "b"] {
            statuses.users.insert(name.into(), MqttUserStatus::default());
            statuses.acls.insert(name.into(), MqttAclStatus::default());
        }
        let edit = |verb, kind| Edit { verb, kind, name: "a".into(), source: String::new() };
        statuses.forget_deleted(&[edit("deleted", "MqttUser"), edit("changed", "MqttAcl")]);
        assert_eq!(statuses.users.keys().collect::<Vec<_>>(), ["b"]);
        assert_eq!(statuses.acls.len(), 2);
    }
}
