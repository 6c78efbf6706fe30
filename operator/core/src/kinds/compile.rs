//! Validates the desired records, and keeps each object's last valid record. Pure.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use broker_policy::{Record, RecordKey, RecordSet, records};
use operator_api::admit::is_object_name;

use super::desired::Draft;
use super::secret_copies::{Copies, referenced_files};
use super::{DesiredRecords, Kind, ModuleCache, Placeholder, StorageDemand, is_module_record};
use crate::access_control::BrokerStatuses;
use crate::policy::{CompiledPolicy, Editor, Problem, ProblemReason, Remedy};

/// The result of compiling one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// The object's kind.
    pub kind: &'static str,
    /// The object's last editor.
    pub editor: Editor,
    /// Why this generation is not in the policy. An earlier one may be.
    pub problem: Option<Problem>,
    /// Validation warnings.
    pub warnings: Vec<String>,
    /// The brokers' capacity shortfall if all the cluster's queues were full.
    pub shortage: Option<String>,
}

/// Gives validation access to the cluster's other objects.
#[derive(Debug)]
pub struct OtherObjects<'a> {
    compiler: &'a Compiler,
    /// Whether the check's result depends on another object.
    was_queried: Cell<bool>,
}

impl OtherObjects<'_> {
    /// The last valid record of this name.
    #[must_use]
    pub fn record<R: records::Kind>(&self, name: &str) -> Option<&Record> {
        self.compiler().records.get(&RecordKey::of::<R>(name))
    }

    /// The last valid record of the object that is being checked.
    #[must_use]
    pub fn active_record<R: records::Kind>(&self, own_name: &str) -> Option<R> {
        self.compiler.records.get(&RecordKey::of::<R>(own_name))?.read()
    }

    /// The storage that all objects need at their limits.
    pub(super) fn storage_demand(&self) -> StorageDemand {
        self.compiler().wanted.storage_demand
    }

    fn compiler(&self) -> &Compiler {
        self.was_queried.set(true);
        self.compiler
    }

    /// Advice for a reference to this record; `None` if the record exists.
    #[must_use]
    pub fn advice(&self, key: &RecordKey) -> Option<String> {
        let (kind, name) = (Kind::of_record(key)?.name(), key.name());
        Some(match self.compiler().facts.get(key).and_then(|facts| facts.problem.as_ref()) {
            _ if self.compiler.records.contains_key(key) => return None,
            // Objects that refer to each other would otherwise nest their messages endlessly.
            Some(Problem {
                reason: ProblemReason::OfKind(_, Remedy::Dependency(other)), ..
            }) => {
                format!("{kind} {name:?} is itself waiting for {other}: see its status")
            }
            Some(problem) => format!("{kind} {name:?} is not active: {}", problem.message),
            None if !is_object_name(name) => {
                format!("no {kind} can be named {name:?}: use lower-case letters, digits, - and .")
            }
            None => {
                format!("this cluster has no {kind} {name:?}: create it, or correct the name")
            }
        })
    }
}

impl DesiredRecords {
    /// Why objects would not be applied, by the keys of their records.
    #[must_use]
    pub fn problems(self) -> BTreeMap<RecordKey, Problem> {
        let mut compiler = Compiler::default();
        compiler.set_desired(self);
        compiler.facts.into_iter().filter_map(|(key, facts)| Some((key, facts.problem?))).collect()
    }
}

/// The declared objects of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Compiler {
    wanted: DesiredRecords,
    /// The last valid record of each object.
    records: BTreeMap<RecordKey, Record>,
    /// The modules that those records refer to.
    pub(crate) module_cache: ModuleCache,
    facts: BTreeMap<RecordKey, Facts>,
    /// The objects whose check need not run again until they change.
    validated: BTreeSet<RecordKey>,
    /// The records that have had an object, while restored ones still wait for theirs.
    claimed: BTreeSet<RecordKey>,
    /// The objects without a valid record whose placeholders are sent.
    placeholder_keys: BTreeSet<RecordKey>,
    /// Whether the leader had no records in the last poll; `None` until there is a leader.
    is_new_cluster: Option<bool>,
}

impl Compiler {
    /// Compiles the objects if they or their Secrets have changed, and returns whether they have.
    pub(crate) fn set_desired(&mut self, wanted: DesiredRecords) -> bool {
        if !["", wanted.cluster_id.as_str()].contains(&self.wanted.cluster_id.as_str()) {
            // The cluster was recreated under the same name.
            *self = Self::default();
        }
        let is_news = self.wanted != wanted;
        if is_news {
            let before = self.wanted.drafts.iter().map(|draft| (&draft.key, &draft.record));
            let before = BTreeMap::from_iter(before);
            let same = wanted.drafts.iter().filter(|it| before.get(&it.key) == Some(&&it.record));
            self.validated = same.filter_map(|draft| self.validated.take(&draft.key)).collect();
            self.wanted = wanted;
            self.compile();
        }
        is_news
    }

    /// Records whether the cluster is new, which it is until its first push. Returns whether the
    /// policy may change.
    pub(crate) fn observe(&mut self, observation: &BrokerStatuses) -> bool {
        if let Some(applied) = observation.applied_revision() {
            self.is_new_cluster = Some(applied == RecordSet::default().revision());
        }
        self.select_placeholders()
    }

    /// Whether the leader had no records in the last poll.
    pub(crate) fn has_empty_leader(&self) -> bool {
        self.is_new_cluster == Some(true)
    }

