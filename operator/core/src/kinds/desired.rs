//! The desired records of a cluster's objects, with Secrets and ConfigMaps resolved. Pure.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;

use broker_policy::RecordKey;
use jiff::Timestamp;
use operator_api::MqttCluster;

use super::secret_copies::{Copies, PREFIX};
use super::{
    Find, Module, ModuleRequest, Object, Placeholder, StorageDemand, Traits, Unchecked, capacity,
};
use crate::backup::CLAIM_WITHIN;
use crate::cluster::{self, SecretFiles, ValidatedCluster};
use crate::policy::{Editor, Problem, ProblemReason};

/// A Secret is limited to 1 MiB. The rest is reserved for copies that older records use.
const COPIES_BYTES_MAX: usize = 768 << 10;

/// A cluster's records before validation. Cheap to build and compare.
#[derive(Debug, Default, PartialEq)]
pub struct DesiredRecords {
    pub(super) cluster_id: String,
    /// Oldest first, so that a limit hits the newest.
    pub(super) drafts: Vec<Draft>,
    pub(super) copies: Copies,
    /// Whether a record that never had an object is removed. By default the objects are unknown.
    pub(super) is_complete: bool,
    /// The kinds whose objects can't be listed. Their records stay.
    pub(super) unlisted: Vec<&'static str>,
    /// The storage that all drafts need at their limits.
    pub(super) storage_demand: StorageDemand,
    /// The brokers' capacity shortfall, if any.
    pub(super) shortage: Option<String>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Draft {
    pub(super) key: RecordKey,
    pub(super) kind: &'static str,
    pub(super) editor: Editor,
    pub(super) has_references: bool,
    pub(super) record: Result<Box<dyn Unchecked>, Problem>,
    /// The module that the record refers to.
    pub(super) module: Option<Module>,
    pub(super) placeholder: Option<Placeholder>,
}

impl DesiredRecords {
    /// Reads all `objects` of a cluster. Brokers find the copies of Secrets in `dir`.
    #[must_use]
    pub fn of(cluster: &ValidatedCluster, objects: &[Object], dir: &Path, find: Find<'_>) -> Self {
        let cluster_id = cluster.cluster_id.clone();
        let mut wanted = Self { cluster_id, is_complete: true, ..Self::default() };
        let mut objects: Vec<_> = objects.iter().collect();
        objects.sort_by_key(|&one| (&one.metadata().creation_timestamp, one.name(), one.kind()));
        let mut counts = BTreeMap::new();
        for object in objects {
            let (kind, editor) = (object.kind(), Editor::of(object.metadata()));
            let count = counts.entry(kind).or_insert(0);
            *count += 1;
            let Traits { objects_max, has_references, .. } = object.traits();
            let found = Cell::new(None);
            let module = |order: ModuleRequest| {
                (find.module)(order).inspect(|it| found.set(Some(it.clone())))
            };
            let record = if let Some(problem) = Problem::unreadable(object.metadata()) {
                Err(problem)
            } else if *count > objects_max {
                let message = format!("a cluster runs at most {objects_max} {kind}s: delete one");
                Err(Problem::new(ProblemReason::LimitReached, message))
            } else {
                wanted.read(object, dir, Find { module: &module, ..find })
            };
            let (key, module) = (object.key(), found.take());
            wanted.drafts.push(Draft {
                key,
                kind,
                editor,
                has_references,
                record,
                module,
                placeholder: object.placeholder(),
            });
        }
        wanted.storage_demand = StorageDemand::of_all(&wanted.drafts);
        wanted.shortage = capacity::capacity_shortfall(cluster, wanted.storage_demand);
        wanted
    }

    /// Keeps the records of a backup, and their queues, while their objects may still arrive.
    pub fn keep_restored_records(
        &mut self,
        cluster: &ValidatedCluster,
        object: &MqttCluster,
        now: Timestamp,
    ) {
        let created = object.metadata.creation_timestamp.as_ref();
        let is_new = created.is_some_and(|created| now.duration_since(created.0) < CLAIM_WITHIN);
        self.is_complete &= !(cluster.awaits_backup && is_new);
    }

    /// Keeps the records of these kinds, whose objects are unknown.
    pub fn keep_unlisted(&mut self, kinds: &[&'static str]) {
        self.unlisted = kinds.to_vec();
    }

    fn read(
        &mut self,
        object: &Object,
        dir: &Path,
        find: Find<'_>,
    ) -> Result<Box<dyn Unchecked>, Problem> {
        let mut files = SecretFiles::with_prefix(dir, PREFIX, "spec");
        let record = object.compile(&mut files, find)?;
        let mut read = files.read(find.secret).map_err(|problem| {
            let reason = match problem.reason {
                cluster::ProblemReason::SecretMissing => ProblemReason::SecretMissing,
                _ => ProblemReason::SecretIncomplete,
            };
            Problem::new(reason, problem.message)
        })?;
        let all = &mut self.copies.fresh;
        read.retain(|file, _| !all.contains_key(file));
        if all.values().chain(read.values()).map(Vec::len).sum::<usize>() > COPIES_BYTES_MAX {
            let message = format!(
                "the Secrets of a cluster's sinks, bridges and extensions hold at most {} KiB \
                 together: share one Secret for a large CA bundle",
                COPIES_BYTES_MAX >> 10
            );
            return Err(Problem::new(ProblemReason::LimitReached, message));
        }
        all.append(&mut read);
        Ok(record)
    }
}
