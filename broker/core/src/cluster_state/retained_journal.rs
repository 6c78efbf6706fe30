//! A journal of recent retained message changes, for clients that have just subscribed. Pure.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::retained::{RetainedJournalEntry, RetainedMessage, payload_digest};

/// Maximum number of journal entries.
const NOTES_MAX: usize = 16_384;

/// Records changes while it has a watcher.
#[derive(Debug, Default)]
pub(super) struct Journal {
    changes: VecDeque<RetainedJournalEntry>,
    latest: u64,
    watchers: usize,
}

impl Journal {
    pub(super) const fn watch(&mut self) -> u64 {
        self.watchers += 1;
        self.latest
    }

    pub(super) fn unwatch(&mut self) {
        self.watchers = self.watchers.saturating_sub(1);
        if self.watchers == 0 {
            self.changes = VecDeque::new();
        }
    }

    pub(super) const fn latest(&self) -> u64 {
        self.latest
    }

    /// Records that a topic's message was replaced or cleared.
    pub(super) fn record_change(&mut self, topic: &Arc<str>, message: Option<&RetainedMessage>) {
        if self.watchers == 0 {
            return;
        }
        self.latest += 1;
        if self.changes.len() == NOTES_MAX {
            self.changes.pop_front();
        }
        let payload = message.and_then(RetainedMessage::as_publish).map_or(&b""[..], |p| p.payload);
        self.changes.push_back(RetainedJournalEntry {
            number: self.latest,
            topic: Arc::clone(topic),
            payload: payload_digest(payload),
            qos: message.map(RetainedMessage::qos).unwrap_or_default(),
        });
    }

    /// Invalidates the journal, since any topic may have changed.
    pub(super) fn invalidate(&mut self) {
        self.latest += 1;
        self.changes.clear();
    }

    /// See [`RetainedSource::changes`](crate::retained::RetainedSource::changes).
    pub(super) fn between(&self, done: u64, known: u64) -> Option<Vec<RetainedJournalEntry>> {
        let first = self.changes.front().map_or(self.latest + 1, |note| note.number);
        if done < known && done + 1 < first {
            return None;
        }
        let notes = self.changes.range(self.changes.partition_point(|note| note.number <= done)..);
        Some(notes.take_while(|note| note.number <= known).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_journaled_in_order_while_there_is_a_watcher() {
        let mut journal = Journal::default();
        let note = |journal: &mut Journal, topic: &str| journal.record_change(&topic.into(), None);
        note(&mut journal, "before");
        assert_eq!(journal.watch(), 0);
        for topic in ["a", "b", "c"] {
            note(&mut journal, topic);
        }
        let topics = |notes: Option<Vec<RetainedJournalEntry>>| {
            notes.map(|notes| notes.iter().map(|note| note.topic.to_string()).collect::<String>())
        };
        assert_eq!(topics(journal.between(0, 3)).as_deref(), Some("abc"));
        assert_eq!(topics(journal.between(1, 2)).as_deref(), Some("b"));
        assert_eq!(topics(journal.between(3, 3)).as_deref(), Some(""));
        for _ in 0..NOTES_MAX {
            note(&mut journal, "d");
        }
        assert_eq!(journal.between(0, 3), None, "the first ones are forgotten");
        let latest = journal.latest();
        journal.invalidate();
        assert_eq!(journal.between(latest, journal.latest()), None, "a snapshot replaced all");
        journal.unwatch();
        assert!(journal.changes.is_empty());
    }
}
