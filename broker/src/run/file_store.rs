//! The policy files of a running stand-alone broker. HUP and `$CONTROL` take turns at them. IO.
//!
//! The file is the truth: a command's change is written first and enforced afterwards.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_control::{Batch, Context, Failure, Outcome, Sender};
use broker_core::router::Message;
use broker_policy::{Edit, RecordSet, realm};
use broker_records::{Actor, Owner};
use tokio::sync::Mutex;

use super::AloneError;
use super::policy_files::PolicyFiles;
use crate::control::{Document, Store, unconfirmed};
use crate::forwarding::Integrations;
use broker_cluster::meta::MetaGroup;
use broker_cluster::records::Records;
use broker_process::telemetry::Chain;

/// A clone shares the files.
#[derive(Clone)]
pub(super) struct FileStore {
    records: Records,
    integrations: Integrations,
    state: Arc<Mutex<InForce>>,
}

struct InForce {
    files: PolicyFiles,
    /// The documents that commands have used. The enforced records agree with each one.
    documents: BTreeMap<PathBuf, Document>,
}

impl FileStore {
    pub(super) fn new(files: PolicyFiles, meta: &MetaGroup, integrations: Integrations) -> Self {
        let state = Arc::new(Mutex::new(InForce { files, documents: BTreeMap::new() }));
        Self { records: Records::new(meta.clone()), integrations, state }
    }

    /// Puts the records into force that the files had at the start. The bridges begin with `queues`.
    pub(super) async fn start(
        &self,
        records: &RecordSet,
        queues: BTreeMap<String, Vec<Message>>,
    ) -> Result<(), AloneError> {
        let files = &self.state.lock().await.files;
        let inherited = self.integrations.inherit(&files.integrations.bridges, queues).await;
        inherited.map_err(|source| AloneError::Queues { source })?;
        self.enforce(files, &files.actor(), records).await
    }

    /// Reads the files again, or other files in their place, and says whether they are in force.
    /// Faults are logged, and the old policy stays.
    pub(super) async fn reload(&self, other: Option<PolicyFiles>) -> bool {
        let mut state = self.state.lock().await;
        state.documents.clear();
        let files = other.unwrap_or_else(|| state.files.clone());
        let is_in_force = self.read_again(&files).await;
        if is_in_force {
            state.files = files;
        }
        is_in_force
    }

    async fn read_again(&self, files: &PolicyFiles) -> bool {
        let records = match files.read() {
            Ok(records) => records,
            Err(faults) => {
                for fault in faults.0 {
                    tracing::error!(error = %fault, "policy files are refused, the old policy stays");
                }
                return false;
            }
        };
        if let Err(error) = self.enforce(files, &files.actor(), &records).await {
            let error = Chain(&error).to_string();
            tracing::error!(error, "policy files are not in force, the old policy stays");
            return false;
        }
        tracing::info!(revision = records.revision().short(), "policy files are in force");
        true
    }

    async fn enforce(
        &self,
        files: &PolicyFiles,
        actor: &Actor,
        wanted: &RecordSet,
    ) -> Result<(), AloneError> {
        let replaced = self.records.replace(actor, wanted).await;
        let reason = |error| AloneError::Refused { reason: Chain(&error).to_string() };
        let serial = replaced.map_err(reason)?.serial;
        self.integrations.follow_file(files.integrations.clone()).await;
        self.enforced(serial).await
    }

    async fn enforced(&self, serial: u64) -> Result<(), AloneError> {
        self.records.enforced(serial).await.is_empty().then_some(()).ok_or(AloneError::NotEnforced)
    }

    /// Takes a document out of the state. An edit by hand is put into force first, so that no
    /// command overwrites it.
    async fn take(&self, state: &mut InForce, path: &Path) -> Result<Document, Failure> {
        if let Some(document) = state.documents.remove(path).filter(Document::is_current) {
            return Ok(document);
        }
        let unusable = |why| Failure::Store(format!("Can't use {}: {why}", path.display()));
        let document = Document::read(path).map_err(unusable)?;
        match self.read_again(&state.files).await {
            true => Ok(document),
            false => Err(unusable("a policy file is refused; see the broker's log".to_owned())),
        }
    }
}

impl Store for FileStore {
    async fn run(
        &self,
        batch: &Batch,
        mut sender: Sender<'_>,
        actor: &Actor,
    ) -> Result<Option<Outcome>, Failure> {
        let mut state = self.state.lock().await;
        let user = realm::split(sender.username);
        let Some(path) = state.files.document_of(user.realm).cloned() else { return Ok(None) };
        let mut document = self.take(&mut state, &path).await?;
        if !sender.may_command(&self.records.current()) {
            state.documents.insert(path, document);
            return Err(Failure::NotAuthorized);
        }
        if user.realm.is_some() {
            // A document knows no realms.
            sender.username = user.name;
        }
        let (before, reserved) = (document.policy.clone(), &state.files.reserved_prefixes());
        let (after, outcome) = batch.run(&before, Context { sender, owner: Owner::File, reserved });
        if !after.records().keys_changed_since(before.records()).is_empty() {
            let (files, is_joined) = (&state.files, state.files.has_files_beside(&path));
            let read = || {
                let read = files.read_with(&mut Vec::new());
                read.map_err(|faults| Failure::Store(format!("A policy file is refused: {faults}")))
            };
            // A change that could not be enforced is not written.
            is_joined.then(read).transpose()?;
            document.write(after).map_err(|error| {
                Failure::Store(format!("Can't write {}: {error}", path.display()))
            })?;
            let removal = Edit { removals: outcome.replaced.clone(), ..Edit::new(Owner::File) };
            let between = before.edited(&removal).map_err(|e| Failure::Store(e.to_string()))?;
            let mut changed = document.policy.records().keys_changed_since(before.records());
            changed.extend(removal.removals.iter().cloned());
            let steps = [
                (&removal.removals, [&before, &between]),
                (&changed, [&between, &document.policy]),
            ];
            let steps = steps.into_iter().take(if is_joined { 1 } else { 2 });
            for (keys, versions) in steps.filter(|(keys, _)| !keys.is_empty()) {
                let plan = |enforced: &_| (files.edit(&path, keys, versions, enforced), ());
                let edited = self.records.edit(actor, plan).await.map_err(unconfirmed)?;
                self.enforced(edited.serial).await.map_err(|e| Failure::Store(e.to_string()))?;
            }
            if is_joined {
                let enforced = self.enforce(files, actor, &read()?).await;
                enforced.map_err(|error| Failure::Store(error.to_string()))?;
            }
        }
        // After a failure above, the next command starts from the file again.
        state.documents.insert(path, document);
        Ok(Some(outcome))
    }
}
