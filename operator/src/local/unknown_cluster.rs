//! Statuses of objects whose cluster does not exist or does not admit them. IO: writes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt;
use operator_api::{MqttAcl, MqttBackup, MqttUser};
use operator_core::acl_status;
use operator_core::backup::{Reason, status as backup_status};
use operator_core::kinds;
use operator_core::policy::{Problem, Teams};
use operator_core::user::status as user_status;

use super::manifest::{Identity, Kind, ManifestObject, Objects};
use super::store::Store;

fn id(kind: Kind, object: &impl ResourceExt) -> Identity {
    Identity { kind, namespace: object.namespace().unwrap_or_default(), name: object.name_any() }
}

/// The objects that no cluster accepts, each with the reason.
pub(super) fn rejected_objects(objects: &Objects) -> Vec<(&Identity, &ManifestObject, Problem)> {
    let mut problems = BTreeMap::new();
    for (identity, stored) in objects {
        let ManifestObject::Cluster(cluster) = &stored.object else { continue };
        let (mut users, mut acls) = (Vec::new(), Vec::new());
        for stored in objects.values().filter(|it| it.object.cluster().as_ref() == Some(identity)) {
            match &stored.object {
                ManifestObject::User(user) => users.push(Arc::clone(user)),
                ManifestObject::Acl(acl) => acls.push(Arc::clone(acl)),
                _ => {}
            }
        }
        let rejected = Teams::of(cluster).retain_admitted(&mut users, &mut acls);
        problems.extend(rejected.users.into_iter().map(|(it, why)| (id(Kind::User, &*it), why)));
        problems.extend(rejected.acls.into_iter().map(|(it, why)| (id(Kind::Acl, &*it), why)));
    }
    let rejected = objects.iter().filter_map(|(identity, stored)| {
        let cluster = stored.object.cluster()?;
        let problem = match objects.contains_key(&cluster) {
            true => problems.remove(identity)?,
            false => Problem::unknown_cluster(&cluster.namespace, &cluster.name),
        };
        Some((identity, &stored.object, problem))
    });
    rejected.collect()
}

/// Writes the status of an orphaned object. Returns whether it changed.
pub(super) fn write(
    store: &Store,
    identity: &Identity,
    object: &ManifestObject,
    problem: &Problem,
) -> bool {
    let now = Timestamp::now();
    let written = match object {
        ManifestObject::User(user) => {
            let before = store.read::<MqttUser>(identity).and_then(|before| before.status);
            let status = Some(user_status::rejected_status(user, before.as_ref(), problem, now));
            store.write(identity, &MqttUser { status, ..MqttUser::clone(user) })
        }
        ManifestObject::Acl(acl) => {
            let before = store.read::<MqttAcl>(identity).and_then(|before| before.status);
            let status = Some(acl_status::rejected_status(acl, before.as_ref(), problem, now));
            store.write(identity, &MqttAcl { status, ..MqttAcl::clone(acl) })
        }
        ManifestObject::Backup(backup) => {
            let before = store.read::<MqttBackup>(identity).and_then(|before| before.status);
            let (mut status, gone) =
                (before.unwrap_or_default(), Reason::UnknownCluster.with_message(&problem.message));
            backup_status::advance(&mut status, backup, Some(&gone), now);
            if backup_status::running(&status).is_some() {
                backup_status::finish_attempt(&mut status, backup, Err(gone), now);
            }
            store.write(identity, &MqttBackup { status: Some(status), ..MqttBackup::clone(backup) })
        }
        ManifestObject::Declared(object) => {
            let before = store.integration_status(identity);
            let status = kinds::rejected_status(object, before.as_ref(), problem, now);
            store.write_integration(identity, object.clone(), &status)
        }
        _ => Ok(false),
    };
    written.unwrap_or_else(|error| {
        tracing::error!(%error, object = %identity, "cannot write the object's status");
        false
    })
}
