//! A policy as brokers hold it: immutable, shared by all workers, cheap to derive. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_records::{BucketIndex, BucketKeys, Digests, Kind, Owner, Revision};
use serde::{Deserialize, Serialize};

use crate::authorizer::RuleSetCache;
use crate::catalogue::Indexes;
use crate::record::{Client, Group, InvalidRecord, Record, RecordKey, RecordKind, Role, Settings};
use crate::record_set::{Catalogue, ChangeError, Edit, EditError, PolicyChange, RecordSet};
use crate::scram::ScramCost;

/// An immutable policy. A copy is cheap, and so is a policy derived by a change: they share what
/// did not change, and the rule sets compiled so far.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    records: Catalogue,
    /// Of the same records.
    pub(crate) catalogue: Indexes,
    pub(crate) compiled: Arc<RuleSetCache>,
    serial: u64,
}

/// How many records of each kind a policy has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyCounts {
    /// Clients.
    pub clients: usize,
    /// Groups.
    pub groups: usize,
    /// Roles.
    pub roles: usize,
    /// ACLs in all roles.
    pub acls: usize,
}

impl From<RecordSet> for Policy {
    fn from(records: RecordSet) -> Self {
        Catalogue::from(records).into()
    }
}

impl From<Catalogue> for Policy {
    fn from(records: Catalogue) -> Self {
        Self { catalogue: Indexes::new(&records), records, compiled: Arc::default(), serial: 0 }
    }
}

impl Policy {
    /// The policy of these records; of several with one key the last stays.
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn from_records(records: impl IntoIterator<Item = Record>) -> Result<Self, InvalidRecord> {
        RecordSet::from_records(records).map(Self::from)
    }

    /// The policy that a change leads to.
    ///
    /// # Errors
    /// The change leads from another revision, holds an invalid record, or does not lead to the
    /// revision it names.
    pub fn apply(&self, change: &PolicyChange) -> Result<Self, ChangeError> {
        self.records.apply(change).map(|records| self.derived(records))
    }

    /// The policy after an edit. The cost depends on the records that it touches.
    ///
    /// # Errors
    /// A record is invalid or has another owner.
    pub fn edited(&self, edit: &Edit) -> Result<Self, EditError> {
        self.records.edited(edit).map(|records| self.derived(records))
    }

    fn derived(&self, records: Catalogue) -> Self {
        let catalogue = self.catalogue.updated(&self.records, &records);
        Self { records, catalogue, compiled: Arc::clone(&self.compiled), serial: self.serial }
    }

    /// The one edit that leads here from `earlier`.
    pub fn edit_since(&self, earlier: &Self, owner: Owner) -> Edit {
        let mut edits = self.records.edits_since(&earlier.records, owner, usize::MAX);
        edits.pop().unwrap_or_else(|| Edit::new(owner))
    }

    /// Rises with each committed change of any record. From feature level 4 on it is the same on all
    /// brokers: the log index of that change.
    pub const fn serial(&self) -> u64 {
        self.serial
    }

    /// For the replicated state, which numbers its policies.
    pub const fn set_serial(&mut self, serial: u64) {
        self.serial = serial;
    }

    /// The change that puts these records in and takes those out.
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn change(
        &self,
        upserts: Vec<Record>,
        removals: Vec<RecordKey>,
    ) -> Result<PolicyChange, InvalidRecord> {
        self.declared().change(upserts, removals)
    }

    /// The records of the operator, or of a stand-alone broker's files.
    pub fn declared(&self) -> &RecordSet {
        self.records.declared()
    }

    /// The records of all owners.
    pub const fn records(&self) -> &Catalogue {
        &self.records
    }

    /// The name of the [declared](Self::declared) records' content. Other owners don't change it.
    pub fn revision(&self) -> Revision {
        self.declared().revision()
    }

    /// The revision and every bucket's digest.
    pub fn digests(&self) -> Digests {
        self.declared().digests()
    }

