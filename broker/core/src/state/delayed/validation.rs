//! Wills and delayed messages that are due and await validation. Pure.
//!
//! The state machine cannot run schemas, because broker versions might disagree. It stores the
//! message until a broker proposes the result. One entry then removes and publishes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use super::DelayedEntry;
use crate::cluster_state::Feature;
use crate::feed::Stamp;
use crate::router::Message;
use crate::state::{Applier, MessageForm, OperationOutcome, ReplicatedState, lock};
use crate::types::{ClientId, Millis};

/// The interval between attempts to validate a delayed message.
const RETRY_MILLIS: u64 = 5_000;

/// A will or delayed message that awaits validation.
#[derive(Debug, Clone)]
pub struct Unvalidated {
    /// Its increasing ID, for [`Operation::Validated`](crate::state::Operation::Validated).
    pub number: u64,
    /// Origin metadata.
    pub stamp: Stamp,
    /// The message. Its publisher was authorised when it became due.
    pub message: Arc<Message>,
    /// Whether [`Operation::ValidationFailed`](crate::state::Operation::ValidationFailed) can postpone it.
    pub is_delayed: bool,
}

impl ReplicatedState {
    /// The oldest messages with a number above `after` that await validation, up to the one that
    /// reaches a limit. If there are none, `waker` is woken when one arrives.
    #[must_use]
    pub fn unjudged(
        &self,
        now: Millis,
        after: u64,
        (count_max, bytes_max): (usize, usize),
        waker: &Waker,
    ) -> Vec<Unvalidated> {
        let (mut control, mut found, mut bytes) = (self.control(), Vec::new(), 0);
        for &(number, ref held) in
            control.delayed.unjudged().behind(&|(number, _)| *number <= after).take(count_max)
        {
            let stamp = Stamp::of(now, held.client_id.as_str(), held.username.as_deref());
            found.push(Unvalidated {
                number,
                stamp,
                message: Arc::clone(&held.message),
                is_delayed: held.delayed_as.is_some(),
            });
            bytes += held.message.bytes();
            if bytes >= bytes_max {
                break;
            }
        }
        control.evaluate = found.is_empty().then(|| waker.clone());
        found
    }

    /// The numbers of the oldest and newest messages that await validation.
    #[must_use]
    pub fn unjudged_numbers(&self) -> Option<(u64, u64)> {
        let control = self.control();
        let all = control.delayed.unjudged();
        Some((all.first()?.0, all.last()?.0))
    }

    /// The number of the last message of this client that awaits validation.
    pub(crate) fn last_unvalidated_of(&self, client_id: &str) -> Option<u64> {
        if !self.has_unvalidated.load(Ordering::Acquire) {
            return None;
        }
        let control = self.control();
        let client_id = ClientId::new(client_id);
        let ((owner, inverted), ()) =
            control.delayed.by_client.behind(&|((id, _), ())| *id < client_id).next().cloned()?;
        (owner == client_id).then_some(u64::MAX - inverted)
    }

    /// The message with this number, while it awaits validation.
    pub(crate) fn unvalidated(&self, number: u64) -> Option<Arc<Message>> {
        self.control().delayed.unjudged().value(&number).map(|held| Arc::clone(&held.message))
    }
}

impl Applier<'_> {
    /// Whether a will or delayed message on this topic needs validation.
    pub(in crate::state) fn needs_verdict(&mut self, topic: &str) -> bool {
        if !self.store.has_feature(Feature::Verdicts) {
            return false;
        }
        let mut coverage = lock(&self.store.coverage);
        if !std::mem::replace(&mut self.knows_coverage, true) {
            coverage.follow(self.context.policy);
        }
        coverage.covers(topic)
    }

    pub(in crate::state) fn await_verdict(&mut self, held: DelayedEntry) {
        if self.control.delayed.add_unjudged(held) {
            let evaluate = self.control.evaluate.take();
            self.control.woken.extend(evaluate);
        } else {
            self.count_full(1);
        }
    }

    pub(in crate::state) fn retry_validation(&mut self, number: u64) -> OperationOutcome {
        let Some(held) = self.control.delayed.take_unjudged(number) else {
            return OperationOutcome::Stale;
        };
        if let Some(number) = held.delayed_as {
            self.control.delayed.insert(
                Millis((self.now.0 + 1).next_multiple_of(RETRY_MILLIS)),
                number,
                held,
            );
        }
        OperationOutcome::Done
    }

    pub(in crate::state) fn evaluated(
        &mut self,
        number: u64,
        is_passed: bool,
        others: &[MessageForm<'_>],
    ) -> OperationOutcome {
        let Some(held) = self.control.delayed.take_unjudged(number) else {
            return OperationOutcome::Stale;
        };
        let original = is_passed.then(|| Message::clone(&held.message));
        let messages =
            Vec::from_iter(original.into_iter().chain(others.iter().map(MessageForm::message)));
        if let Some(number) = held.delayed_as
            && let Some(at) =
                messages.iter().find_map(|it| self.postponed_to((self.now.plus(1), number), it))
        {
            self.control.delayed.insert(at, number, held);
            return OperationOutcome::Done;
        }
        let publish = |this: &mut Self| {
            for message in messages {
                let is_own_topic = message.topic() == held.message.topic();
                this.publish_as(&held.client_id, held.username.as_deref(), message, is_own_topic);
            }
        };
        match held.delayed_as {
            Some(_) => publish(self),
            None => self.with_will_limits(publish),
        }
        OperationOutcome::Done
    }
}
