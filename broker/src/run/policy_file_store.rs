//! Serialises access to a stand-alone broker's policy files by HUP, `$CONTROL` and the admin API.
//! IO.
//!
//! The file is the source of truth: a change is written before it is enforced.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_admin_api::Reason;
use broker_control::{Batch, Context, Failure, Outcome, Sender};
use broker_core::router::Message;
use broker_policy::{Edit, Policy, RecordKey, RecordSet, realm};
use broker_records::{Actor, Owner};
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use super::StandaloneError;
use super::policy_files::PolicyFiles;
use crate::control::{Document, Store, unconfirmed_failure};
use broker_admin::{ApiError, EditConstraints, PolicyFileStore};
use broker_cluster::raft::RaftGroup;
use broker_cluster::records::{Edited, Records, RecordsError};
use broker_kinds::integrations::Integrations;
use broker_process::logging::ErrorChain;

/// Timeouts to wait for a policy, because a large module can take minutes on a busy machine.
const ENFORCE_ATTEMPTS: usize = 30;

/// A clone shares the files.
#[derive(Clone)]
pub(super) struct FileStore {
    records: Records,
    integrations: Integrations,
    state: Arc<Mutex<ActiveFiles>>,
}

struct ActiveFiles {
    files: PolicyFiles,
    /// The documents that commands have used. The enforced records agree with each one.
    documents: BTreeMap<PathBuf, Document>,
    /// The document as last read by the admin API. It may not be applied.
    viewed: Option<Document>,
    /// Whether the initial records are applied. They would overwrite any earlier edit.
    is_started: bool,
}

impl FileStore {
    pub(super) fn new(files: PolicyFiles, raft: &RaftGroup, integrations: Integrations) -> Self {
        let state =
            ActiveFiles { files, documents: BTreeMap::new(), viewed: None, is_started: false };
        let state = Arc::new(Mutex::new(state));
        Self { records: Records::new(raft.clone()), integrations, state }
    }

    /// Applies the records read at start-up, and seeds the bridges with `queues`.
    pub(super) async fn start(
        &self,
        records: &RecordSet,
        queues: BTreeMap<String, Vec<Message>>,
    ) -> Result<(), StandaloneError> {
        let mut state = self.state.lock().await;
        state.is_started = true;
        let files = &state.files;
        let inherited = self.integrations.import_queues(&files.integrations.bridges, queues).await;
        inherited.map_err(|source| StandaloneError::Queues { source })?;
        self.enforce(files, &files.audit_actor(), records).await?;
        let problem = self.integrations.stream_status().into_iter().find_map(|it| it.problem);
        problem.map_or(Ok(()), |reason| Err(StandaloneError::Streams { reason }))
    }

    /// Reloads the files, or loads `other` instead, and returns whether they were applied. Errors
    /// are logged and leave the old policy active.
    pub(super) async fn reload(&self, other: Option<PolicyFiles>) -> bool {
        let mut state = self.state.lock().await;
        state.documents.clear();
        state.viewed = None;
        let files = other.unwrap_or_else(|| state.files.clone());
        let is_in_effect = self.reload_files(&files).await;
        if is_in_effect {
            state.files = files;
        }
        is_in_effect
    }

    async fn reload_files(&self, files: &PolicyFiles) -> bool {
        let records = match files.read() {
            Ok(records) => records,
            Err(faults) => {
                for fault in faults.0 {
                    tracing::error!(error = %fault, "policy files rejected; keeping the old policy");
                }
                return false;
            }
        };
        if let Err(error) = self.enforce(files, &files.audit_actor(), &records).await {
            if matches!(error, StandaloneError::NotEnforced) {
                tracing::error!("policy files are stored, and apply once they have loaded");
            } else {
                let error = ErrorChain(&error).to_string();
                tracing::error!(error, "cannot apply policy files; keeping the old policy");
            }
            return false;
        }
        tracing::info!(revision = records.revision().short(), "policy files applied");
        true
    }

    async fn enforce(
        &self,
        files: &PolicyFiles,
        actor: &Actor,
        wanted: &RecordSet,
    ) -> Result<(), StandaloneError> {
        let mut replaced = self.records.replace(actor, wanted).await;
        if let Err(RecordsError::Owned(_)) = replaced {
            replaced = self.replace_console_records(actor, wanted).await;
        }
        let reason = |error| StandaloneError::Refused { reason: ErrorChain(&error).to_string() };
        let serial = replaced.map_err(reason)?.serial;
        self.integrations.apply_config(files.integrations.clone()).await;
        self.wait_until_enforced(serial).await
    }

    /// Lets file records replace console records of the same name. Rejecting the files would block
    /// their other changes, and a broker that cannot start has no console to resolve the conflict.
    async fn replace_console_records(
        &self,
        actor: &Actor,
        wanted: &RecordSet,
    ) -> Result<Edited<()>, RecordsError> {
        let plan = |policy: &Policy| {
            let mut removals = wanted.keys_changed_since(policy.declared());
            removals.retain(|key| policy.records().check_ownership(Owner::File, key).is_err());
            (Edit { removals: removals.clone(), ..Edit::new(Owner::Console) }, removals)
        };
        for key in self.records.edit(actor, plan).await?.value {
            tracing::warn!(record = key.as_str(), "a file's record replaces the console's");
        }
        self.records.replace(actor, wanted).await
    }

