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
use crate::loss_reason::LossReason;
use crate::router::Message;
use crate::state::{Applier, MessageForm, OperationOutcome, ReplicatedState, lock};
use crate::types::{ClientId, Millis};

/// A client with more pending messages is assumed to have one on every topic.
const SEARCHED_MAX: usize = 64;

/// A will or delayed message that awaits validation.
#[derive(Debug, Clone)]
pub struct Unvalidated {
    /// Its increasing ID, for [`Operation::Validated`](crate::state::Operation::Validated).
    pub number: u64,
    /// Origin metadata.
    pub stamp: Stamp,
    /// The message. Its publisher was authorised when it became due.
    pub message: Arc<Message>,
    /// Whether it is a delayed message rather than a will.
    pub is_delayed: bool,
    /// Whether an earlier message of its client, before the requested range, still awaits validation.
    pub has_predecessor: bool,
}

impl ReplicatedState {
    /// The oldest messages with a number above `after` that await validation, up to the one that
    /// reaches a limit. If there are none, `waker` is woken when one arrives.
    #[must_use]
    pub fn unvalidated(
        &self,
        now: Millis,
        after: u64,
        (count_max, bytes_max): (usize, usize),
        waker: Option<&Waker>,
    ) -> Vec<Unvalidated> {
        let (mut control, mut found, mut bytes) = (self.bookkeeping(), Vec::new(), 0);
        for &(number, ref held) in control
            .delayed
            .unvalidated()
            .iter_after(&|(number, _)| *number <= after)
            .take(count_max)
        {
            let key = (held.client_id.clone(), u64::MAX - after);
            let has_predecessor = control
                .delayed
                .by_client
                .iter_after(&|(it, ())| *it < key)
                .next()
                .is_some_and(|((owner, _), ())| *owner == key.0);
            let stamp = Stamp::of(now, held.client_id.as_str(), held.username.as_deref());
            found.push(Unvalidated {
                number,
                stamp,
                message: Arc::clone(&held.message),
                is_delayed: held.delayed_as.is_some(),
                has_predecessor,
            });
            bytes += held.message.bytes();
            if bytes >= bytes_max {
                break;
            }
        }
        if let Some(waker) = waker {
            control.validation_waker = found.is_empty().then(|| waker.clone());
        }
        found
    }

    /// The numbers of the oldest and newest messages that await validation.
    #[must_use]
    pub fn unvalidated_numbers(&self) -> Option<(u64, u64)> {
        let control = self.bookkeeping();
        let all = control.delayed.unvalidated();
        Some((all.first()?.0, all.last()?.0))
    }

    /// The number of the last message of this client that awaits validation.
    pub(crate) fn last_unvalidated_of(&self, client_id: &str) -> Option<u64> {
        if !self.has_unvalidated.load(Ordering::Acquire) {
            return None;
        }
        let control = self.bookkeeping();
        let client_id = ClientId::new(client_id);
        let ((owner, inverted), ()) = control
            .delayed
            .by_client
            .iter_after(&|((id, _), ())| *id < client_id)
            .next()
            .cloned()?;
        (owner == client_id).then_some(u64::MAX - inverted)
    }

    /// Whether the message with this number, or an earlier one of its client, may await validation on
    /// `topic`. `None` once that message has a verdict.
    pub(crate) fn is_unvalidated_on(&self, number: u64, topic: &str) -> Option<bool> {
        let delayed = &self.bookkeeping().delayed;
        let key = (delayed.unvalidated().value(&number)?.client_id.clone(), u64::MAX - number);
        let is_before = |(it, ()): &((ClientId, u64), ())| *it < key;
        let own = delayed.by_client.iter_after(&is_before).take_while(|((id, _), ())| *id == key.0);
        let held = own
            .filter_map(|((_, inverted), ())| delayed.unvalidated().value(&(u64::MAX - inverted)));
        Some(
            held.enumerate()
                .any(|(count, it)| count == SEARCHED_MAX || it.message.topic() == topic),
        )
    }
}

impl Applier<'_> {
    /// Whether a will or delayed message on this topic needs validation.
    pub(in crate::state) fn needs_validation(&mut self, topic: &str) -> bool {
        if !self.store.has_feature(Feature::Verdicts) {
            return false;
        }
        let mut coverage = lock(&self.store.validated_topics);
        if !std::mem::replace(&mut self.knows_coverage, true) {
            coverage.sync_with(self.context.policy);
        }
        coverage.covers(topic)
    }

    pub(in crate::state) fn queue_for_validation(&mut self, held: DelayedEntry) {
        if self.bookkeeping.delayed.add_unvalidated(held) {
            let evaluate = self.bookkeeping.validation_waker.take();
            self.bookkeeping.to_wake.extend(evaluate);
        } else {
            self.count_full_drops(1);
        }
    }

    pub(in crate::state) fn apply_validation(
        &mut self,
        number: u64,
        is_passed: bool,
        others: &[MessageForm<'_>],
    ) -> OperationOutcome {
        let Some(held) = self.bookkeeping.delayed.take_unvalidated(number) else {
            return OperationOutcome::Stale;
        };
        if !is_passed && held.message.expires_at() <= self.now {
            self.applied.drops.expired += 1;
        } else if !is_passed && others.is_empty() {
            let (client_id, username) = (held.client_id.clone(), held.username.clone());
            self.applied.drops.add_deferred(
                client_id,
                username,
                LossReason::WillRejected,
                &held.message,
            );
        }
        let original = is_passed.then(|| Message::clone(&held.message));
        let messages =
            Vec::from_iter(original.into_iter().chain(others.iter().map(MessageForm::to_message)));
        if let Some(number) = held.delayed_as
            && let Some(at) =
                messages.iter().find_map(|it| self.retry_time((self.now.plus(1), number), it))
        {
            self.bookkeeping.delayed.insert(at, number, held);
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
