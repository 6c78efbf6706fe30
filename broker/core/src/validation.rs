//! The interface for message validation, which runs between the ACL check and routing. Pure.
//!
//! The engine depends only on the [`MessageValidator`] trait, which `broker-validation` implements with schemas.
//! Extension [hooks](crate::hooks) run afterwards.

use std::any::Any;
use std::fmt;
use std::net::SocketAddr;

use broker_admin_api::SchemaOutcome;
use broker_policy::realm::login_name;
use broker_redact::Sensitive;

use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, PublishProperties};
use crate::feed::Stamp;
use crate::hooks::HookResult;
use crate::router::{Author, Message};
use crate::types::{Millis, QoS};

/// The topic of validation failure events.
pub const FAILURE_TOPIC: &str = "$events/schema_validation_failed";

/// The name prefix of the feed for a schema's flagged messages. The feed needs no filter. Its
/// messages keep their topics, with the reason in [`Stamp::note`].
pub const REVIEW_FEED_PREFIX: &str = "flagged/";

/// The checks for one topic, opaque to all but the [`MessageValidator`] that created them.
pub type Checks = Box<dyn Any + Send>;

/// Per-connection validation state, which survives replacement of the [`MessageValidator`].
pub type Memory = Option<Box<dyn Any + Send>>;

/// Validates messages on one thread.
pub trait MessageValidator: fmt::Debug + Send {
    /// The checks for a topic; `None` if it needs no validation.
    fn checks(&self, topic: &str) -> Option<Checks>;

    /// Validates a message against its topic's checks. Only a client's PUBLISH has a `memory`.
    fn evaluate(
        &mut self,
        checks: &Checks,
        arrival: &ValidationInput<'_>,
        memory: Option<&mut Memory>,
    ) -> ValidationResult;

    /// Counts and returns the validation failures caused by a connection closing.
    fn part(&mut self, now: Millis, client_id: &str, memory: Memory) -> Vec<Failure>;

    /// Forgets a connection's last message, which its publisher has been told to send again.
    fn retract(&mut self, _memory: &mut Memory) {}

    /// Makes an accepted message's [copies](Decision::extras) visible to the rest of its batch.
    fn note_copies(&mut self, _copies: &[Message]) {}

    /// Validates a message that a hook has moved from the topic `from`. It is not transformed or
    /// moved again. Returns `None` if it passes unchanged.
    fn check_moved(&mut self, arrival: &ValidationInput<'_>, _from: &str) -> Option<Box<Decision>> {
        self.decide(arrival)
    }

    /// Validates a message without a connection. Returns `None` if it passes unchanged.
    fn decide(&mut self, arrival: &ValidationInput<'_>) -> Option<Box<Decision>> {
        let checks = self.checks(arrival.publish.topic)?;
        self.evaluate(&checks, arrival, None).decision
    }
}

/// A message to validate.
#[derive(Debug, Clone, Copy)]
pub struct ValidationInput<'a> {
    /// The message, under its real topic. Its Message Expiry Interval counts from `now`.
    pub publish: &'a Publish<'a>,
    /// The publisher's Client Identifier.
    pub client_id: &'a str,
    /// The publisher's username, without realm or provider.
    pub username: Option<&'a str>,
    /// The publisher's address.
    pub address: Option<SocketAddr>,
    /// The cluster time.
    pub now: Millis,
    /// The date at that time.
    pub date: Millis,
    /// Why it is validated.
    pub purpose: Purpose,
}

impl<'a> ValidationInput<'a> {
    /// The input for a message that is published now, from an unknown address.
    pub(crate) fn of(
        now: Millis,
        date: Millis,
        author: Author<'a>,
        publish: &'a Publish<'a>,
    ) -> Self {
        let (client_id, username) = (author.client_id, login_name(author.username));
        Self { publish, client_id, username, address: None, now, date, purpose: Purpose::Publish }
    }
}

/// Why a message is validated, which determines the counters to update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It is published now. All counters are updated.
    Publish,
    /// As `Publish`, for a will or delayed message. No publisher can retry it.
    Due,
    /// It is delayed, and is validated again when due. Only a rejection is counted.
    Delay,
    /// A dry run. No counters are updated.
    DryRun,
}

/// The result and cost of a validation.
#[derive(Debug)]
pub struct ValidationResult {
    /// The cost, in metered steps.
    pub steps: u64,
    /// `None` if the message passes unchanged.
    pub decision: Option<Box<Decision>>,
}

