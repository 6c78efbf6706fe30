//! Decides which objects without an owner reference the operator adopts. Velero restores objects
//! without them. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::names::{INSTANCE_LABEL, MANAGED_BY_LABEL, NAME_LABEL};
use crate::backup::CLAIM_WITHIN;

/// The label with which Velero marks every object of one restore.
const RESTORE_LABEL: &str = "velero.io/restore-name";

fn label<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a String> {
    object.labels.as_ref()?.get(key)
}

/// Whether nothing controls the object.
#[must_use]
pub fn is_orphan(object: &ObjectMeta) -> bool {
    object.owner_references.iter().flatten().all(|owner| owner.controller != Some(true))
}

/// Whether `live` is an orphan with the operator's labels for the `built` object.
#[must_use]
pub fn is_orphaned_copy(live: &ObjectMeta, built: &ObjectMeta) -> bool {
    let is_same = |key| label(built, key).is_some_and(|value| label(live, key) == Some(value));
    is_orphan(live) && [MANAGED_BY_LABEL, NAME_LABEL, INSTANCE_LABEL].into_iter().all(is_same)
}

/// Whether the content of an orphaned Secret or ConfigMap is trusted. Permission to create one must
/// not allow choosing a password or a CA, so one that merely precedes its owner is not.
///
/// `is_provisioned`: the operator has already created the owner's objects, so the name was in use.
#[must_use]
pub fn is_trusted(orphan: &ObjectMeta, owner: &ObjectMeta, is_provisioned: bool) -> bool {
    is_restored_with(orphan, owner)
        || is_provisioned && orphan.creation_timestamp >= owner.creation_timestamp
}

/// Whether Velero created the object.
#[must_use]
pub fn is_restored(object: &ObjectMeta) -> bool {
    label(object, RESTORE_LABEL).is_some()
}

fn is_restored_with(object: &ObjectMeta, other: &ObjectMeta) -> bool {
    label(object, RESTORE_LABEL).is_some_and(|name| label(other, RESTORE_LABEL) == Some(name))
}

/// Whether a user's orphaned Secret announces an MqttUser that has yet to be restored. Velero
/// restores the cluster first, and a policy without the user would delete its sessions.
#[must_use]
pub fn awaits_user(secret: &ObjectMeta, now: Timestamp) -> bool {
    let age = secret.creation_timestamp.as_ref().map(|created| now.duration_since(created.0));
    is_restored(secret) && age.is_some_and(|age| age < CLAIM_WITHIN)
}
