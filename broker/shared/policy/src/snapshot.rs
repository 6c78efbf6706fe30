//! The immutable policy snapshot that a broker's workers share. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_records::{BucketIndex, BucketKeys, Digests, Kind, Owner, Revision};
use serde::{Deserialize, Serialize};

use crate::authorizer::RuleSetCache;
use crate::catalogue_indexes::Indexes;
use crate::record::{Client, Group, InvalidRecord, Record, RecordKey, RecordKind, Role, Settings};
use crate::record_set::{Catalogue, ChangeError, Edit, EditError, PolicyChange, RecordSet};
use crate::scram::ScramCost;
use crate::team::Quotas;

/// An empty role that marks a policy as provisional. The operator's first push removes it, like any
/// undeclared record, after it has added and replaced all others.
const PROVISIONAL_ROLE: &str = "$restored";

/// An immutable policy. Cloning it or applying a change is cheap, because unchanged records and
/// compiled rule sets are shared.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    records: Catalogue,
    /// Indexes over the records.
    pub(crate) catalogue: Indexes,
    pub(crate) compiled: Arc<RuleSetCache>,
    quotas: Quotas,
    serial: u64,
}

/// A policy's record counts by kind.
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
        let (catalogue, quotas) = (Indexes::new(&records), Quotas::of(&records));
        Self { catalogue, records, compiled: Arc::default(), quotas, serial: 0 }
    }
}

impl Policy {
    /// Builds a policy from records. For duplicate keys, the last record wins.
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn from_records(records: impl IntoIterator<Item = Record>) -> Result<Self, InvalidRecord> {
        RecordSet::from_records(records).map(Self::from)
    }

    /// Returns the policy with a change applied.
    ///
    /// # Errors
    /// The change has the wrong base revision, contains an invalid record, or does not produce its
    /// target revision.
    pub fn apply(&self, change: &PolicyChange) -> Result<Self, ChangeError> {
        self.records.apply(change).map(|records| self.with_catalogue(records))
    }

    /// The policy after an edit. The cost depends on the records that it touches.
    ///
    /// # Errors
    /// A record is invalid or has another owner.
    pub fn edited(&self, edit: &Edit) -> Result<Self, EditError> {
        self.records.edited(edit).map(|records| self.with_catalogue(records))
    }

    fn with_catalogue(&self, records: Catalogue) -> Self {
        let catalogue = self.catalogue.updated(&self.records, &records);
        let (compiled, quotas) = (Arc::clone(&self.compiled), Quotas::of(&records));
        Self { records, catalogue, compiled, quotas, serial: self.serial }
    }

    /// A single edit that transforms `earlier` into this policy.
    pub fn edit_since(&self, earlier: &Self, owner: Owner) -> Edit {
        let mut edits = self.records.edits_since(&earlier.records, owner, usize::MAX);
        edits.pop().unwrap_or_else(|| Edit::new(owner))
    }

    /// Increases with each committed record change. From feature level 4, it is that change's Raft
    /// log index, and so is the same on all brokers.
    pub const fn serial(&self) -> u64 {
        self.serial
    }

    /// Sets the serial number. Called by the replicated state.
    pub const fn set_serial(&mut self, serial: u64) {
        self.serial = serial;
    }

    /// Builds a change from these upserts and removals.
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

    /// Whether it comes from a backup, and the operator has yet to replace it.
    pub fn is_provisional(&self) -> bool {
        self.role(PROVISIONAL_ROLE).is_some()
            && self.declared().get(&RecordKey::role(PROVISIONAL_ROLE)).is_some()
    }

    /// The change that sets [`Self::is_provisional`], if one is needed.
    pub fn set_provisional(&self, is_provisional: bool) -> Option<PolicyChange> {
        let marker = Record::Role(Role::new(PROVISIONAL_ROLE));
        match (self.is_provisional(), is_provisional) {
            (false, true) => self.change(vec![marker], Vec::new()).ok(),
            (true, false) => self.change(Vec::new(), vec![marker.key()]).ok(),
            _ => None,
        }
    }

    /// The records of the operator, or of a stand-alone broker's files.
    pub fn declared(&self) -> &RecordSet {
        self.records.declared()
    }

    /// The records of all owners.
    pub const fn records(&self) -> &Catalogue {
        &self.records
    }

    /// The digest of the [declared](Self::declared) records. Other owners' edits do not change it.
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

    /// The most common cost among the SCRAM credentials, or the default if there are none.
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

    /// The teams' quotas.
    pub const fn team_quotas(&self) -> &Quotas {
        &self.quotas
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

    /// The clients that are assigned a role directly, sorted by name.
    pub fn clients_with_role<'a>(
        &'a self,
        role: &str,
    ) -> impl Iterator<Item = &'a Client> + use<'a> {
        let names = self.catalogue.referrers(RecordKey::role(role), RecordKey::client);
        names.filter_map(|name| self.client(name))
    }

    /// The groups that are assigned a role, sorted by name.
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

    /// Record counts by kind.
    pub fn counts(&self) -> PolicyCounts {
        self.catalogue.counts()
    }

    /// The sessions that the changes since `earlier` may affect.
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

/// The sessions to recheck after a policy change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Impact {
    /// Any session: a role, a group or the settings changed.
    Everyone,
    /// Sessions of these usernames.
    Users(BTreeSet<String>),
}