/// The validation result of a message that does not simply pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// The action to take.
    pub action: MessageAction,
    /// The failed checks. The first determines the action.
    pub failures: Vec<Failure>,
    /// Further messages to publish, such as the retained copy of a Sparkplug birth.
    pub extras: Vec<Message>,
    /// The reason, if an extension made the final decision or there is no verdict.
    pub hook_reason: Option<HookReason>,
}

/// An extension's reason for a change or rejection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HookReason {
    /// The reason, including the extension's name.
    pub text: Sensitive,
    /// The reason code for the client. `Success` hides the rejection.
    pub code: ReasonCode,
    /// Whether the message has become a dead letter, so that no other group member may get it.
    pub is_dead_letter: bool,
}

impl HookReason {
    /// A reason that involves no dead letter.
    #[must_use]
    pub const fn new(text: Sensitive, code: ReasonCode) -> Self {
        Self { text, code, is_dead_letter: false }
    }
}

/// The action to take on a validated message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MessageAction {
    /// Publish it unchanged.
    #[default]
    Pass,
    /// Publish this transformed, flagged or diverted message instead, with the same QoS.
    Changed(Message),
    /// Reject it.
    Refuse,
    /// Reject it and disconnect the publisher.
    Disconnect,
    /// There is no verdict yet. Do not acknowledge it, or try again if it is already acknowledged.
    Retry,
}

/// One failed check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The schema's name.
    pub schema: String,
    /// The field and its error. Never includes the value.
    pub reason: Sensitive,
    /// The message's outcome. With `Flagged`, a copy is stored for review.
    pub outcome: SchemaOutcome,
}

impl Failure {
    /// `schema NAME: REASON`.
    #[must_use]
    pub fn text(&self) -> Sensitive {
        self.reason.prefixed_with(format_args!("schema {}", self.schema))
    }

    /// The feed and the stamp of the message's copy for review; `None` unless it is flagged.
    #[must_use]
    pub fn review_target(&self, stamp: &Stamp) -> Option<(String, Stamp)> {
        (self.outcome == SchemaOutcome::Flagged).then(|| {
            let stamp = Stamp { note: Some(self.reason.reveal().to_owned()), ..stamp.clone() };
            (format!("{REVIEW_FEED_PREFIX}{}", self.schema), stamp)
        })
    }

    /// The event for rules, on [`FAILURE_TOPIC`]. `publish` is `None` for a disconnect.
    #[must_use]
    pub fn event(
        &self,
        stamp: &Stamp,
        date: Millis,
        publish: Option<&Publish<'_>>,
    ) -> Option<Message> {
        let payload = crate::engine::failure_event(self, stamp, date, publish);
        let event = Publish {
            dup: false,
            qos: QoS::AtMostOnce,
            retain: false,
            topic: FAILURE_TOPIC,
            packet_id: None,
            properties: PublishProperties::default(),
            payload: payload.as_bytes(),
        };
        Message::new(&event, Millis::NEVER).ok()
    }
}

/// The message that deletes a retained copy.
fn deletion_of(copy: &Message) -> Option<Message> {
    let (payload, properties) = Default::default();
    Message::new(&Publish { payload, properties, ..copy.as_publish()? }, Millis::NEVER).ok()
}

