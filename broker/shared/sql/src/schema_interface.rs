//! The schema interface used by `schema_decode`, `schema_encode` and `schema_check`.

use std::fmt;

use crate::sparkplug::Arrival;
use crate::{EvalError, Meter, Value};

/// Access to a broker's schemas. Errors never quote the payload.
pub trait Codecs: fmt::Debug + Sync {
    /// Decodes a payload.
    ///
    /// # Errors
    /// The schema is unknown, the payload is invalid, or the budget is exceeded.
    fn decode(&self, coding: &CodecCall, payload: &[u8]) -> Result<Value, EvalError>;

    /// Encodes a payload.
    ///
    /// # Errors
    /// The schema is unknown, the value is invalid, or the budget is exceeded.
    fn encode(&self, coding: &CodecCall, value: &Value) -> Result<Vec<u8>, EvalError>;

    /// Whether a string or binary value is a valid payload, or another value can be encoded.
    ///
    /// # Errors
    /// The schema is unknown, or the budget is exceeded.
    fn check(&self, coding: &CodecCall, value: &Value) -> Result<bool, EvalError>;

    /// The Sparkplug births, if the broker keeps them for this topic.
    fn births(&self, _topic: &str) -> Option<&dyn crate::sparkplug::Births> {
        None
    }
}

/// The arguments of a schema function call.
#[derive(Clone, Copy, Debug)]
pub struct CodecCall<'a> {
    /// The schema's name.
    pub schema: &'a str,
    /// A Protobuf message type that overrides the schema's default.
    pub message: Option<&'a str>,
    /// The topic of the message that the statement reads.
    pub topic: &'a str,
    /// When that message arrived.
    pub arrival: Arrival,
    /// The meter to charge.
    pub meter: &'a Meter,
}
