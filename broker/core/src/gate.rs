//! The gate that a message passes between the right to publish and its route. Pure.
//!
//! An engine knows only this trait. `broker-gate` implements it with the schemas. The
//! [hooks](crate::hooks) of extensions come after it.

use std::any::Any;
use std::fmt;
use std::net::SocketAddr;

use broker_admin_api::SchemaOutcome;
use broker_redact::Sensitive;

use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, PublishProperties};
use crate::feed::Stamp;
use crate::hooks::Ruling;
use crate::router::Message;
use crate::types::{Millis, QoS};

/// The topic of the event about a failure.
pub const FAILURE_TOPIC: &str = "$events/schema_validation_failed";

/// Begins the name of the feed that keeps a schema's flagged messages. The feed needs no filter. Its
/// messages have their own topics, and the reason is their [`Stamp::note`].
pub const REVIEW_FEED_PREFIX: &str = "flagged/";

/// What a gate has to check on one topic. Only that gate can read it.
pub type Checks = Box<dyn Any + Send>;

/// What gates remember of one connection. It outlives a change of the gate.
pub type Memory = Option<Box<dyn Any + Send>>;

/// Judges the messages of one thread.
pub trait Gate: fmt::Debug + Send {
    /// The checks of a topic; `None` if its messages pass unseen.
    fn checks(&self, topic: &str) -> Option<Checks>;

    /// Judges a message by the checks of its topic. Only a client's PUBLISH has a `memory`.
    fn judge(
        &mut self,
        checks: &Checks,
        arrival: &Arrival<'_>,
        memory: Option<&mut Memory>,
    ) -> Passage;

    /// The failures of a connection that has ended. They are counted.
    fn part(&mut self, now: Millis, client_id: &str, memory: Memory) -> Vec<Failure>;

    /// Judges a message without a connection. `None`: it passes as it is.
    fn decide(&mut self, arrival: &Arrival<'_>) -> Option<Box<Decision>> {
        let checks = self.checks(arrival.publish.topic)?;
        self.judge(&checks, arrival, None).decision
    }
}

/// A message at the gate.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// The message, under its real topic. Its Message Expiry Interval counts from `now`.
    pub publish: &'a Publish<'a>,
    /// The publisher's Client Identifier.
    pub client_id: &'a str,
    /// The publisher's user name, without realm or source.
    pub username: Option<&'a str>,
    /// The publisher's address.
    pub address: Option<SocketAddr>,
    /// The present time.
    pub now: Millis,
    /// Why it is judged.
    pub purpose: Purpose,
}

/// Why a message is judged. That decides what the gate counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It is published now. Everything counts.
    Publish,
    /// It is to be delayed, and is judged again when it is due. Only a refusal counts.
    Delay,
    /// It is only explained. Nothing counts.
    Trial,
}

/// The answer of a gate.
#[derive(Debug)]
pub struct Passage {
    /// The work that it took, in steps of the meter.
    pub steps: u64,
    /// `None`: the message passes as it is.
    pub decision: Option<Box<Decision>>,
}

/// What becomes of a message that does not simply pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// What is published.
    pub verdict: Verdict,
    /// The checks that it failed. The first one has decided.
    pub failures: Vec<Failure>,
    /// Further messages to publish, such as the retained copy of a Sparkplug birth.
    pub also: Vec<Message>,
    /// What an extension says, if it has had the last word.
    pub remark: Option<Remark>,
}

/// Why an extension changes or ends something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark {
    /// It names the extension.
    pub text: Sensitive,
    /// What the client is told. With `Success` it hears of no error.
    pub code: ReasonCode,
    /// Whether the extension could not look at it now, so that another attempt may pass.
    pub is_transient: bool,
}

/// What is published in the place of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Verdict {
    /// The message itself.
    #[default]
    Pass,
    /// This one: it is transformed, flagged or diverted, and has the same QoS.
    Changed(Message),
    /// Nothing.
    Refuse,
    /// Nothing, and the publisher's connection ends.
    Disconnect,
}