impl Decision {
    /// Visits the message that results from schema validation; `None` if it was rejected.
    pub fn with_validated<T>(
        decision: Option<&Self>,
        now: Millis,
        publish: &Publish<'_>,
        look: impl FnOnce(&Publish<'_>) -> T,
    ) -> Option<T> {
        match decision.map(|decision| &decision.action) {
            None | Some(MessageAction::Pass) => Some(look(publish)),
            Some(MessageAction::Changed(made)) => Some(look(&made.to_publish_at(now)?)),
            Some(MessageAction::Refuse | MessageAction::Disconnect | MessageAction::Retry) => None,
        }
    }

    /// Combines the schemas' decision on a message with the result of its hooks.
    #[must_use]
    pub fn with_hook_result(
        decision: Option<Box<Self>>,
        hook_result: HookResult,
        original: &ValidationInput<'_>,
        validator: Option<&mut Box<dyn MessageValidator>>,
    ) -> Option<Box<Self>> {
        let mut extras = Vec::new();
        let (action, failures, remark) = match hook_result {
            HookResult::Pass | HookResult::Filter(..) => return decision,
            HookResult::Message(made) => {
                let mut decision = decision.unwrap_or_default();
                decision.hook_reason = Some(HookReason::new(made.1.into(), ReasonCode::Success));
                decision.replace_message(made.0, original, validator);
                return Some(decision);
            }
            HookResult::Refused(remark) => {
                (MessageAction::Refuse, decision.map(|it| it.failures), remark)
            }
            // The attempt that has a verdict reports the schema failures.
            HookResult::Failed(remark) => {
                // An edge node already uses the aliases of its new birth, so the old one is void.
                extras.extend(decision.iter().flat_map(|it| &it.extras).filter_map(deletion_of));
                (MessageAction::Retry, None, remark)
            }
        };
        Some(Box::new(Self {
            action,
            failures: failures.unwrap_or_default(),
            extras,
            hook_reason: Some(*remark),
        }))
    }

    /// Publishes a hook's output instead, also in the copies, if the schemas of its topic accept it.
    fn replace_message(
        &mut self,
        made: Message,
        original: &ValidationInput<'_>,
        validator: Option<&mut Box<dyn MessageValidator>>,
    ) {
        let now = original.now;
        let before = std::mem::replace(&mut self.action, MessageAction::Refuse);
        let input = match &before {
            MessageAction::Changed(input) => input.to_publish_at(now),
            _ => Some(*original.publish),
        };
        let Some((input, output)) = input.zip(made.to_publish_at(now)) else {
            return self.extras.clear();
        };
        let rewrite = |copy: &Message| {
            let Publish { topic, retain, payload, .. } = copy.as_publish()?;
            let payload = if output.payload == input.payload { payload } else { output.payload };
            Message::new(&Publish { topic, retain, payload, ..output }, made.expires_at()).ok()
        };
        self.extras = self.extras.iter().filter_map(rewrite).collect();
        let moved = validator.filter(|_| output.topic != input.topic).and_then(|validator| {
            validator.check_moved(&ValidationInput { publish: &output, ..*original }, input.topic)
        });
        self.action = MessageAction::Changed(made);
        let Some(moved) = moved else { return };
        let is_stopped = moved.is_refusal() || moved.action == MessageAction::Retry;
        if is_stopped || !moved.extras.is_empty() {
            self.extras = moved.extras;
        }
        if moved.action != MessageAction::Pass {
            (self.action, self.hook_reason) = (moved.action, moved.hook_reason);
        }
        self.failures.splice(..0, moved.failures);
    }

    /// The message as events show it to rules: with the content that results from validation, and
    /// with none while it has no verdict.
    #[must_use]
    pub fn for_events<'a>(&'a self, now: Millis, publish: &Publish<'a>) -> Publish<'a> {
        let content = match &self.action {
            MessageAction::Changed(made) => made.to_publish_at(now),
            MessageAction::Retry => None,
            MessageAction::Pass | MessageAction::Refuse | MessageAction::Disconnect => {
                Some(*publish)
            }
        };
        let (payload, properties) =
            content.map(|it| (it.payload, it.properties)).unwrap_or_default();
        Publish { payload, properties, ..*publish }
    }

    /// The deciding hook reason or failure, as a Reason String; empty if there is none.
    #[must_use]
    pub fn reason(&self) -> Sensitive {
        let remark = self.hook_reason.as_ref().map(|remark| remark.text.clone());
        remark.or_else(|| self.failures.first().map(Failure::text)).unwrap_or_default()
    }

    /// The reason code for the publisher of a rejected message.
    #[must_use]
    pub fn code(&self) -> ReasonCode {
        self.hook_reason.as_ref().map_or(ReasonCode::PayloadFormatInvalid, |remark| remark.code)
    }

    /// Describes the outcome for a message on `topic`.
    #[must_use]
    pub fn describe(&self, topic: &str) -> Sensitive {
        let (MessageAction::Changed(made), None) = (&self.action, &self.hook_reason) else {
            return self.reason();
        };
        match (self.failures.is_empty(), made.topic() == topic) {
            (true, true) => "a schema transforms it".into(),
            (true, false) => format!("a schema moves it to {}", made.topic()).into(),
            (false, true) => self.reason().map(|why| format!("it is flagged by {why}")),
            (false, false) => {
                self.reason().map(|why| format!("it is diverted to {} by {why}", made.topic()))
            }
        }
    }

    /// Whether the message is rejected.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        matches!(self.action, MessageAction::Refuse | MessageAction::Disconnect)
    }
}
