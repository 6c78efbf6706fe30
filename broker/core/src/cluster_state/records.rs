//! The records and the audit trail in the replicated state. Pure and deterministic.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use broker_policy::records::Label;
use broker_policy::records::audit::{Trail, TrailChange};
use broker_policy::service_account;
use broker_policy::{
    Catalogue, ChangeError, Edit, Impact, Policy, PolicyChange, Record, RecordKind,
};
use serde::{Deserialize, Serialize};

use super::TermStart;
use super::apply::Effect;
use super::command::Outcome;
use crate::state::ReplicatedState;
use crate::time::Calendar;
use crate::types::Millis;

/// Number of recent commands tracked for deduplication.
const REMEMBERED_MAX: usize = 4_096;

/// A random ID that identifies an edit across retries.
pub type EditId = u64;

/// Changes records and the audit trail atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordsCommand {
    /// Deduplicates a command that is retried after a lost response.
    pub id: EditId,
    /// The cluster time, in milliseconds.
    pub time_millis: u64,
    /// The serial of the policy that an edit was planned on, and the edit.
    pub edit: Option<(u64, Edit)>,
    /// The audit notes, which name the actors.
    pub trail: TrailChange,
}

/// The records' part of the state.
#[derive(Debug, Clone, Default)]
pub(super) struct RecordsState {
    pub(super) policy: Policy,
    pub(super) audit_trail: Trail,
    /// Set only in a snapshot, whose records section stores it.
    pub(super) calendar: Calendar,
    pub(super) terms: Vec<TermStart>,
    /// Recently applied commands, with their resulting serials.
    pub(super) applied: VecDeque<(EditId, u64)>,
}

/// The snapshot's section of feature level 4.
#[derive(Serialize, Deserialize)]
pub(super) struct Section {
    serial: u64,
    /// In the order of the snapshot's records.
    labels: Vec<Label>,
    trail: Trail,
    applied: VecDeque<(EditId, u64)>,
    /// Since feature level 9.
    #[serde(default, skip_serializing_if = "Calendar::is_unused")]
    calendar: Calendar,
    /// Since feature level 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    terms: Vec<TermStart>,
}

impl From<Policy> for RecordsState {
    fn from(policy: Policy) -> Self {
        Self { policy, ..Self::default() }
    }
}

impl RecordsState {
    pub(super) fn section(&self) -> Section {
        let Self { policy, audit_trail, applied, calendar, terms } = self.clone();
        let labels = policy.records().labels().cloned().collect();
        Section { serial: policy.serial(), labels, trail: audit_trail, applied, calendar, terms }
    }

    /// Returns `None` if a record is invalid or the section does not match the records.
    pub(super) fn restore(records: Vec<Record>, section: Section) -> Option<Self> {
        let Section { serial, labels, trail: audit_trail, applied, calendar, terms } = section;
        let labelled = (records.len() == labels.len()).then(|| records.into_iter().zip(labels))?;
        let mut policy = Policy::from(Catalogue::restore(labelled).ok()?);
        policy.set_serial(serial);
        Some(Self { policy, audit_trail, applied, calendar, terms })
    }

    pub(super) fn apply(
        &mut self,
        log_index: u64,
        command: RecordsCommand,
        state: &ReplicatedState,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let RecordsCommand { id, time_millis, edit, trail } = command;
        if let Some(&(_, serial)) = self.applied.iter().find(|(applied, _)| *applied == id) {
            return Outcome::RecordsApplied { serial };
        }
        if let Some((planned_on, edit)) = edit {
            if planned_on != self.policy.serial() {
                effects.push(Effect::EditOvertaken { id });
                return Outcome::RecordsConflict;
            }
            match self.policy.edited(&edit) {
                Ok(next) => {
                    self.install(log_index, &lockout_impact(&self.policy, &next), next, state)
                }
                Err(error) => return Outcome::PolicyInvalid { reason: error.to_string() },
            }
        }
        if self.applied.len() >= REMEMBERED_MAX {
            self.applied.pop_front();
        }
        self.applied.push_back((id, self.policy.serial()));
        if !trail.erasures.is_empty() {
            // Both generations, which the compaction would otherwise keep.
            drop([state.release_reassigned(), state.release_reassigned()]);
            state.messages().erased();
        }
        let (mut entries, date) =
            (self.audit_trail.apply(time_millis, trail), state.time().date_of(Millis(time_millis)));
        if date.0 != time_millis {
            entries.iter_mut().for_each(|entry| Arc::make_mut(entry).time_millis = date.0);
        }
        effects.push(Effect::Audited { id, entries });
        Outcome::RecordsApplied { serial: self.policy.serial() }
    }

    /// Applies the policy command of feature levels below 4, exactly as older brokers do.
    pub(super) fn apply_change(
        &mut self,
        log_index: u64,
        change: &PolicyChange,
        state: &ReplicatedState,
    ) -> Outcome {
        if self.policy.revision() == change.to {
            // A duplicate or a no-op.
            return Outcome::PolicyApplied { revision: change.to };
        }
        match self.policy.apply(change) {
            Ok(next) => {
                self.install(log_index, &next.impact_since(&self.policy), next, state);
                Outcome::PolicyApplied { revision: change.to }
            }
            Err(ChangeError::WrongBase { current, .. }) => Outcome::PolicyConflict { current },
            Err(ChangeError::Invalid { source }) => {
                Outcome::PolicyInvalid { reason: source.to_string() }
            }
            Err(error) => Outcome::PolicyInvalid { reason: error.to_string() },
        }
    }

    /// Installs the next policy. A deleted user's sessions are orphaned or, below feature level 10,
    /// removed, so that another user with the same name cannot resume them.
    fn install(&mut self, log_index: u64, impact: &Impact, next: Policy, state: &ReplicatedState) {
        let earlier = std::mem::replace(&mut self.policy, next);
        self.policy.set_serial(log_index);
        if state.has_dormancy() {
            return state.update_orphaned_users(&earlier, &self.policy);
        }
        if matches!(impact, Impact::Users(users) if users.is_empty()) {
            return;
        }
        state.end_denied(impact, &earlier, &self.policy);
    }
}

/// The users that a change may lock out. If there are none, no session is scanned.
fn lockout_impact(earlier: &Policy, next: &Policy) -> Impact {
    let mut users = BTreeSet::new();
    for key in next.records().keys_changed_since(earlier.records()) {
        match key.kind() {
            RecordKind::Settings => return Impact::Everyone,
            RecordKind::Client => {
                let client = next.client(key.name());
                // A new built-in user displaces an external user of the same name.
                let is_new = earlier.client(key.name()).is_none();
                if is_new
                    || client.is_none_or(|client| client.disabled || !client.client_ids.is_empty())
                {
                    users.insert(key.name().to_owned());
                }
            }
            RecordKind::Group if next.group(key.name()).is_none() => {
                users.extend(service_account::username_of_group(key.name()));
            }
            RecordKind::Group | RecordKind::Role | RecordKind::Other => {}
        }
    }
    Impact::Users(users)
}
