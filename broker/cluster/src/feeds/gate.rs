//! The gate for messages that no worker admits: those of rules, bridges and administrators, and the wills
//! and delayed messages of the replicated state.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use broker_core::engine::Reach;
use broker_core::feed::{Accepted, FeedError, Publication, Stamp};
use broker_core::gate::{Arrival, Decision, FAILURE_TOPIC, Purpose, Verdict};
use broker_core::router::Message;
use broker_core::state::feeds::FeedOperation;
use broker_core::state::{MessageForm, Operation, OperationOutcome, Unjudged};
use broker_core::types::Millis;
use openraft::AsyncRuntime;

use super::{BATCH_BYTES, Feeds, accepted, published};
use crate::{Environment, WallClock};

/// Due messages that are judged and proposed together.
const DUE_AT_ONCE: usize = 1_024;

/// Wait before due messages are judged again, after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Decides about a message with this stamp. `None`: it passes as it is. It may wait for an extension.
pub type Judge = Box<dyn FnMut(&Arrival<'_>, &Stamp) -> Option<Box<Decision>>>;

/// Gives a judge with all schemas and extensions that this broker has applied; `None` if there are none.
/// It fails with [`FeedError::Compiling`] until they are compiled.
pub type Gates = Arc<dyn Fn() -> Result<Option<Judge>, FeedError> + Send + Sync>;

/// What the gate has made of a message that does not simply pass.
pub(super) struct Judged {
    decision: Box<Decision>,
    /// The copies for review, and the events. An event names no feed.
    notes: Vec<Publication>,
}

impl Judged {
    /// Whether the message itself is published.
    fn is_passed(&self) -> bool {
        self.decision.verdict == Verdict::Pass
    }

    /// What is published in its place, and after it.
    fn others(&self) -> impl Iterator<Item = &Message> {
        let changed = match &self.decision.verdict {
            Verdict::Changed(message) => Some(message),
            Verdict::Pass | Verdict::Refuse | Verdict::Disconnect => None,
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

/// How the answer to a publication is found.
pub(super) enum Answer {
    /// It is the outcome at this place. A diverted or flagged message has its own answer for success.
    At(usize, Option<Accepted>),
    /// The gate has ended it.
    Given(Accepted),
}

impl Answer {
    /// Adds the operations of a publication.
    pub(super) fn prepare<'a>(
        Publication { feed, stamp, message }: &'a Publication,
        judged: Option<&'a Judged>,
        operations: &mut Vec<Operation<'a>>,
    ) -> Self {
        let place = operations.len();
        if judged.is_none_or(Judged::is_passed) {
            operations.push(published(feed.as_deref(), stamp, message));
        }
        let Some(judged) = judged else { return Self::At(place, None) };
        operations.extend(judged.others().map(|other| published(None, stamp, other)));
        operations.extend(judged.notes());
        match &judged.decision {
            decision if decision.is_refusal() => Self::Given(match decision.code().is_error() {
                true => Accepted::Refused(decision.reason()),
                false => Accepted::Yes,
            }),
            decision => {
                Self::At(place, decision.failures.first().map(|it| Accepted::Marked(it.text())))
            }
        }
    }

    pub(super) fn given(self, outcomes: &[OperationOutcome]) -> Accepted {
        match self {
            Self::Given(accepted) => accepted,
            Self::At(place, marked) => match (outcomes.get(place).copied().map(accepted), marked) {
                (Some(Accepted::Yes), Some(marked)) => marked,
                (answer, _) => answer.unwrap_or(Accepted::Invalid),
            },
        }
    }
}

impl<E: Environment> Feeds<E> {
    /// Has every message for subscribers pass a gate, on the thread that publishes it.
    #[must_use]
    pub fn with_gates(mut self, gates: Gates) -> Self {
        self.gates = Some(gates);
        self
    }

    /// One answer for each message; `None` if it passes as it is, or is not to be judged.
    pub(super) fn judge<'a>(
        &self,
        messages: impl Iterator<Item = Option<(&'a Stamp, &'a Message)>> + Clone,
    ) -> Result<Vec<Option<Judged>>, FeedError> {
        let gates = self.gates.as_ref().filter(|_| messages.clone().any(|it| it.is_some()));
        let (mut gate, now) = (gates.map_or(Ok(None), |gates| gates())?, self.clock.now());
        let judge = |message: Option<_>| self.judge_one(gate.as_mut()?, now, message?);
        Ok(messages.map(judge).collect())
    }

    fn judge_one(
        &self,
        gate: &mut Judge,
        now: Millis,
        (stamp, message): (&Stamp, &Message),
    ) -> Option<Judged> {
        let publish = message.publish_at(now)?;
        let arrival = Arrival {
            publish: &publish,
            client_id: &stamp.client_id,
            username: stamp.username.as_deref(),
            address: stamp.address,
            now,
            purpose: Purpose::Publish,
        };
        let decision = gate(&arrival, stamp)?;
        let mut notes = Vec::new();
        for failure in &decision.failures {
            if let Some((feed, stamp)) = failure.review(stamp) {
                notes.push(Publication { feed: Some(feed), stamp, message: message.clone() });
            }
            // The event keeps the hops, which end a loop through a rule that republishes it.
            if self.store.feeds().want(FAILURE_TOPIC)
                && let Some(message) = failure.event(stamp, Some(&publish))
            {
                notes.push(Publication { feed: None, stamp: stamp.clone(), message });
            }
        }
        Some(Judged { decision, notes })
    }

    /// Gives the due wills and delayed messages of the state their verdicts, whenever this broker leads.
    /// It runs until it is dropped.
    pub async fn judge_due(self) {
        let mut leadership = self.meta.leadership();
        loop {
            let due = poll_fn(|context| self.poll_due(context)).await;
            if leadership.borrow_and_update().leader != Some(self.meta.node_id()) {
                drop(due);
                if leadership.changed().await.is_err() {
                    // Whoever watches the meta group reports its end.
                    return std::future::pending().await;
                }
            } else if let Err(error) = self.settle(due).await {
                tracing::debug!(%error, "due messages have no verdict yet");
                E::Runtime::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn poll_due(&self, context: &Context<'_>) -> Poll<Vec<Unjudged>> {
        let limits = (DUE_AT_ONCE, BATCH_BYTES);
        let due = self.store.unjudged(self.clock.now(), limits, context.waker());
        if due.is_empty() { Poll::Pending } else { Poll::Ready(due) }
    }

    async fn settle(&self, due: Vec<Unjudged>) -> Result<(), FeedError> {
        let (feeds, numbers) = (self.clone(), due.iter().map(|it| it.number).collect::<Vec<_>>());
        let judge = move || Ok(feeds.judge(due.iter().map(|it| Some((&it.stamp, &*it.message)))));
        let judged = E::blocking(judge).await.map_err(|_| FeedError::Unavailable)??;
        let (mut operations, mut places) = (Vec::new(), Vec::new());
        for (&number, judged) in numbers.iter().zip(&judged) {
            let is_passed = judged.as_ref().is_none_or(Judged::is_passed);
            let others = judged.iter().flat_map(Judged::others).map(MessageForm::of).collect();
            places.push(operations.len());
            operations.push(Operation::Judged { number, is_passed, others });
            operations.extend(judged.iter().flat_map(Judged::notes));
        }
        let outcomes = self.propose_operations(operations, Reach::AppliedHere).await?;
        for (number, place) in numbers.into_iter().zip(places) {
            if outcomes.get(place) == Some(&OperationOutcome::Malformed) {
                tracing::warn!("a due message is dropped, because the gate made it too large");
                let dropped = Operation::Judged { number, is_passed: false, others: Vec::new() };
                self.propose_operations(vec![dropped], Reach::AppliedHere).await?;
            }
        }
        Ok(())
    }
}
