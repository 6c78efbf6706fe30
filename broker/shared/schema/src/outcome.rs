//! The outcome of validating a message against its topic's schemas.

use broker_admin_api::SchemaOutcome;
use broker_config::FailureAction;
use broker_redact::Sensitive;
use broker_sql::is_mqtt_string;

use crate::{OwnedMessage, Schema};

/// Maximum length of a failure reason.
const REASON_BYTES_MAX: usize = 400;

/// The validation outcome for a message, with the details for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaReport {
    /// The action to take on the message.
    pub disposition: Disposition,
    /// The schemas that the message passed, even if it failed another.
    pub passed: Vec<Passed>,
    /// At most one for each schema. They all have the message's outcome.
    pub failures: Vec<Failure>,
    /// Additional messages to publish, which need no validation.
    pub extras: Vec<OwnedMessage>,
    /// Whether the message is delivered despite failures, and must be stored for review.
    pub is_flagged: bool,
    /// The total meter steps used.
    pub steps: usize,
}

/// The action to take on a validated message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// Deliver the message unchanged.
    Pass,
    /// Deliver this instead: transformed, diverted, flagged, or stripped of reserved properties.
    Changed(Box<OwnedMessage>),
    /// Deliver nothing. The text is a valid Reason String.
    Refuse(String),
    /// Deliver nothing, and close the connection. The text is a valid Reason String.
    Disconnect(String),
}

/// A schema that a message has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    /// The schema's index in [`crate::Schemas::all`].
    pub schema: usize,
    /// The highest matching active version, if the schema has versions.
    pub version: Option<u32>,
}

/// A schema that a message or a connection has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The schema's index in [`crate::Schemas::all`].
    pub schema: usize,
    /// The schema's name.
    pub name: String,
    /// The validation error. It is short and printable, and quotes no value.
    pub reason: Sensitive,
    /// The message's final outcome.
    pub outcome: SchemaOutcome,
    /// This schema's configured failure action.
    pub(crate) action: FailureAction,
}

impl Failure {
    #[cold]
    pub(crate) fn new(position: usize, schema: &Schema, reason: impl Into<Sensitive>) -> Self {
        let (name, reason, action) =
            (schema.name().to_owned(), reason.into(), schema.failure_action());
        let reason = reason.map(|it| printable(&it[..it.floor_char_boundary(REASON_BYTES_MAX)]));
        Self { schema: position, name, reason, outcome: outcome_of(action), action }
    }

    /// `schema NAME: REASON` in full, for the message's publisher and receivers.
    pub fn reveal(&self) -> String {
        format!("schema {}: {}", printable(&self.name), self.reason.reveal())
    }
}

/// Sanitises a reason, since field names come from the client.
fn printable(text: &str) -> String {
    text.replace(|character: char| !is_mqtt_string(character.encode_utf8(&mut [0; 4])), "?")
}

/// The outcome that a failure action produces.
pub const fn outcome_of(action: FailureAction) -> SchemaOutcome {
    match action {
        FailureAction::Flag => SchemaOutcome::Flagged,
        FailureAction::Divert => SchemaOutcome::Diverted,
        FailureAction::Refuse => SchemaOutcome::Refused,
        FailureAction::Disconnect => SchemaOutcome::Disconnected,
    }
}
