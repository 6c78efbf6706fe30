//! Validates messages that bypass the workers: those from rules, bridges and administrators, and
//! wills and delayed messages from the replicated state.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::feed::{FeedError, Publication, PublishOutcome, Stamp};
use broker_core::router::Message;
use broker_core::state::feeds::FeedOperation;
use broker_core::state::{MessageForm, Operation, OperationOutcome};
use broker_core::types::QoS;
use broker_core::validation::{Decision, FAILURE_TOPIC, MessageAction, Purpose, ValidationInput};

use super::{Feeds, publish_operation, publish_outcome};
use crate::Environment;

/// After this many failures and this much time, only the last message of a batch is still tried.
const FAILURES_MAX: usize = 3;
const FAILING_MILLIS_MAX: u64 = 1_000;

/// Validates a message; `None` means accepted unchanged. May wait for an extension.
pub type Validator = Box<dyn FnMut(&ValidationInput<'_>, &Stamp) -> Option<Box<Decision>>>;

/// Creates a validator for the applied schemas and extensions; `None` if there are none. Fails with
/// [`FeedError::Compiling`] until they are compiled.
pub type ValidatorFactory = Arc<dyn Fn() -> Result<Option<Validator>, FeedError> + Send + Sync>;

/// The validation result of a message that is not simply accepted.
pub(super) struct Validated {
    decision: Box<Decision>,
    /// Review copies and failure events. Events have no target feed.
    reports: Vec<Publication>,
}

impl Validated {
    /// Whether the message itself is published.
    pub(super) fn is_accepted(&self) -> bool {
        self.decision.action == MessageAction::Pass
    }

    /// Whether there is no verdict.
    pub(super) fn must_retry(&self) -> bool {
        self.decision.action == MessageAction::Retry
    }

    /// The replacement messages and follow-up messages.
    pub(super) fn derived_messages(&self) -> impl Iterator<Item = &Message> {
        let changed = match &self.decision.action {
            MessageAction::Changed(message) => Some(message),
            MessageAction::Pass
            | MessageAction::Refuse
            | MessageAction::Disconnect
            | MessageAction::Retry => None,
        };
        changed.into_iter().chain(&self.decision.extras)
    }

    pub(super) fn report_operations(&self) -> impl Iterator<Item = Operation<'_>> {
        self.reports.iter().map(|Publication { feed, stamp, message }| match feed {
            Some(feed) => publish_operation(Some(feed), stamp, message),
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
        if evaluated.is_none_or(Validated::is_accepted) {
            operations.push(publish_operation(feed.as_deref(), stamp, message));
        }
        let Some(evaluated) = evaluated else { return Self::At(place, None) };
        operations.extend(
            evaluated.derived_messages().map(|other| publish_operation(None, stamp, other)),
        );
        operations.extend(evaluated.report_operations());
        let decision = &evaluated.decision;
        match decision.action {
            MessageAction::Pass | MessageAction::Changed(_) => Self::At(
                place,
                decision.failures.first().map(|it| PublishOutcome::Marked(it.text())),
            ),
            MessageAction::Refuse | MessageAction::Disconnect => {
                Self::Given(match decision.code().is_error() {
                    true => PublishOutcome::Refused(decision.reason()),
                    false => PublishOutcome::Yes,
                })
            }
            MessageAction::Retry => Self::Given(PublishOutcome::Retry(decision.reason())),
        }
    }

    pub(super) fn resolve(self, outcomes: &[OperationOutcome]) -> PublishOutcome {
        match self {
            Self::Given(accepted) => accepted,
            Self::At(place, marked) => {
                match (outcomes.get(place).copied().map(publish_outcome), marked) {
                    (Some(PublishOutcome::Yes), Some(marked)) => marked,
                    (answer, _) => answer.unwrap_or(PublishOutcome::Invalid),
                }
            }
        }
    }
}

impl<E: Environment> Feeds<E> {
    /// Validates every message for subscribers on the publishing thread.
    #[must_use]
    pub fn with_validators(mut self, validators: ValidatorFactory) -> Self {
        self.validators = Some(validators);
        self
    }

    /// Whether a full in-memory queue refuses a message, or one that its validation produced.
    pub(super) fn is_refused_in_memory(
        &self,
        publication: &Publication,
        evaluated: Option<&Validated>,
    ) -> bool {
        let is_passed = publication.feed.is_none() && evaluated.is_none_or(Validated::is_accepted);
        let mut messages = evaluated
            .into_iter()
            .flat_map(Validated::derived_messages)
            .chain(is_passed.then_some(&publication.message));
        self.raft.session_limits().refuses
            && messages.any(|it| {
                it.qos() != QoS::AtMostOnce && self.store.is_refused_in_memory(it.topic())
            })
    }

    /// Returns one result per message; `None` if it is accepted unchanged or exempt. A message
    /// without a verdict also holds back the later ones on its topic, which only probe the hooks.
    pub(super) fn validate_messages<'a>(
        &self,
        messages: impl Iterator<Item = Option<(&'a Stamp, &'a Message)>> + Clone,
    ) -> Result<Vec<Option<Validated>>, FeedError> {
        let validators =
            self.validators.as_ref().filter(|_| messages.clone().any(|it| it.is_some()));
        let Some(mut validator) = validators.map_or(Ok(None), |validators| validators())? else {
            return Ok(messages.map(|_| None).collect());
        };
        let (now, last) = (self.raft.now(), messages.clone().count() - 1);
        // Each held topic, and whether a probe has passed.
        let (mut held, mut failures, mut retry) = (BTreeMap::new(), 0, None);
        let evaluate = |(index, message): (usize, Option<(&'a Stamp, &'a Message)>)| {
            let topic = message?.1.topic();
            let is_slow =
                failures >= FAILURES_MAX && self.raft.now().since(now) > FAILING_MILLIS_MAX;
            let mut has_passed = held.get(topic) == Some(&true);
            if !has_passed && (!is_slow || index == last) {
                match self.validate_message(&mut validator, Purpose::Publish, message?) {
                    Some(failed) if failed.must_retry() => {
                        (failures, retry) = (failures + 1, Some(failed.decision))
                    }
                    Some(rejected) if rejected.decision.is_refusal() => return Some(rejected),
                    _ if held.contains_key(topic) => has_passed = true,
                    accepted => return accepted,
                }
            }
            held.insert(topic, has_passed);
            retry.clone().map(|decision| Validated { decision, reports: Vec::new() })
        };
        Ok(messages.enumerate().map(evaluate).collect())
    }

    pub(super) fn validate_message(
        &self,
        validator: &mut Validator,
        purpose: Purpose,
        (stamp, message): (&Stamp, &Message),
    ) -> Option<Validated> {
        let now = self.raft.now();
        let publish = message.to_publish_at(now)?;
        let arrival = ValidationInput {
            publish: &publish,
            client_id: &stamp.client_id,
            username: stamp.username.as_deref(),
            address: stamp.address,
            now,
            date: self.store.time().date(now),
            purpose,
        };
        let decision = validator(&arrival, stamp)?;
        let mut reports = Vec::new();
        for failure in &decision.failures {
            if let Some((feed, stamp)) = failure.review_target(stamp) {
                reports.push(Publication { feed: Some(feed), stamp, message: message.clone() });
            }
            // The event keeps the hop count, which breaks loops through a republishing rule.
            if self.store.feeds().matches_topic(FAILURE_TOPIC)
                && let Some(message) =
                    failure.event(stamp, arrival.date, Some(&decision.for_events(now, &publish)))
            {
                reports.push(Publication { feed: None, stamp: stamp.clone(), message });
            }
        }
        Some(Validated { decision, reports })
    }
}
