//! A rule's batch of messages, with their rendered rows and delivery results. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_admin_api::IntegrationCounts;
use broker_core::feed::{Publication, Queued};
use broker_integration_spec::{Action, Request};
use broker_redact::Sensitive;

use super::dead_letter_replay::{Replay, WHOLE_RULE};
use crate::integrations::dead_letter_format::Cause;

/// A row of a message in a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Origin {
    /// The index of the message.
    pub(super) message: usize,
    /// The message's sequence number in the queue.
    pub(super) number: u64,
    pub(super) id: u64,
    pub(super) row: u32,
}

impl Origin {
    /// The first row of the message at this index.
    pub(super) const fn first_row(message: usize, queued: &Queued) -> Self {
        Self { message, number: queued.number, id: queued.stamp.id, row: 0 }
    }
}

/// The rows of one action, in order. An action fills one of the two lists.
#[derive(Default)]
pub(super) struct Outputs {
    pub(super) requests: Vec<(Origin, Arc<Request>)>,
    pub(super) publications: Vec<(Origin, Publication)>,
}

/// The rows that a target did not accept.
#[derive(Default)]
pub(super) struct Undelivered {
    /// Permanently rejected rows, with the reason.
    pub(super) refused: Vec<(Origin, Sensitive)>,
    /// Rows not sent before the rule stopped.
    pub(super) unsent: Vec<Origin>,
}

/// The rows of a message that one action refused, with the first reason.
struct Failure {
    reason: Sensitive,
    rows: Vec<u32>,
}

/// Messages that are delivered and acknowledged together.
#[derive(Default)]
pub(super) struct Batch {
    /// Each with its number of rows.
    pub(super) messages: Vec<(Queued, usize)>,
    /// By action.
    pub(super) outputs: BTreeMap<usize, Outputs>,
    /// The total size, counting the larger of each message and its rendered rows.
    pub(super) bytes: usize,
    /// By message and action. A failure of the SQL has no action.
    failures: BTreeMap<(usize, Option<usize>), Failure>,
    /// These messages stay in the queue.
    unfinished: BTreeSet<usize>,
}

impl Batch {
    pub(super) fn record_rejection(
        &mut self,
        origin: Origin,
        action: Option<usize>,
        reason: Sensitive,
    ) {
        let failure = self.failures.entry((origin.message, action));
        failure.or_insert(Failure { reason, rows: Vec::new() }).rows.push(origin.row);
    }

    pub(super) fn leave_queued(&mut self, rows: impl IntoIterator<Item = Origin>) {
        self.unfinished.extend(rows.into_iter().map(|origin| origin.message));
    }

    /// One dead letter for each message and failed action.
    pub(super) fn dead_letters(&self, actions: &[Action]) -> Vec<(Origin, &Queued, Cause)> {
        let letters = self.failures().map(|(message, action, Failure { reason, rows: failed })| {
            let (queued, rows) = (&self.messages[message].0, self.messages[message].1);
            let origin = Origin::first_row(message, queued);
            let Some(action) = action else {
                let note = queued.stamp.note.as_deref().unwrap_or(WHOLE_RULE).to_owned();
                return (origin, queued, Cause::new(reason, None, Some(note)));
            };
            let mut failed = if failed.len() < rows { failed.clone() } else { Vec::new() };
            failed.sort_unstable();
            let target = actions[action].to_string();
            let reason = reason.prefixed_with(&target);
            let replay = Replay { action, actions: actions.len(), target, failed, rows };
            let note = serde_json::to_string(&replay).ok();
            (origin, queued, Cause::new(&reason, u32::try_from(action + 1).ok(), note))
        });
        letters.collect()
    }

    /// The size of the messages in the dead letters.
    pub(super) fn failed_bytes(&self) -> usize {
        self.failures().map(|(message, ..)| self.messages[message].0.message.bytes()).sum()
    }

    /// The sequence numbers of the finished messages, and their counters.
    pub(super) fn finished_messages(&self) -> (Vec<u64>, IntegrationCounts) {
        let failed: Vec<_> = self.failures().map(|(message, ..)| message).collect();
        let mut counts = IntegrationCounts { failed: failed.len() as u64, ..Default::default() };
        let mut numbers = Vec::with_capacity(self.messages.len());
        for (at, (queued, rows)) in self.messages.iter().enumerate() {
            if !self.unfinished.contains(&at) {
                numbers.push(queued.number);
                counts.received += 1;
                counts.matched += u64::from(*rows > 0);
                counts.delivered += u64::from(*rows > 0 && failed.binary_search(&at).is_err());
            }
        }
        (numbers, counts)
    }

    fn failures(&self) -> impl Iterator<Item = (usize, Option<usize>, &Failure)> {
        let all = self.failures.iter().map(|(&(message, action), why)| (message, action, why));
        all.filter(|(message, ..)| !self.unfinished.contains(message))
    }
}