    /// Whether the cluster is new, and a push would lack objects that are not listed yet.
    pub(crate) fn is_first_push_incomplete(&self) -> bool {
        self.has_empty_leader()
            && (self.wanted.cluster_id.is_empty() || !self.wanted.unlisted.is_empty())
    }

    /// Loads records read back from the brokers. Those of invalid objects stay in the policy.
    pub(crate) fn load_from_brokers(&mut self, running: Vec<Record>) {
        let (mut parts, running): (Vec<_>, Vec<_>) =
            running.into_iter().partition(|record| is_module_record(&record.key()));
        for record in running.into_iter().filter(|record| record.validate().is_ok()) {
            let key = record.key();
            let Some(Kind { traits, .. }) = Kind::of_record(&key) else { continue };
            if Placeholder::is_placeholder(&record) {
                self.placeholder_keys.insert(key);
                continue;
            }
            // After a restart, such a record was accepted without comparing it to the active one.
            if traits.needs_active_record || !self.records.contains_key(&key) {
                self.validated.remove(&key);
                self.module_cache.recover_module(&record, &mut parts);
                self.records.insert(key, record);
            }
        }
        self.compile();
    }

    fn compile(&mut self) {
        let DesiredRecords { drafts, is_complete, unlisted, .. } = &self.wanted;
        let keys: BTreeSet<_> = drafts.iter().map(|draft| &draft.key).collect();
        self.claimed.extend(self.facts.keys().cloned());
        self.facts.retain(|key, _| keys.contains(key));
        if *is_complete {
            self.claimed.clear();
        }
        let is_listed =
            |key: &RecordKey| Kind::of_record(key).is_none_or(|it| !unlisted.contains(&it.name()));
        let is_deleted =
            |key: &RecordKey| *is_complete && is_listed(key) || self.claimed.contains(key);
        self.records.retain(|key, _| keys.contains(key) || !is_deleted(key));
        self.module_cache.modules.retain(|key, _| self.records.contains_key(key));
        let (naming, named): (Vec<_>, Vec<_>) = drafts.iter().partition(|it| it.has_references);
        // The second round resolves references to newer objects of the same kind.
        for draft in named.iter().chain(&named).chain(&naming) {
            let (key, shortage) = (&draft.key, self.wanted.shortage.clone());
            let (problem, warnings) = match self.facts.remove(key) {
                Some(facts) if self.validated.contains(key) => (facts.problem, facts.warnings),
                _ => {
                    let others = OtherObjects { compiler: self, was_queried: Cell::new(false) };
                    let record = draft.record.as_ref().map_err(Problem::clone);
                    let checked = record.and_then(|record| record.check(&others));
                    if !others.was_queried.get() {
                        self.validated.insert(key.clone());
                    }
                    match checked {
                        Ok((record, warnings)) => {
                            self.records.insert(key.clone(), record);
                            (None, warnings)
                        }
                        Err(problem) => (Some(problem), Vec::new()),
                    }
                }
            };
            if let Some(module) = draft.module.as_ref().filter(|_| problem.is_none()) {
                self.module_cache.modules.insert(key.clone(), module.clone());
            }
            let (kind, editor) = (draft.kind, draft.editor.clone());
            self.facts.insert(key.clone(), Facts { kind, editor, problem, warnings, shortage });
        }
        self.select_placeholders();
    }

    /// Selects the placeholders to send, and returns whether they have changed.
    fn select_placeholders(&mut self) -> bool {
        let is_closed = |draft: &&Draft| {
            draft.placeholder.as_ref().is_some_and(|it| {
                // Until the brokers' records are compared, they may have a valid version.
                let is_due =
                    self.module_cache.is_complete && (it.is_required || !self.wanted.is_complete);
                !self.records.contains_key(&draft.key)
                    && (self.has_empty_leader()
                        || is_due
                        || self.placeholder_keys.contains(&draft.key))
            })
        };
        let closed = self.wanted.drafts.iter().filter(is_closed).map(|it| it.key.clone()).collect();
        std::mem::replace(&mut self.placeholder_keys, closed) != self.placeholder_keys
    }

    /// Replaces the declared records of a policy.
    pub(crate) fn add_to(&self, policy: &mut CompiledPolicy) {
        let is_sent =
            |key: &RecordKey| self.records.contains_key(key) || self.placeholder_keys.contains(key);
        let others =
            policy.records.records().filter(|record| matches!(***record, Record::Other(_)));
        let modules = self.module_cache.records(is_sent);
        let gone = others.map(|record| record.key()).filter(|key| match is_module_record(key) {
            true => modules.get(key).is_none(),
            false => Kind::of_record(key).is_some() && !is_sent(key),
        });
        let closed = self.wanted.drafts.iter().filter(|it| self.placeholder_keys.contains(&it.key));
        let closed = closed.filter_map(|it| Some((&it.key, &it.placeholder.as_ref()?.record)));
        let sent = self.records.iter().chain(closed);
        // Each record was checked.
        if let Ok(records) =
            policy.records.with_changes(sent.map(|(_, record)| record.clone()), gone)
        {
            policy.records = records.merged_with(&modules);
        }
        policy.integrations.clone_from(&self.facts);
    }

    /// The Secret copies that records use. Others are removed once the policy `is_enforced`.
    pub(crate) fn secret_copies(&self, is_enforced: bool) -> Copies {
        let named: BTreeSet<_> =
            self.records.values().flat_map(referenced_files).map(Into::into).collect();
        let mut fresh = self.wanted.copies.fresh.clone();
        fresh.retain(|file, _| named.contains(file));
        Copies { fresh, referenced: is_enforced.then_some(named) }
    }
}
