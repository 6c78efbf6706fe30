//! The local reconcile backend: stores Secrets and status on disk, and prints events. IO.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use operator_api::{MqttCluster, MqttClusterStatus};
use operator_core::cluster::ValidatedCluster;
use operator_pki::{PkiError, SecretData};
use parking_lot::Mutex;

use super::super::state_directory::write_private;
use super::{ClusterTask, now};
use crate::error_chain::with_causes;
use crate::reconcile::{
    Backend, Content, Event, Freshness, Reconcile, authority_secret, describe_loss,
};

/// The backend for one reconcile of a local cluster.
pub(super) struct LocalBackend<'a> {
    task: &'a ClusterTask,
    cluster: &'a ValidatedCluster,
    /// Descriptions of issued certificates. The initial set is reported in one line.
    issued: Mutex<Vec<String>>,
    /// Whether the loss of a CA was detected.
    pub(super) is_ca_lost: AtomicBool,
}

impl ClusterTask {
    /// Starts a reconcile.
    pub(super) fn begin_reconcile<'a>(
        &'a self,
        cluster: &'a ValidatedCluster,
    ) -> Reconcile<'a, LocalBackend<'a>> {
        Reconcile {
            backend: LocalBackend {
                task: self,
                cluster,
                issued: Mutex::default(),
                is_ca_lost: false.into(),
            },
            object: Cow::Owned(self.with_status(self.statuses.cluster.clone())),
            cluster,
            is_bootstrapped: self.is_bootstrapped(),
            identity_import: self.bootstrap.identity_import.clone(),
            now: now(),
        }
    }

    /// The entries of a Secret among the manifests.
    pub(super) fn given_secret(&self, name: &str) -> Option<SecretData> {
        self.desired.secrets.get(name).map(|secret| secret.1.clone())
    }

    /// The cluster's manifest with a status.
    pub(super) fn with_status(&self, status: Option<MqttClusterStatus>) -> MqttCluster {
        MqttCluster { status, ..MqttCluster::clone(&self.desired.cluster) }
    }
}

impl LocalBackend<'_> {
    /// Takes the descriptions of issued certificates.
    pub(super) fn take_issued(&self) -> Vec<String> {
        std::mem::take(&mut self.issued.lock())
    }

    fn write_entries(&self, name: &str, data: &SecretData) -> Result<(), String> {
        let written = self.task.platform.store.write_secret(&self.task.namespace, name, data);
        written.map(drop).map_err(|error| with_causes(&error))
    }

    /// The journal of a Secret with CAs.
    fn journal_path(&self, name: &str) -> Option<PathBuf> {
        let file = match name {
            _ if name == authority_secret(self.cluster) => "authority.json",
            _ if name == self.cluster.names.enrolment_ca_secret() => "enrolment.json",
            _ => return None,
        };
        Some(self.task.platform.state.path(format!("clusters/{}/{file}", self.task.scoped_name)))
    }

    /// Each Secret entry is a file, and a step changes several. CAs are therefore journalled first,
    /// so that an interrupted write can be completed.
    fn write_journalled(&self, name: &str, data: &SecretData) -> Result<(), String> {
        let Some(path) = self.journal_path(name) else { return self.write_entries(name, data) };
        if self.seen(name).as_ref() == Some(data) {
            return Ok(());
        }
        let texts = data.iter().map(|(entry, content)| (entry, String::from_utf8_lossy(content)));
        let journal = serde_json::json!([name, texts.collect::<BTreeMap<_, _>>()]).to_string();
        write_private(&path, journal.as_bytes()).map_err(|error| with_causes(&error))?;
        self.replay_journal(name)
    }

    fn replay_journal(&self, name: &str) -> Result<(), String> {
        let Some(path) = self.journal_path(name) else { return Ok(()) };
        let Ok(journal) = std::fs::read(&path) else { return Ok(()) };
        if let Ok((name, texts)) =
            serde_json::from_slice::<(String, BTreeMap<String, String>)>(&journal)
        {
            let data = texts.into_iter().map(|(entry, text)| (entry, text.into_bytes())).collect();
            self.write_entries(&name, &data)?;
        }
        std::fs::remove_file(&path)
            .map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }
}

impl Backend for LocalBackend<'_> {
    type Error = String;

    fn given(&self, name: &str) -> Option<SecretData> {
        self.task.given_secret(name)
    }

    fn seen(&self, name: &str) -> Option<SecretData> {
        self.task.platform.store.secret(&self.task.namespace, name)
    }

    async fn read(&self, name: &str, _: Freshness) -> Result<Option<SecretData>, String> {
        self.replay_journal(name)?;
        Ok(self.seen(name))
    }

    async fn write(&self, name: &str, content: Content<'_>) -> Result<(), String> {
        match content {
            Content::Authority(authority) => self.write_journalled(name, &authority.secret_data()),
            Content::EnrolmentCa(data) | Content::Leaf(data) | Content::Copies(data) => {
                self.write_journalled(name, data)
            }
        }
    }

    async fn remove(&self, name: &str) -> Result<(), String> {
        self.task.platform.store.remove_secret(&self.task.namespace, name);
        Ok(())
    }

    async fn write_status(&self, status: &MqttClusterStatus) -> Result<(), String> {
        self.task.write_cluster_status(status);
        Ok(())
    }

    async fn tell(&self, event: Event<'_>) {
        match event {
            Event::Issued(secret, reason) => {
                let is_authority = secret == authority_secret(self.cluster);
                let what = if is_authority { "certificate authority" } else { secret };
                let mut issued = self.issued.lock();
                issued.push(format!("{what}: {reason}"));
            }
            Event::Rotated(news) => self.task.print(&format!("certificates: {news}")),
            Event::Expiring(warning) => self.task.print(&format!("warning: {}", warning.message)),
        }
    }

    fn unusable(&self, secret: &str, source: PkiError) -> String {
        if self.cluster.authority_secret.as_deref() == Some(secret) {
            return format!("Secret {secret}: {source}");
        }
        let dir = self.task.platform.store.display_secret_dir(&self.task.namespace, secret);
        format!("{dir}: {}", with_causes(&source))
    }

    fn lost(&self, secret: &str, source: &PkiError, id: &str) -> String {
        self.is_ca_lost.store(true, Ordering::Relaxed);
        let dir = self.task.platform.store.display_secret_dir(&self.task.namespace, secret);
        let confirm = format!("set spec.tls.authority.rotation.replaceLost to {id}");
        format!("{dir}: {}", describe_loss(source, "of that directory back", &confirm))
    }

    /// The cluster record persists with the data directories, and records the bootstrap.
    fn has_volumes_of_a_ca(&self) -> bool {
        false
    }

    /// The brokers' copy of the enrolment CA also persists with their data.
    fn has_volumes_of_an_enrolment_ca(&self) -> bool {
        false
    }
}
