//! Indexes over the catalogue, updated incrementally for each changed record. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::client_selector::Selectors;
use crate::record::{DefaultAccess, Group, Record, RecordKey, RoleAssignment, Settings};
use crate::record_set::{Catalogue, Entry};
use crate::scram::ScramCost;
use crate::snapshot::PolicyCounts;

/// The settings of a policy that has no settings record.
static DEFAULT_SETTINGS: Settings = Settings {
    default_access: DefaultAccess {
        publish_client_send: false,
        publish_client_receive: true,
        subscribe: false,
        unsubscribe: true,
    },
    anonymous_group: None,
    guest_group: None,
    realms: BTreeMap::new(),
};

type ByName = HashTrieMapSync<Box<str>, Arc<Entry>>;

/// The data that a policy derives from its records. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes {
    clients: ByName,
    roles: ByName,
    groups: ByName,
    settings: Option<Arc<Entry>>,
    /// Pairs of a role or group, which need not exist, and a record that references it.
    references: RedBlackTreeSetSync<(RecordKey, RecordKey)>,
    /// The number of SCRAM credentials of each cost.
    scram_costs: RedBlackTreeMapSync<ScramCost, usize>,
    pub(crate) selectors: Selectors,
    acls: usize,
}

impl Indexes {
    pub(crate) fn new(records: &Catalogue) -> Self {
        let mut indexes = Self::default();
        records.entries().for_each(|entry| indexes.set(entry, true));
        indexes
    }

    /// Updates the indexes of `earlier` to those of `later`.
    pub(crate) fn updated(&self, earlier: &Catalogue, later: &Catalogue) -> Self {
        let mut indexes = self.clone();
        for key in later.keys_changed_since(earlier) {
            for (records, is_added) in [(earlier, false), (later, true)] {
                if let Some(entry) = records.entry(&key) {
                    indexes.set(entry, is_added);
                }
            }
        }
        indexes
    }

    fn set(&mut self, entry: &Arc<Entry>, is_added: bool) {
        let counted =
            |total: usize, part: usize| if is_added { total + part } else { total - part };
        let role = |role: &RoleAssignment| RecordKey::role(&role.name);
        let (by_name, named): (_, Vec<RecordKey>) = match &*entry.record {
            Record::Client(client) => {
                if let Some(cost) = client.scram.as_ref().map(|scram| scram.cost()) {
                    match counted(self.scram_costs.get(&cost).copied().unwrap_or(0), 1) {
                        0 => _ = self.scram_costs.remove_mut(&cost),
                        count => self.scram_costs.insert_mut(cost, count),
                    }
                }
                let groups = client.groups.iter().map(|group| RecordKey::group(&group.name));
                (&mut self.clients, client.roles.iter().map(role).chain(groups).collect())
            }
            Record::Group(group) => {
                self.selectors.set(&group.name, is_added);
                (&mut self.groups, group.roles.iter().map(role).collect())
            }
            Record::Role(role) => {
                self.acls = counted(self.acls, role.acls.len());
                (&mut self.roles, Vec::new())
            }
            Record::Settings(_) => {
                self.settings = is_added.then(|| Arc::clone(entry));
                return;
            }
            Record::Other(_) => return,
        };
        let references = named.into_iter().map(|named| (named, entry.key.clone()));
        if is_added {
            by_name.insert_mut(entry.key.name().into(), Arc::clone(entry));
            references.for_each(|reference| self.references.insert_mut(reference));
        } else {
            by_name.remove_mut(entry.key.name());
            references.for_each(|reference| _ = self.references.remove_mut(&reference));
        }
    }

    /// The sorted names of the records that reference `target`. `key_of` selects their kind.
    pub(crate) fn referrers(
        &self,
        target: RecordKey,
        key_of: fn(&str) -> RecordKey,
    ) -> impl Iterator<Item = &str> {
        let first = key_of("");
        let kind = first.kind();
        self.references
            .range((target.clone(), first)..)
            .take_while(move |(named, by)| *named == target && by.kind() == kind)
            .map(|(_, by)| by.name())
    }

    pub(crate) fn counts(&self) -> PolicyCounts {
        let [clients, groups, roles] = [&self.clients, &self.groups, &self.roles].map(ByName::size);
        PolicyCounts { clients, groups, roles, acls: self.acls }
    }

    pub(crate) fn scram_cost(&self) -> ScramCost {
        let most = self.scram_costs.iter().max_by_key(|(_, count)| **count);
        most.map_or_else(ScramCost::default, |(cost, _)| *cost)
    }

    pub(crate) fn client(&self, username: &str) -> Option<&Arc<Entry>> {
        self.clients.get(username)
    }

    pub(crate) fn role(&self, name: &str) -> Option<&Arc<Entry>> {
        self.roles.get(name)
    }

    pub(crate) fn group(&self, name: &str) -> Option<&Group> {
        match self.groups.get(name).map(|entry| &*entry.record) {
            Some(Record::Group(group)) => Some(group),
            _ => None,
        }
    }

    pub(crate) fn settings(&self) -> &Settings {
        match self.settings.as_ref().map(|entry| &*entry.record) {
            Some(Record::Settings(settings)) => settings,
            _ => &DEFAULT_SETTINGS,
        }
    }
}

#[cfg(test)]
#[path = "catalogue_indexes_test.rs"]
mod tests;
