//! The table of session records, in copy-on-write pages shared with snapshots. Pure.

use std::sync::Arc;

use super::record::SessionRecord;
use crate::session::SubscriptionState;
use crate::sorted_list::Sorted;
use crate::state::{SHARDS, shard_of};

/// Records per page. The first write after a snapshot copies this many pointers.
const PAGE: usize = 32;

/// A session's stable index in its shard. It differs between brokers, so replicated state must not
/// depend on it.
pub(in crate::state) type Slot = u32;

#[cfg(test)]
thread_local! {
    /// Number of record accesses by this thread.
    pub(in crate::state) static LOOKS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The records of one shard.
#[derive(Debug, Clone, Default)]
pub(in crate::state) struct Table {
    pages: Vec<Arc<[Option<Arc<SessionRecord>>; PAGE]>>,
    /// The slots in use, by Client Identifier.
    order: Sorted<Slot>,
    free: Sorted<Slot>,
}

impl Table {
    pub(in crate::state) fn at(&self, slot: Slot) -> Option<&Arc<SessionRecord>> {
        #[cfg(test)]
        LOOKS.set(LOOKS.get() + 1);
        self.pages.get(slot as usize / PAGE)?[slot as usize % PAGE].as_ref()
    }

    /// Copy-on-write: a snapshot in progress keeps the old record.
    pub(in crate::state) fn at_mut(&mut self, slot: Slot) -> Option<&mut SessionRecord> {
        self.cell(slot).as_mut().map(Arc::make_mut)
    }

    fn cell(&mut self, slot: Slot) -> &mut Option<Arc<SessionRecord>> {
        &mut Arc::make_mut(&mut self.pages[slot as usize / PAGE])[slot as usize % PAGE]
    }

    /// The Client Identifier of a slot in use.
    pub(super) fn id(&self, slot: Slot) -> &str {
        self.at(slot).map_or("", |record| record.client_id.as_str())
    }

    /// Every slot in use is below this number.
    pub(super) const fn slot_count(&self) -> usize {
        self.order.len() + self.free.len()
    }

    /// Adds a session whose Client Identifier is new.
    pub(in crate::state) fn insert(&mut self, record: Arc<SessionRecord>) -> Slot {
        let slot = self.free.first().copied().unwrap_or(self.order.len() as Slot);
        self.free.remove(|other| other.cmp(&slot));
        if slot as usize == self.pages.len() * PAGE {
            self.pages.push(Arc::default());
        }
        let mut order = std::mem::take(&mut self.order);
        order.insert(slot, |other| self.id(*other).cmp(record.client_id.as_str()));
        self.order = order;
        *self.cell(slot) = Some(record);
        slot
    }

    pub(in crate::state) fn remove(&mut self, slot: Slot) -> Option<Arc<SessionRecord>> {
        let mut order = std::mem::take(&mut self.order);
        let id = self.id(slot);
        order.remove(|other| self.id(*other).cmp(id));
        self.order = order;
        self.free.insert(slot, |other| other.cmp(&slot));
        self.cell(slot).take()
    }

    /// The slots after this client ID, in client ID order.
    pub(in crate::state) fn slots_after(
        &self,
        id: Option<&str>,
    ) -> impl Iterator<Item = Slot> + use<'_> {
        self.order.iter_after(&|slot| id.is_some_and(|id| self.id(*slot) <= id)).copied()
    }

    /// The sessions after this client ID, in client ID order.
    pub(in crate::state) fn iter_after(
        &self,
        id: Option<&str>,
    ) -> impl Iterator<Item = &Arc<SessionRecord>> + use<'_> {
        self.slots_after(id).filter_map(|slot| self.at(slot))
    }
}

/// The records of all shards in a snapshot. A clone costs one pointer.
#[derive(Debug, Clone, Default)]
pub(in crate::state) struct Records(pub(in crate::state) Arc<[Table; SHARDS]>);

impl Records {
    pub(in crate::state) fn len(&self) -> usize {
        self.0.iter().map(|table| table.order.len()).sum()
    }

    /// In the order of shards and Client Identifiers.
    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = &Arc<SessionRecord>> {
        self.0.iter().flat_map(|table| table.iter_after(None))
    }

    /// Adds a session whose Client Identifier is new.
    pub(in crate::state) fn push(&mut self, mut record: Arc<SessionRecord>) {
        let table = &mut Arc::make_mut(&mut self.0)[shard_of(record.client_id.as_str())];
        if let Some(neighbour) = table.order.last().and_then(|slot| table.at(*slot)) {
            deduplicate_strings(Arc::make_mut(&mut record), neighbour);
        }
        table.insert(record);
    }
}

/// Deduplicates equal strings immediately. Freeing them later would fragment the heap.
fn deduplicate_strings(record: &mut SessionRecord, neighbour: &SessionRecord) {
    if record.username == neighbour.username {
        record.username.clone_from(&neighbour.username);
    } else if record.username.as_deref() == Some(record.client_id.as_str()) {
        record.username = Some(record.client_id.to_shared());
    }
    for (at, theirs) in neighbour.subscriptions.iter().enumerate() {
        if let Some(own) = record.subscriptions.get(at).filter(|own| own.filter == theirs.filter) {
            let shared = SubscriptionState { filter: Arc::clone(&theirs.filter), ..*own };
            record.subscriptions.replace(at, shared);
        }
    }
}

impl FromIterator<Arc<SessionRecord>> for Records {
    fn from_iter<I: IntoIterator<Item = Arc<SessionRecord>>>(records: I) -> Self {
        let mut all = Self::default();
        records.into_iter().for_each(|record| all.push(record));
        all
    }
}

impl<'a> IntoIterator for &'a Records {
    type Item = &'a Arc<SessionRecord>;
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}
