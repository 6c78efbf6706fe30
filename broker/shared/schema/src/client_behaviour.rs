//! Per-connection behaviour checks: duplicate payloads, and minimum and maximum message counts.

use std::hash::{DefaultHasher, Hash, Hasher};

use broker_admin_api::SchemaOutcome;
use broker_config::Behaviour;

use crate::{Failure, Schema, Schemas};

/// A connection's publish history for behaviour checks. It survives schema edits.
#[derive(Clone, Debug, Default)]
pub struct PublishHistory {
    key: u64,
    /// At most one for each schema.
    all: Vec<HistoryEntry>,
}

#[derive(Clone, Debug)]
struct HistoryEntry {
    /// The hash of the schema's name.
    schema: u64,
    messages: u64,
    /// The hash of the last topic and payload.
    last: Option<u64>,
    /// Whether it has counted the latest message.
    is_latest: bool,
}

impl PublishHistory {
    /// Creates an empty history. `key` is a random key for hashing messages.
    pub const fn new(key: u64) -> Self {
        Self { key, all: Vec::new() }
    }

    /// Whether no behaviour check has counted a message yet.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Checks minimum counts when a connection closes. Schemas that it never published to are
    /// skipped, or every subscriber would fail.
    pub fn check_minimum_counts(&self, schemas: &Schemas) -> Vec<Failure> {
        let all = if self.is_empty() { &[] } else { schemas.all() };
        let failures = all.iter().enumerate().filter_map(|(position, schema)| {
            let least = schema.spec().behaviour.messages_min?;
            let messages = self.all[self.find(schema).ok()?].messages;
            let reason =
                || format!("the connection ended after {messages} of at least {least} messages");
            (messages < least).then(|| Failure {
                outcome: SchemaOutcome::Noted,
                ..Failure::new(position, schema, reason())
            })
        });
        failures.collect()
    }

    pub(crate) fn hash(&self, content: impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.key, content).hash(&mut hasher);
        hasher.finish()
    }

    /// The index of the schema's entry, or else the hash of its name.
    fn find(&self, schema: &Schema) -> Result<usize, u64> {
        let hash = self.hash(schema.name());
        self.all.iter().position(|habit| habit.schema == hash).ok_or(hash)
    }

    /// Counts and checks a message. `hash` is set if the schema forbids duplicates.
    pub(crate) fn record_and_check(
        &mut self,
        schema: &Schema,
        hash: Option<u64>,
    ) -> Result<(), String> {
        let at = self.find(schema).unwrap_or_else(|schema| {
            self.all.push(HistoryEntry { schema, messages: 0, last: None, is_latest: false });
            self.all.len() - 1
        });
        let (habit, Behaviour { messages_max, .. }) = (&mut self.all[at], schema.spec().behaviour);
        (habit.messages, habit.is_latest) = (habit.messages + 1, true);
        let is_repeat = std::mem::replace(&mut habit.last, hash) == hash && hash.is_some();
        match messages_max.filter(|most| habit.messages > *most) {
            Some(most) => Err(format!("the connection has published more than {most} messages")),
            None if is_repeat => Err("the message duplicates the previous one".to_owned()),
            None => Ok(()),
        }
    }

    /// Starts the checks of another message.
    pub(crate) fn begin_message(&mut self) {
        self.all.iter_mut().for_each(|entry| entry.is_latest = false);
    }

    /// Forgets the latest message, which the broker could not accept.
    pub fn undo_last_message(&mut self) {
        for entry in self.all.iter_mut().filter(|entry| entry.is_latest) {
            (entry.messages, entry.last, entry.is_latest) = (entry.messages - 1, None, false);
        }
    }

    /// After a retained message is deleted, the same payload is no longer a duplicate.
    pub(crate) fn clear_duplicate_hash(&mut self, schema: &Schema) {
        if let Ok(at) = self.find(schema) {
            self.all[at].last = None;
        }
    }
}
