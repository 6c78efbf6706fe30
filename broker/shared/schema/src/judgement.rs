//! What the schemas of a topic say about one message.

use broker_admin_api::SchemaOutcome;
use broker_config::FailureAction;
use broker_redact::Sensitive;
use broker_sql::is_mqtt_string;

use crate::{Made, Schema};

/// The longest reason.
const REASON_BYTES_MAX: usize = 400;

/// The verdict on a message, and what to count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// What to do with the message.
    pub verdict: Verdict,
    /// The schemas that it has passed, even if another one has failed it.
    pub passed: Vec<Passed>,
    /// At most one for each schema. They all have the message's outcome.
    pub failures: Vec<Failure>,
    /// Further messages to publish with it, which need no check.
    pub also: Vec<Made>,
    /// Whether it is delivered in spite of its failures, and must be kept for review.
    pub is_flagged: bool,
    /// The steps that all this took.
    pub steps: usize,
}

/// What to do with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Deliver it as it came.
    Pass,
    /// Deliver this in its place: it is transformed, diverted, flagged, or rid of forged marks.
    Changed(Box<Made>),
    /// Deliver nothing. The text is a valid Reason String.
    Refuse(String),
    /// Deliver nothing, and close the connection. The text is a valid Reason String.
    Disconnect(String),
}

/// A schema that a message has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    /// Its position in [`crate::Schemas::all`].
    pub schema: usize,
    /// The highest active version that fits, if it has versions.
    pub version: Option<u32>,
}

/// A schema that a message or a connection has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Its position in [`crate::Schemas::all`].
    pub schema: usize,
    /// Its name.
    pub name: String,
    /// The field and its fault. It is short and printable, and quotes no value.
    pub reason: Sensitive,
    /// What became of the message.
    pub outcome: SchemaOutcome,
    /// What this schema asks for.
    pub(crate) action: FailureAction,
}

impl Failure {
    #[cold]
    pub(crate) fn new(position: usize, schema: &Schema, reason: impl Into<Sensitive>) -> Self {
        let (name, reason, action) = (schema.name().to_owned(), reason.into(), schema.action());
        let reason = reason.map(|it| printable(&it[..it.floor_char_boundary(REASON_BYTES_MAX)]));
        Self { schema: position, name, reason, outcome: outcome_of(action), action }
    }

    /// `schema NAME: REASON` in full, for the message's publisher and receivers.
    pub fn reveal(&self) -> String {
        format!("schema {}: {}", printable(&self.name), self.reason.reveal())
    }
}

/// A device chooses the names of its fields.
fn printable(text: &str) -> String {
    text.replace(|character: char| !is_mqtt_string(character.encode_utf8(&mut [0; 4])), "?")
}

/// What an action makes of a message.
pub const fn outcome_of(action: FailureAction) -> SchemaOutcome {
    match action {
        FailureAction::Flag => SchemaOutcome::Flagged,
        FailureAction::Divert => SchemaOutcome::Diverted,
        FailureAction::Refuse => SchemaOutcome::Refused,
        FailureAction::Disconnect => SchemaOutcome::Disconnected,
    }
}
