//! Access to the state directory for `mqtt-operator ctl`. IO.

use std::path::{Path, PathBuf};

use operator_core::user::SecretData;
use serde_json::Value;

use super::super::backup_request_files::reread_path;
use super::super::cluster::metadata_file::ClusterRecord;
use super::super::manifest::scoped_name;
use super::super::state_directory::{StateDir, StateError, write_private};
use super::super::store::{Store, entries};

/// The state directory of a running or stopped operator.
#[derive(Debug, Clone)]
pub(crate) struct StateReader(pub(super) StateDir);

impl StateReader {
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let state = StateDir::new(path)?;
        anyhow::ensure!(state.path("lock").exists(), "{}", state.not_running_message());
        Ok(Self(state))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path("")
    }

    /// Returns an error message if the operator is not running.
    pub(crate) fn not_running_message(&self) -> Option<String> {
        (!self.0.is_running()).then(|| self.0.not_running_message())
    }

    /// The errors of rejected manifests.
    pub(crate) fn manifest_errors(&self) -> Vec<String> {
        self.0.manifest_errors()
    }

    /// The objects of a kind, in one namespace or in all.
    pub(crate) fn objects(&self, namespace: Option<&str>, plural: &str) -> Vec<Value> {
        let mut dirs = entries(&self.0.path("objects"));
        dirs.retain(|dir| namespace.is_none_or(|namespace| dir.ends_with(namespace)));
        let files = dirs.iter().flat_map(|dir| entries(&dir.join(plural)));
        files
            .filter(|file| file.extension().is_some_and(|extension| extension == "json"))
            .filter_map(|file| serde_json::from_slice(&std::fs::read(file).ok()?).ok())
            .collect()
    }

    pub(crate) fn store(&self) -> Store {
        Store::new(&self.0)
    }

    /// Tells the operator that a cluster's orphans or users' Secrets have changed.
    pub(crate) fn request_reread(&self, namespace: &str, cluster: &str) -> Result<(), StateError> {
        write_private(&reread_path(&self.0, &scoped_name(namespace, cluster)), b"")
    }

    pub(crate) fn secret(&self, namespace: &str, name: &str) -> Option<SecretData> {
        Store::new(&self.0).secret(namespace, name)
    }

    pub(crate) fn secrets(&self) -> Vec<SecretData> {
        let names = Store::new(&self.0).secret_names();
        names.iter().filter_map(|(namespace, name)| self.secret(namespace, name)).collect()
    }

    pub(crate) fn admin_port(&self, namespace: &str, cluster: &str, broker: &str) -> Option<u16> {
        let record = ClusterRecord::open(&self.0, &scoped_name(namespace, cluster), 0).ok()?;
        Some(record.ports.get(broker)?.admin)
    }

    pub(crate) fn config_path(&self, namespace: &str, cluster: &str, broker: &str) -> PathBuf {
        self.0.path(format!("clusters/{}/{broker}.toml", scoped_name(namespace, cluster)))
    }

    pub(crate) fn log_path(&self, namespace: &str, broker: &str) -> PathBuf {
        self.0.path(format!("logs/{}.log", scoped_name(namespace, broker)))
    }
}
