//! The files through which manual backups and restores communicate with the local operator. IO.

use std::path::{Path, PathBuf};

use kube::ResourceExt as _;
use operator_api::{AccessObject as _, MqttBackup, MqttCluster, MqttUser};
use operator_core::backup::{Failure, IdentityImport, Reason};
use operator_core::user::SecretData;

use super::manifest::{Identity, Kind, Loader, ManifestObject, Objects, scoped_name};
use super::state_directory::{StateDir, StateError, write_private};
use super::store::Store;
pub(crate) use super::store::read_secret;
use crate::backup::archive::gzip;

impl From<StateError> for Failure {
    fn from(error: StateError) -> Self {
        Reason::DestinationFailed.with_message(error.to_string())
    }
}

/// The file with a cluster's handover, or its receipt.
pub(super) fn import_path(state: &StateDir, scoped_name: &str) -> PathBuf {
    state.path(format!("clusters/{scoped_name}/restored"))
}

/// The file that asks the operator to read a cluster's orphans and users' Secrets again.
pub(super) fn reread_path(state: &StateDir, scoped_name: &str) -> PathBuf {
    state.path(format!("clusters/{scoped_name}/reread"))
}

/// The file that replaces an MqttBackup's `run` annotation in local mode.
pub(super) fn request_path(state: &StateDir, namespace: &str, name: &str) -> PathBuf {
    state.path("backup-requests").join(scoped_name(namespace, name))
}

pub(super) fn identity(kind: Kind, namespace: &str, name: &str) -> Identity {
    Identity { kind, namespace: namespace.to_owned(), name: name.to_owned() }
}

/// Reads a generated Secret, falling back to the manifests.
pub(crate) fn secret(
    state: &Path,
    namespace: &str,
    name: &str,
) -> Result<Option<SecretData>, Failure> {
    let state = StateDir::new(state)?;
    Ok(Store::new(&state).secret(namespace, name).or_else(|| {
        let inputs = state.session()?.inputs?;
        let objects = Loader::new(inputs).read(&Objects::new(), jiff::Timestamp::now()).objects;
        match &objects.get(&identity(Kind::Secret, namespace, name))?.object {
            ManifestObject::Secret(secret) => Some(secret.1.clone()),
            _ => None,
        }
    }))
}

pub(crate) fn backup(
    state: &Path,
    namespace: &str,
    name: &str,
) -> Result<Option<MqttBackup>, Failure> {
    Ok(Store::new(&StateDir::new(state)?).read(&identity(Kind::Backup, namespace, name)))
}

/// A cluster's users in one namespace, with their Secrets.
pub(crate) fn users(
    state: &Path,
    namespace: &str,
    (home, cluster): (&str, &str),
) -> Result<Vec<(MqttUser, SecretData)>, Failure> {
    let store = Store::new(&StateDir::new(state)?);
    let mut objects = store.load_kind(Kind::User);
    objects.retain(|id, _| id.namespace == namespace);
    let users = objects.values().filter_map(|stored| {
        let ManifestObject::User(user) = &stored.object else { return None };
        let secret = store.secret_of(user).filter(|_| user.refers_to(home, cluster))?;
        Some((MqttUser::clone(user), secret))
    });
    Ok(users.collect())
}

/// Asks the operator for one run of an MqttBackup.
pub(crate) fn request_run(
    state: &Path,
    namespace: &str,
    name: &str,
    request: &str,
) -> Result<(), Failure> {
    Ok(write_private(&request_path(&StateDir::new(state)?, namespace, name), request.as_bytes())?)
}

pub(crate) fn submit_import(
    state: &Path,
    cluster: &MqttCluster,
    handover: &IdentityImport,
) -> Result<(), Failure> {
    let name = scoped_name(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    Ok(write_private(&import_path(&StateDir::new(state)?, &name), &gzip(handover))?)
}
