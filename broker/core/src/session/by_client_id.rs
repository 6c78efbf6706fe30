//! Finds a session by its Client Identifier. Pure.

use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::SessionSlot;
use crate::types::ClientId;

/// A hash table moves all its entries when it grows, so there are many small ones.
const TABLES: usize = 64;

/// Session slots by client ID.
#[derive(Debug)]
pub(super) struct ByClientId {
    tables: Box<[HashMap<ClientId, SessionSlot>]>,
    len: usize,
}

impl Default for ByClientId {
    fn default() -> Self {
        Self { tables: (0..TABLES).map(|_| HashMap::new()).collect(), len: 0 }
    }
}

fn table_of(client_id: &str) -> usize {
    FixedState::default().hash_one(client_id) as usize % TABLES
}

impl ByClientId {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, client_id: &str) -> Option<&SessionSlot> {
        self.tables[table_of(client_id)].get(client_id)
    }

    pub(super) fn insert(&mut self, client_id: ClientId, slot: SessionSlot) -> Option<SessionSlot> {
        let earlier = self.tables[table_of(client_id.as_str())].insert(client_id, slot);
        self.len += usize::from(earlier.is_none());
        earlier
    }

    /// Removes the client ID if it still maps to this slot.
    pub(super) fn remove(&mut self, client_id: &str, slot: SessionSlot) {
        let table = &mut self.tables[table_of(client_id)];
        match table.remove_entry(client_id) {
            Some((client_id, other)) if other != slot => _ = table.insert(client_id, other),
            Some(_) => self.len -= 1,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_the_table_rehashes_only_a_small_part_of_the_sessions() {
        let mut names = ByClientId::default();
        for slot in 0..10_000 {
            names.insert(ClientId::new(&format!("device-{slot}")), slot);
        }
        assert!(names.tables.iter().all(|table| table.len() < names.len() / 25));
    }
}
