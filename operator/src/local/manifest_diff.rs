//! Diffs two versions of the manifests, and extracts stored statuses. Pure.

use std::collections::BTreeMap;

use super::cluster::desired_state::{Edit, Statuses};
use super::manifest::{Identity, ManifestObject, Objects};

/// Returns each changed object with its cluster and a description of the edit.
pub(super) fn edits(before: &Objects, after: &Objects) -> Vec<(Identity, Option<Identity>, Edit)> {
    let mut edits = Vec::new();
    let edit = |verb, identity: &Identity, object: &ManifestObject, source: &str| {
        let edit = Edit {
            verb,
            kind: identity.kind.as_str(),
            name: identity.name.clone(),
            source: source.to_owned(),
        };
        (identity.clone(), object.cluster(), edit)
    };
    for (identity, stored) in after {
        match before.get(identity) {
            None => edits.push(edit("created", identity, &stored.object, &stored.source)),
            Some(old) if !old.object.ptr_eq(&stored.object) => {
                edits.push(edit("changed", identity, &stored.object, &stored.source));
            }
            Some(_) => {}
        }
    }
    for (identity, stored) in before {
        if !after.contains_key(identity) {
            edits.push(edit("deleted", identity, &stored.object, &stored.source));
        }
    }
    edits
}

/// The stored statuses, by cluster.
pub(super) fn statuses_of(objects: &Objects) -> BTreeMap<Identity, Statuses> {
    let mut all: BTreeMap<Identity, Statuses> = BTreeMap::new();
    for (identity, stored) in objects {
        let Some(home) = stored.object.cluster() else { continue };
        let name = identity.key_in(&home);
        let statuses = all.entry(home).or_default();
        match &stored.object {
            ManifestObject::Cluster(object) => statuses.cluster.clone_from(&object.status),
            ManifestObject::User(object) => {
                statuses.users.extend(object.status.clone().map(|status| (name, status)));
            }
            ManifestObject::Acl(object) => {
                statuses.acls.extend(object.status.clone().map(|status| (name, status)));
            }
            _ => {}
        }
    }
    all
}

/// Strips the statuses, which the cluster tasks own.
pub(super) fn without_statuses(mut objects: Objects) -> Objects {
    objects.values_mut().for_each(|stored| stored.object.clear_status());
    objects
}