    async fn wait_until_enforced(&self, serial: u64) -> Result<(), StandaloneError> {
        for _ in 0..ENFORCE_ATTEMPTS {
            if self.records.wait_enforced(serial).await.is_empty() {
                return Ok(());
            }
            tracing::warn!(
                "the policy is not enforced yet: schemas or extensions are still loading"
            );
        }
        Err(StandaloneError::NotEnforced)
    }

    /// Takes a document out of the state, first applying any manual edit so that no command
    /// overwrites it.
    async fn take_document(
        &self,
        state: &mut ActiveFiles,
        path: &Path,
    ) -> Result<Document, Failure> {
        if let Some(document) = state.documents.remove(path).filter(Document::is_current) {
            return Ok(document);
        }
        let unusable = |why| Failure::Store(format!("Can't use {}: {why}", path.display()));
        let document = Document::read(path).map_err(unusable)?;
        match self.reload_files(&state.files).await {
            true => Ok(document),
            false => Err(unusable("a policy file is invalid; see the broker's log".to_owned())),
        }
    }

    /// Writes a document's new records, and enforces them. The removal of `replaced` comes first.
    async fn store_document(
        &self,
        files: &PolicyFiles,
        document: &mut Document,
        after: Policy,
        replaced: &[RecordKey],
        actor: &Actor,
    ) -> Result<(), Failure> {
        let (before, path) = (document.policy.clone(), &document.path.clone());
        let mut changed = after.records().keys_changed_since(before.records());
        if changed.is_empty() {
            return Ok(());
        }
        let is_joined = files.has_password_or_acl_file(path);
        let read = || {
            let read = files.read_with_warnings(&mut Vec::new());
            read.map_err(|faults| Failure::Store(format!("A policy file is invalid: {faults}")))
        };
        // A change that could not be enforced is not written.
        is_joined.then(read).transpose()?;
        document
            .write(after)
            .map_err(|error| Failure::Store(format!("Can't write {}: {error}", path.display())))?;
        let removal = Edit { removals: replaced.to_vec(), ..Edit::new(Owner::File) };
        let between = before.edited(&removal).map_err(|e| Failure::Store(e.to_string()))?;
        changed.extend_from_slice(replaced);
        let steps =
            [(&removal.removals, [&before, &between]), (&changed, [&between, &document.policy])];
        let steps = steps.into_iter().take(if is_joined { 1 } else { 2 });
        for (keys, versions) in steps.filter(|(keys, _)| !keys.is_empty()) {
            let plan = |enforced: &_| (files.translate_edit(path, keys, versions, enforced), ());
            let edited = self.records.edit(actor, plan).await.map_err(unconfirmed_failure)?;
            self.wait_until_enforced(edited.serial)
                .await
                .map_err(|e| Failure::Store(e.to_string()))?;
        }
        if is_joined {
            let enforced = self.enforce(files, actor, &read()?).await;
            enforced.map_err(|error| Failure::Store(error.to_string()))?;
        }
        Ok(())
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
        let mut document = self.take_document(&mut state, &path).await?;
        if !sender.can_send_commands(&self.records.current()) {
            state.documents.insert(path, document);
            return Err(Failure::NotAuthorized);
        }
        if user.realm.is_some() {
            // Documents have no realms.
            sender.username = user.name;
        }
        let (before, reserved) = (document.policy.clone(), &state.files.reserved_prefixes());
        let (after, outcome) = batch.run(&before, Context { sender, owner: Owner::File, reserved });
        self.store_document(&state.files, &mut document, after, &outcome.replaced, actor).await?;
        // After a failure above, the next command starts from the file again.
        state.documents.insert(path, document);
        Ok(Some(outcome))
    }
}

impl PolicyFileStore for FileStore {
    /// Applies nothing, not even a manual edit that it reads.
    fn terms(&self) -> EditConstraints {
        let mut state = self.state.blocking_lock();
        let ActiveFiles { files, documents, viewed, .. } = &mut *state;
        let (reserved, cannot_create) = (files.reserved_prefixes(), files.create_refusal_reason());
        let mut terms = EditConstraints { document: None, reserved, cannot_create };
        let Some(path) = files.console_document() else { return terms };
        let used = documents.get(path).filter(|document| document.is_current());
        viewed.take_if(|document| used.is_some() || !document.is_current());
        if used.is_none() && viewed.is_none() {
            match Document::read(path) {
                Ok(document) => *viewed = Some(document),
                Err(why) => {
                    terms.cannot_create = Some(format!("correct {}: {why}", path.display()))
                }
            }
        }
        let document = used.or(viewed.as_ref());
        terms.document = document.map(|of| (path.display().to_string(), of.policy.clone()));
        terms
    }

    fn edit(
        &self,
        actor: &Actor,
        plan: &dyn Fn(&Policy) -> Result<Edit, ApiError>,
    ) -> Result<(), ApiError> {
        let failed = |failure: Failure| ApiError::new(Reason::Unavailable, failure.to_string());
        Handle::current().block_on(async {
            let mut state = self.state.lock().await;
            let path = state.files.console_document().filter(|_| state.is_started).cloned();
            let path = path.ok_or_else(|| failed("the files are being read: try again".into()))?;
            let mut document = self.take_document(&mut state, &path).await.map_err(failed)?;
            let after = plan(&document.policy).and_then(|edit| {
                document.policy.edited(&edit).map_err(|error| RecordsError::from(error).into())
            });
            if let Ok(after) = &after {
                let stored =
                    self.store_document(&state.files, &mut document, after.clone(), &[], actor);
                stored.await.map_err(failed)?;
            }
            state.documents.insert(path, document);
            after.map(drop)
        })
    }
}
