//! A snapshot of the records, with each record's owner and whether it is editable.

use std::sync::Arc;

use broker_admin_api::{Reason, RecordOwner, RecordSource};
use broker_control::OPERATOR_PREFIX;
use broker_policy::{Edit, Policy, Record, RecordKey, RecordKind};
use broker_process::blocking::spawn_blocking;
use broker_records::{Actor, Owner};

use crate::AdminContext;
use crate::api_error::ApiError;

const READ_ONLY: &str =
    "console.read_only is set: edit the access policy at its source, or unset it";

/// The policy files of a stand-alone broker. Both calls block.
pub trait PolicyFileStore: Send + Sync {
    /// The files' current constraints on edits.
    fn terms(&self) -> EditConstraints;

    /// Applies the edit from `plan` to the dynamic-security document, and enforces it.
    fn edit(
        &self,
        actor: &Actor,
        plan: &dyn Fn(&Policy) -> Result<Edit, ApiError>,
    ) -> Result<(), ApiError>;
}

/// Constraints that a stand-alone broker's policy files place on edits.
#[derive(Default)]
pub struct EditConstraints {
    /// The path and the records of the document that `$CONTROL` edits. New records go there.
    pub document: Option<(String, Policy)>,
    /// Prefixes that no new name may have.
    pub reserved: Vec<String>,
    /// Why a new record would be lost, or have no effect.
    pub cannot_create: Option<String>,
}

/// A snapshot of the records.
#[derive(Default)]
pub(crate) struct View {
    pub(crate) policy: Arc<Policy>,
    /// `None` in a stand-alone broker.
    pub(super) cluster: Option<String>,
    pub(super) is_read_only: bool,
    pub(super) constraints: EditConstraints,
}

/// Runs `act` on a thread that may block.
pub(crate) async fn with_view<T: Send + 'static>(
    context: &AdminContext,
    act: impl FnOnce(View) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let context = context.clone();
    let view = move || {
        let of_cluster = || EditConstraints {
            reserved: vec![OPERATOR_PREFIX.to_owned()],
            ..EditConstraints::default()
        };
        View {
            constraints: context.files.as_ref().map_or_else(of_cluster, |files| files.terms()),
            policy: context.records.current(),
            cluster: context.config.cluster.as_ref().map(|cluster| cluster.name.clone()),
            is_read_only: context.config.console.read_only,
        }
    };
    spawn_blocking(move || act(view())).await?
}

impl View {
    /// The document's path and its form of a record. The enforced form has additions.
    fn document_record(&self, key: &RecordKey) -> Option<(&String, &Record)> {
        let (path, document) = self.constraints.document.as_ref()?;
        let is_declared = self.policy.records().check_ownership(Owner::File, key).is_ok();
        Some((path, &**document.records().get(key).filter(|_| is_declared)?))
    }

    /// A record as its owner has written it.
    pub(super) fn record(&self, key: &RecordKey) -> Option<&Record> {
        let enforced = self.policy.records().get(key)?;
        Some(self.document_record(key).map_or(enforced, |(_, record)| record))
    }

    pub(super) fn belongs_in_document(&self, key: &RecordKey) -> bool {
        let is_new = self.policy.records().get(key).is_none();
        self.constraints.document.is_some() && (is_new || self.document_record(key).is_some())
    }

    /// Where a record comes from; `None` if there is no such record.
    pub(crate) fn source(&self, key: &RecordKey) -> Option<RecordSource> {
        let held = self.policy.records().ownership(key)?;
        let (owner, origin) = match (self.document_record(key), held.owner) {
            (Some((path, _)), _) => (RecordOwner::Dynsec, path.clone()),
            (None, Owner::Dynsec) => (RecordOwner::Dynsec, held.origin),
            (None, Owner::Console) => (RecordOwner::Console, held.origin),
            (None, _) if self.cluster.is_some() => (RecordOwner::Operator, held.origin),
            (None, _) => (RecordOwner::File, held.origin),
        };
        let is_open = matches!(owner, RecordOwner::Dynsec | RecordOwner::Console);
        let editable = is_open && !self.is_read_only && key.kind() != RecordKind::Other;
        Some(RecordSource { owner, origin, editable })
    }

    pub(super) fn check_writable(&self) -> Result<(), ApiError> {
        if self.is_read_only { Err(ApiError::new(Reason::Forbidden, READ_ONLY)) } else { Ok(()) }
    }

    pub(super) fn why_not_creatable(&self) -> Option<String> {
        self.is_read_only.then(|| READ_ONLY.to_owned()).or(self.constraints.cannot_create.clone())
    }

    /// Explains why a record is not editable.
    pub(super) fn why_not_editable(&self, key: &RecordKey) -> String {
        let declared =
            self.policy.records().ownership(key).filter(|held| held.owner.is_declarative());
        let declared = declared.filter(|_| self.document_record(key).is_none());
        declared.map_or(READ_ONLY.to_owned(), |held| held.to_string())
    }
}
