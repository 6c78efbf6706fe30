//! Builds the audit notes for an edit. Pure.

use std::collections::BTreeMap;

use broker_policy::{Edit, Policy, Record};
use broker_records::audit::PendingAuditEntry;
use broker_records::{Actor, Provenance, RecordKey, Via, json_bytes};

use super::audit_diff::audit_note_for;

/// Maximum size of the notes in one command. The rest are only logged.
const NOTES_BYTES_MAX: usize = 1 << 20;

/// The actors behind an edit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Author<'a> {
    /// A single actor made the whole edit.
    Actor(&'a Actor),
    /// The operator relays resource edits. It is itself the actor for records without provenance.
    Objects(&'a Actor, &'a BTreeMap<RecordKey, Provenance>),
    /// The initial load of a broker's files, which is not a permission change.
    Nobody,
}

impl Author<'_> {
    /// One note for each record that the step changes.
    pub(super) fn audit_notes(
        self,
        before: &Policy,
        after: &Policy,
        step: &Edit,
    ) -> Vec<PendingAuditEntry> {
        let keys = step.upserts.iter().map(Record::key).chain(step.removals.iter().cloned());
        keys.filter_map(|key| self.audit_note(before, after, &key)).collect()
    }

    fn audit_note(
        self,
        before: &Policy,
        after: &Policy,
        key: &RecordKey,
    ) -> Option<PendingAuditEntry> {
        let [old, new] = [before, after].map(|policy| policy.records().get(key).map(|r| &**r));
        let stored = after.records().ownership(key).or_else(|| before.records().ownership(key))?;
        if let Self::Objects(sender, objects) = self
            && let Some(object) = objects.get(key)
        {
            let origin = if object.origin.is_empty() { &stored.origin } else { &object.origin };
            let name = [&object.actor, origin].into_iter().find(|name| !name.is_empty());
            return audit_note_for(
                &Actor::new(Via::Object, name.unwrap_or(&sender.name)),
                origin,
                old,
                new,
            );
        }
        audit_note_for(self.sender()?, &stored.origin, old, new)
    }

    /// The notes that fit into a command, and the others.
    pub(super) fn split_bounded(
        self,
        mut notes: Vec<PendingAuditEntry>,
    ) -> (Vec<PendingAuditEntry>, Vec<PendingAuditEntry>) {
        let mut bytes = 0;
        let fits = notes.iter().take_while(|note| {
            bytes += json_bytes(note);
            bytes <= NOTES_BYTES_MAX
        });
        let fitting = fits.count();
        let surplus = notes.split_off(fitting);
        if let Some(actor) = self.sender().filter(|_| !surplus.is_empty()) {
            let detail = format!("changed {} more records, which the log lists", surplus.len());
            notes.push(PendingAuditEntry::action(actor.clone(), detail));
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
