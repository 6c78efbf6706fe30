//! A journal of recently edited keys, for comparing catalogue versions without a full scan. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::key::RecordKey;

/// Maximum keys in the journal. The oldest edit is evicted.
const KEYS_MAX: usize = 8_192;

/// Local to a process, and cheap to copy.
#[derive(Debug, Clone)]
pub(crate) struct Journal {
    /// Diverging catalogues reuse sequence numbers, so edits are compared by pointer.
    edits: RedBlackTreeMapSync<u64, Arc<Vec<RecordKey>>>,
    keys: usize,
}

impl Journal {
    /// The journal of a catalogue without an ancestor.
    pub(crate) fn start() -> Self {
        Self { edits: RedBlackTreeMapSync::new_sync().insert(0, Arc::new(Vec::new())), keys: 0 }
    }

    pub(crate) fn push(&mut self, keys: Vec<RecordKey>) {
        if keys.is_empty() {
            return;
        }
        if keys.len() > KEYS_MAX {
            *self = Self::start();
            return;
        }
        self.keys += keys.len();
        let number = self.edits.last().map_or(0, |(last, _)| last + 1);
        self.edits.insert_mut(number, Arc::new(keys));
        while self.keys > KEYS_MAX
            && let Some((&first, keys)) = self.edits.first()
        {
            self.keys -= keys.len();
            self.edits.remove_mut(&first);
        }
    }

    /// The keys edited since `earlier`; `None` if that is not a recent ancestor.
    pub(crate) fn since(&self, earlier: &Self) -> Option<BTreeSet<&RecordKey>> {
        let (number, last) = earlier.edits.last()?;
        self.edits.get(number).filter(|own| Arc::ptr_eq(own, last))?;
        Some(self.edits.range(number + 1..).flat_map(|(_, keys)| keys.iter()).collect())
    }
}
