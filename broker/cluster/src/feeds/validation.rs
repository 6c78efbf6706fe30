//! Validates messages that bypass the workers: those from rules, bridges and administrators, and
//! wills and delayed messages from the replicated state.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use broker_core::cluster_state::Feature;
use broker_core::engine::CommitLevel;
use broker_core::feed::{FeedError, Publication, PublishOutcome, Stamp};
use broker_core::router::Message;
use broker_core::state::feeds::FeedOperation;
use broker_core::state::{MessageForm, Operation, OperationOutcome, Unvalidated};
use broker_core::types::{Millis, QoS};
use broker_core::validation::{Decision, FAILURE_TOPIC, MessageAction, Purpose, ValidationInput};
use openraft::AsyncRuntime;

use super::{BATCH_BYTES, Feeds, accepted, published};
use crate::Environment;

/// Batch size for validating and proposing wills and delayed messages.
const DUE_AT_ONCE: usize = 1_024;

/// Retry delay after a failed batch.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Validates a message; `None` means accepted unchanged. May wait for an extension.
pub type Validator = Box<dyn FnMut(&ValidationInput<'_>, &Stamp) -> Option<Box<Decision>>>;

/// Creates a validator for the applied schemas and extensions; `None` if there are none. Fails with
/// [`FeedError::Compiling`] until they are compiled.
pub type ValidatorFactory = Arc<dyn Fn() -> Result<Option<Validator>, FeedError> + Send + Sync>;

/// The validation result of a message that is not simply accepted.
pub(super) struct Validated {
    decision: Box<Decision>,
    /// Review copies and failure events. Events have no target feed.
    notes: Vec<Publication>,
}

impl Validated {
    /// Whether the message itself is published.
    fn is_passed(&self) -> bool {
        self.decision.verdict == MessageAction::Pass
    }

    /// Whether a hook has refused the message only because it could not run or publish.
    fn is_transient(&self) -> bool {
        self.decision.is_refusal()
            && self.decision.remark.as_ref().is_some_and(|it| it.is_transient)
    }

    /// The replacement messages and follow-up messages.
    fn others(&self) -> impl Iterator<Item = &Message> {
        let changed = match &self.decision.verdict {
            MessageAction::Changed(message) => Some(message),
            MessageAction::Pass | MessageAction::Refuse | MessageAction::Disconnect => None,
        };
        changed.into_iter().chain(&self.decision.also)
    }

    fn notes(&self) -> impl Iterator<Item = Operation<'_>> {
        self.notes.iter().map(|Publication { feed, stamp, message }| match feed {
            Some(feed) => published(Some(feed), stamp, message),
            None => {
                let (stamp, message) = (stamp.clone(), MessageForm::of(message));
                Operation::Feed(FeedOperation::Offer { stamp, message })
            }
        })
    }
}

/// The source of a publication's result.
pub(super) enum PendingResult {
    /// The outcome at this index. A diverted or flagged message overrides the success value.
    At(usize, Option<PublishOutcome>),
    /// Validation stopped the message with this result.
    Given(PublishOutcome),
}

impl PendingResult {
    /// Adds the operations of a publication.
    pub(super) fn prepare<'a>(
        Publication { feed, stamp, message }: &'a Publication,
        evaluated: Option<&'a Validated>,
        operations: &mut Vec<Operation<'a>>,
    ) -> Self {
        let place = operations.len();
        if evaluated.is_none_or(Validated::is_passed) {
            operations.push(published(feed.as_deref(), stamp, message));
        }
        let Some(evaluated) = evaluated else { return Self::At(place, None) };
        operations.extend(evaluated.others().map(|other| published(None, stamp, other)));
        operations.extend(evaluated.notes());
        match &evaluated.decision {
            decision if decision.is_refusal() => Self::Given(match decision.code().is_error() {
                true => PublishOutcome::Refused(decision.reason()),
                false => PublishOutcome::Yes,
            }),
            decision => Self::At(
                place,
                decision.failures.first().map(|it| PublishOutcome::Marked(it.text())),
            ),
        }
    }

    pub(super) fn given(self, outcomes: &[OperationOutcome]) -> PublishOutcome {
        match self {
            Self::Given(accepted) => accepted,
            Self::At(place, marked) => match (outcomes.get(place).copied().map(accepted), marked) {
                (Some(PublishOutcome::Yes), Some(marked)) => marked,
                (answer, _) => answer.unwrap_or(PublishOutcome::Invalid),
            },
        }
    }
}

impl<E: Environment> Feeds<E> {
    /// Validates every message for subscribers on the publishing thread.
    #[must_use]
    pub fn with_gates(mut self, gates: ValidatorFactory) -> Self {
        self.gates = Some(gates);
        self
    }

