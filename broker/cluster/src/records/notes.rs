//! The audit notes of an edit. Pure.

use std::collections::BTreeMap;

use broker_policy::{Edit, Policy, Record};
use broker_records::audit::Note;
use broker_records::{Actor, Provenance, RecordKey, Via, json_bytes};

use super::describe::note_of;

/// Most bytes of notes in one command. The others are only logged.
const NOTES_BYTES_MAX: usize = 1 << 20;

/// The actors behind an edit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Author<'a> {
    /// One actor made all of it.
    Actor(&'a Actor),
    /// The operator passes edits of objects on. It is the actor where it names no object.
    Objects(&'a Actor, &'a BTreeMap<RecordKey, Provenance>),
    /// A broker reads its files for the first time, so nobody has changed a right.
    Nobody,
}

impl Author<'_> {
    /// One note for each record that the step changes.
    pub(super) fn notes(self, before: &Policy, after: &Policy, step: &Edit) -> Vec<Note> {
        let keys = step.upserts.iter().map(Record::key).chain(step.removals.iter().cloned());
        keys.filter_map(|key| self.note(before, after, &key)).collect()
    }

    fn note(self, before: &Policy, after: &Policy, key: &RecordKey) -> Option<Note> {
        let [old, new] = [before, after].map(|policy| policy.records().get(key).map(|r| &**r));
        let stored = after.records().ownership(key).or_else(|| before.records().ownership(key))?;
        if let Self::Objects(sender, objects) = self
            && let Some(object) = objects.get(key)
        {
            let origin = if object.origin.is_empty() { &stored.origin } else { &object.origin };
            let name = [&object.actor, origin].into_iter().find(|name| !name.is_empty());
            return note_of(
                &Actor::new(Via::Object, name.unwrap_or(&sender.name)),
                origin,
                old,
                new,
            );
        }
        note_of(self.sender()?, &stored.origin, old, new)
    }

    /// The notes that fit into a command, and the others.
    pub(super) fn bounded(self, mut notes: Vec<Note>) -> (Vec<Note>, Vec<Note>) {
        let mut bytes = 0;
        let fits = notes.iter().take_while(|note| {
            bytes += json_bytes(note);
            bytes <= NOTES_BYTES_MAX
        });
        let fitting = fits.count();
        let surplus = notes.split_off(fitting);
        if let Some(actor) = self.sender().filter(|_| !surplus.is_empty()) {
            let detail = format!("changed {} more records, which the log lists", surplus.len());
            notes.push(Note::action(actor.clone(), detail));
        }
        (notes, surplus)
    }

    const fn sender(&self) -> Option<&Actor> {
        match self {
            Self::Actor(actor) | Self::Objects(actor, _) => Some(*actor),
            Self::Nobody => None,
        }
    }
}