/// One failed check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The schema's name.
    pub schema: String,
    /// The field and its fault. It quotes no value.
    pub reason: Sensitive,
    /// What became of the message. A copy is kept for review if it is `Flagged`.
    pub outcome: SchemaOutcome,
}

impl Failure {
    /// `schema NAME: REASON`.
    #[must_use]
    pub fn text(&self) -> Sensitive {
        self.reason.at(format_args!("schema {}", self.schema))
    }

    /// The feed and the stamp of the message's copy for review; `None` unless it is flagged.
    #[must_use]
    pub fn review(&self, stamp: &Stamp) -> Option<(String, Stamp)> {
        (self.outcome == SchemaOutcome::Flagged).then(|| {
            let stamp = Stamp { note: Some(self.reason.reveal().to_owned()), ..stamp.clone() };
            (format!("{REVIEW_FEED_PREFIX}{}", self.schema), stamp)
        })
    }

    /// The event for rules, on [`FAILURE_TOPIC`]. A connection's end has no `publish`.
    #[must_use]
    pub fn event(&self, stamp: &Stamp, publish: Option<&Publish<'_>>) -> Option<Message> {
        let payload = crate::engine::failure_event(self, stamp, publish);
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

impl Decision {
    /// Shows the message that the schemas leave to the extensions; `None` if they leave none.
    pub fn outcome<T>(
        decision: Option<&Self>,
        now: Millis,
        publish: &Publish<'_>,
        look: impl FnOnce(&Publish<'_>) -> T,
    ) -> Option<T> {
        match decision.map(|decision| &decision.verdict) {
            None | Some(Verdict::Pass) => Some(look(publish)),
            Some(Verdict::Changed(made)) => Some(look(&made.publish_at(now)?)),
            Some(Verdict::Refuse | Verdict::Disconnect) => None,
        }
    }

    /// The decision of the schemas, with the ruling of the extensions.
    #[must_use]
    #[inline]
    pub fn ruled(decision: Option<Box<Self>>, ruling: Ruling) -> Option<Box<Self>> {
        let (verdict, remark) = match ruling {
            Ruling::Pass | Ruling::Filter(..) => return decision,
            Ruling::Message(made) => {
                let (code, is_transient) = (ReasonCode::Success, false);
                (Verdict::Changed(made.0), Remark { text: made.1.into(), code, is_transient })
            }
            Ruling::Refused(remark) => (Verdict::Refuse, *remark),
        };
        let mut decision = decision.unwrap_or_default();
        decision.also.retain(|_| verdict != Verdict::Refuse);
        (decision.verdict, decision.remark) = (verdict, Some(remark));
        Some(decision)
    }

    /// The remark or the failure that has decided, as a Reason String; empty without one.
    #[must_use]
    pub fn reason(&self) -> Sensitive {
        let remark = self.remark.as_ref().map(|remark| remark.text.clone());
        remark.or_else(|| self.failures.first().map(Failure::text)).unwrap_or_default()
    }

    /// What the publisher of a message that nobody gets is told.
    #[must_use]
    pub fn code(&self) -> ReasonCode {
        self.remark.as_ref().map_or(ReasonCode::PayloadFormatInvalid, |remark| remark.code)
    }

    /// What becomes of a message on `topic`, in words.
    #[must_use]
    pub fn words(&self, topic: &str) -> Sensitive {
        let (Verdict::Changed(made), None) = (&self.verdict, &self.remark) else {
            return self.reason();
        };
        match (self.failures.is_empty(), made.topic() == topic) {
            (true, true) => "a schema transforms it".into(),
            (true, false) => format!("a schema moves it to {}", made.topic()).into(),
            (false, true) => self.reason().map(|why| format!("it is flagged by {why}")),
            (false, false) => {
                self.reason().map(|why| format!("it goes to {} after {why}", made.topic()))
            }
        }
    }

    /// Whether nobody gets the message.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        matches!(self.verdict, Verdict::Refuse | Verdict::Disconnect)
    }
}