    /// Whether a full in-memory queue refuses a message, or one that its validation produced.
    pub(super) fn is_refused_in_memory(
        &self,
        publication: &Publication,
        evaluated: Option<&Validated>,
    ) -> bool {
        let is_passed = publication.feed.is_none() && evaluated.is_none_or(Validated::is_passed);
        let mut messages = evaluated
            .into_iter()
            .flat_map(Validated::others)
            .chain(is_passed.then_some(&publication.message));
        self.meta.session_limits().refuses
            && messages.any(|it| {
                it.qos() != QoS::AtMostOnce && self.store.is_refused_in_memory(it.topic())
            })
    }

    /// Returns one result per message; `None` if it is accepted unchanged or exempt.
    pub(super) fn evaluate<'a>(
        &self,
        messages: impl Iterator<Item = Option<(&'a Stamp, &'a Message)>> + Clone,
    ) -> Result<Vec<Option<Validated>>, FeedError> {
        let gates = self.gates.as_ref().filter(|_| messages.clone().any(|it| it.is_some()));
        let (mut gate, now) = (gates.map_or(Ok(None), |gates| gates())?, self.meta.now());
        let evaluate = |message: Option<_>| self.evaluate_one(gate.as_mut()?, now, message?);
        Ok(messages.map(evaluate).collect())
    }

    fn evaluate_one(
        &self,
        gate: &mut Validator,
        now: Millis,
        (stamp, message): (&Stamp, &Message),
    ) -> Option<Validated> {
        let publish = message.publish_at(now)?;
        let arrival = ValidationInput {
            publish: &publish,
            client_id: &stamp.client_id,
            username: stamp.username.as_deref(),
            address: stamp.address,
            now,
            date: self.store.time().date(now),
            purpose: Purpose::Publish,
        };
        let decision = gate(&arrival, stamp)?;
        let mut notes = Vec::new();
        for failure in &decision.failures {
            if let Some((feed, stamp)) = failure.review(stamp) {
                notes.push(Publication { feed: Some(feed), stamp, message: message.clone() });
            }
            // The event keeps the hop count, which breaks loops through a republishing rule.
            if self.store.feeds().want(FAILURE_TOPIC)
                && let Some(message) = failure.event(stamp, arrival.date, Some(&publish))
            {
                notes.push(Publication { feed: None, stamp: stamp.clone(), message });
            }
        }
        Some(Validated { decision, notes })
    }

    /// Validates due wills and delayed messages while this broker is leader. Runs until dropped.
    pub async fn evaluate_due(self) {
        while self.meta.time_known().await.is_err() {}
        let mut leadership = self.meta.leadership();
        loop {
            let due = poll_fn(|context| self.poll_due(context)).await;
            if leadership.borrow_and_update().leader != Some(self.meta.node_id()) {
                drop(due);
                if leadership.changed().await.is_err() {
                    // The task that monitors the Raft group reports its shutdown.
                    return std::future::pending().await;
                }
            } else if let Err(error) = self.settle(due).await {
                tracing::debug!(%error, "cannot validate wills and delayed messages yet");
                E::Runtime::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn poll_due(&self, context: &Context<'_>) -> Poll<Vec<Unvalidated>> {
        let limits = (DUE_AT_ONCE, BATCH_BYTES);
        let due = self.store.unjudged(self.meta.now(), limits, context.waker());
        if due.is_empty() { Poll::Pending } else { Poll::Ready(due) }
    }

    async fn settle(&self, due: Vec<Unvalidated>) -> Result<(), FeedError> {
        let (feeds, numbers) = (self.clone(), due.iter().map(|it| it.number).collect::<Vec<_>>());
        let evaluate =
            move || Ok(feeds.evaluate(due.iter().map(|it| Some((&it.stamp, &*it.message)))));
        let evaluated = E::blocking(evaluate).await.map_err(|_| FeedError::Unavailable)??;
        let (mut operations, mut places) = (Vec::new(), Vec::new());
        for (&number, evaluated) in numbers.iter().zip(&evaluated) {
            let is_passed = evaluated.as_ref().is_none_or(Validated::is_passed);
            let others =
                evaluated.iter().flat_map(Validated::others).map(MessageForm::of).collect();
            places.push(operations.len());
            if evaluated.as_ref().is_some_and(Validated::is_transient)
                && self.store.has_feature(Feature::RefusingQueues)
            {
                operations.push(Operation::ValidationFailed { number });
                continue;
            }
            operations.push(Operation::Validated { number, is_passed, others });
            operations.extend(evaluated.iter().flat_map(Validated::notes));
        }
        let outcomes = self.propose_operations(operations, CommitLevel::AppliedHere).await?;
        for (number, place) in numbers.into_iter().zip(places) {
            if outcomes.get(place) == Some(&OperationOutcome::Malformed) {
                tracing::warn!("dropped a will or delayed message: too large after transformation");
                let dropped = Operation::Validated { number, is_passed: false, others: Vec::new() };
                self.propose_operations(vec![dropped], CommitLevel::AppliedHere).await?;
            }
        }
        Ok(())
    }
}