    /// A bucket's keys with their records' digests.
    pub fn bucket_keys(&self, index: BucketIndex) -> BucketKeys {
        self.declared().bucket_keys(index)
    }

    /// The client with this username.
    pub fn client(&self, username: &str) -> Option<&Client> {
        match self.catalogue.client(username).map(|entry| &*entry.record) {
            Some(Record::Client(client)) => Some(client),
            _ => None,
        }
    }

    /// What most of the SCRAM credentials cost; the default where there is none.
    pub fn scram_cost(&self) -> ScramCost {
        self.catalogue.scram_cost()
    }

    /// The group with this name.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.catalogue.group(name)
    }

    /// The role with this name.
    pub fn role(&self, name: &str) -> Option<&Role> {
        match self.catalogue.role(name).map(|entry| &*entry.record) {
            Some(Record::Role(role)) => Some(role),
            _ => None,
        }
    }

    /// The settings, or the default ones.
    pub fn settings(&self) -> &Settings {
        self.catalogue.settings()
    }

    /// All clients, by name.
    pub fn clients(&self) -> impl Iterator<Item = &Client> {
        self.records.of_kind(RecordKey::client("")).filter_map(|record| match record {
            Record::Client(client) => Some(client),
            _ => None,
        })
    }

    /// All groups, by name.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.records.of_kind(RecordKey::group("")).filter_map(|record| match record {
            Record::Group(group) => Some(group),
            _ => None,
        })
    }

    /// All roles, by name.
    pub fn roles(&self) -> impl Iterator<Item = &Role> {
        self.records.of_kind(RecordKey::role("")).filter_map(|record| match record {
            Record::Role(role) => Some(role),
            _ => None,
        })
    }

    /// The members of a group, by name.
    pub fn members_of<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a Client> + use<'a> {
        let names = self.catalogue.referrers(RecordKey::group(group), RecordKey::client);
        names.filter_map(|name| self.client(name))
    }

    /// The clients that hold a role directly, by name.
    pub fn clients_with_role<'a>(
        &'a self,
        role: &str,
    ) -> impl Iterator<Item = &'a Client> + use<'a> {
        let names = self.catalogue.referrers(RecordKey::role(role), RecordKey::client);
        names.filter_map(|name| self.client(name))
    }

    /// The groups that hold a role, by name.
    pub fn groups_with_role<'a>(&'a self, role: &str) -> impl Iterator<Item = &'a Group> + use<'a> {
        let names = self.catalogue.referrers(RecordKey::role(role), RecordKey::group);
        names.filter_map(|name| self.group(name))
    }

    /// The record of this kind and name, if it is valid. Each call parses it.
    pub fn get<K: Kind>(&self, name: &str) -> Option<K> {
        self.records.get(&RecordKey::of::<K>(name))?.read()
    }

    /// The valid records of this kind, by name. Each call parses them.
    pub fn all<K: Kind>(&self) -> impl Iterator<Item = K> {
        self.records.of_kind(RecordKey::of::<K>("")).filter_map(Record::read)
    }

    /// How many records there are.
    pub fn counts(&self) -> PolicyCounts {
        self.catalogue.counts()
    }

    /// Whose sessions a change may concern: everyone's, or those of some users.
    pub fn impact_since(&self, earlier: &Self) -> Impact {
        let mut users = BTreeSet::new();
        for key in self.records.keys_changed_since(&earlier.records) {
            match key.kind() {
                RecordKind::Client => _ = users.insert(key.name().to_owned()),
                RecordKind::Other => {}
                RecordKind::Group | RecordKind::Role | RecordKind::Settings => {
                    return Impact::Everyone;
                }
            }
        }
        Impact::Users(users)
    }

    #[cfg(test)]
    pub(crate) fn compiled_count(&self) -> usize {
        self.compiled.len()
    }
}

/// Whose sessions have to be looked at after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Impact {
    /// Any session: a role, a group or the settings changed.
    Everyone,
    /// Sessions of these usernames.
    Users(BTreeSet<String>),
}
