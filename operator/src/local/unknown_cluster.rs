//! Statuses of objects whose cluster does not exist. IO: writes them.

use jiff::Timestamp;
use operator_api::{MqttAcl, MqttBackup, MqttUser};
use operator_core::acl_status;
use operator_core::backup::{Reason, status as backup_status};
use operator_core::kinds;
use operator_core::policy::Problem;
use operator_core::user::status as user_status;

use super::manifest::{Identity, ManifestObject};
use super::store::Store;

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
            let status = Some(user_status::refused(user, before.as_ref(), problem, now));
            store.write(identity, &MqttUser { status, ..MqttUser::clone(user) })
        }
        ManifestObject::Acl(acl) => {
            let before = store.read::<MqttAcl>(identity).and_then(|before| before.status);
            let status = Some(acl_status::refused(acl, before.as_ref(), problem, now));
            store.write(identity, &MqttAcl { status, ..MqttAcl::clone(acl) })
        }
        ManifestObject::Backup(backup) => {
            let before = store.read::<MqttBackup>(identity).and_then(|before| before.status);
            let (mut status, gone) =
                (before.unwrap_or_default(), Reason::UnknownCluster.because(&problem.message));
            backup_status::advance(&mut status, backup, Some(&gone), now);
            if backup_status::running(&status).is_some() {
                backup_status::finish(&mut status, backup, Err(gone), now);
            }
            store.write(identity, &MqttBackup { status: Some(status), ..MqttBackup::clone(backup) })
        }
        ManifestObject::Declared(object) => {
            let before = store.integration_status(identity);
            let status = kinds::refused(object, before.as_ref(), problem, now);
            store.write_integration(identity, object.clone(), &status)
        }
        _ => Ok(false),
    };
    written.unwrap_or_else(|error| {
        tracing::error!(%error, object = %identity, "cannot write the object's status");
        false
    })
}
