//! The trait that payload formats implement, and its error types.

use std::any::Any;
use std::fmt;

use broker_redact::Sensitive;
use broker_sql::{EvalError, Meter, Value};

/// A compiled schema definition. All work on a payload is metered.
pub(crate) trait Format: Any + fmt::Debug + Send + Sync {
    /// Validates a payload. This is on the hot path.
    fn check(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<(), ValidationError>;

    /// As [`Self::check`], but skips building the error, which can be expensive.
    fn fits(&self, topic: &str, payload: &[u8], meter: &Meter) -> bool {
        self.check(topic, payload, meter).is_ok()
    }

    /// Validates and decodes a payload.
    fn decode(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<Value, ValidationError>;

    /// Encodes a value as a valid payload.
    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, ValidationError>;

    /// Whether this accepts every payload that `writer` does. `No` if the formats differ.
    fn reads(&self, writer: &dyn Format) -> CanRead;

    /// A field that may get a wrong value if this decodes one of `writer`'s payloads.
    fn misreads(&self, _writer: &dyn Format) -> Option<String> {
        None
    }

    /// Warnings about likely mistakes in the definition.
    fn doubts(&self) -> &[String] {
        &[]
    }

    /// An additional topic on which the broker retains a valid message.
    fn kept_at(&self, _topic: &str) -> Option<String> {
        None
    }

    /// Looks up another message type in the definition, for SQL functions that specify one.
    fn named(&self, _message: &str) -> Option<Box<dyn Format>> {
        None
    }
}

/// Whether one definition reads the payloads of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CanRead {
    Yes,
    /// Unknown, or only unusual payloads fail. The text describes the difference.
    Perhaps(String),
    /// Incompatible. The text describes the difference, whichever version is newer.
    No(String),
}

/// Placeholder for an undeclared key, which may be sensitive data such as an email address.
pub(crate) const UNDECLARED: &str = "*";

/// The error text for a missing required field.
pub(crate) const MISSING: &str = "is missing";

/// A payload validation error. It quotes no value, and displays only declared keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationError {
    /// The field, such as `readings[2].temperature`; empty for the whole payload.
    pub field: Sensitive,
    /// The text that follows the field name, such as `is above the maximum of 200`.
    pub problem: String,
}

impl ValidationError {
    pub(crate) fn new(field: impl Into<Sensitive>, fault: impl Into<String>) -> Self {
        Self { field: field.into(), problem: fault.into() }
    }

    /// The full message: the field and the problem.
    pub fn reason(&self) -> Sensitive {
        self.field.map(|field| match field {
            "" => format!("the payload {}", self.problem),
            field => format!("{field} {}", self.problem),
        })
    }

    /// Ranks how far validation got: no field, a missing field, or an invalid field.
    pub(crate) fn progress_rank(&self) -> u8 {
        if self.field.is_empty() { 0 } else { 1 + u8::from(self.problem != MISSING) }
    }
}

impl From<EvalError> for ValidationError {
    fn from(error: EvalError) -> Self {
        Self::new("", format!("can't be checked: {error}"))
    }
}

impl fmt::Display for ValidationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason().fmt(f)
    }
}

/// A compile error in a schema definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompileError {
    /// The 1-based line and column.
    pub position: Option<(u32, u32)>,
    /// The problem and its fix, with the file name if the error is in an import.
    pub message: String,
}

impl fmt::Display for CompileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((line, column)) = self.position {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}
