//! What every format offers.

use std::any::Any;
use std::fmt;

use broker_redact::Sensitive;
use broker_sql::{EvalError, Meter, Value};

/// One compiled definition. All its work on a payload goes through the meter.
pub(crate) trait Format: Any + fmt::Debug + Send + Sync {
    /// Checks a payload. This is on the path of a message.
    fn check(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<(), Misfit>;

    /// As [`Self::check`], for a format whose reasons are expensive.
    fn fits(&self, topic: &str, payload: &[u8], meter: &Meter) -> bool {
        self.check(topic, payload, meter).is_ok()
    }

    /// Checks a payload, and reads it.
    fn decode(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<Value, Misfit>;

    /// Writes a value as a payload that fits.
    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, Misfit>;

    /// Whether it reads all that `writer` accepts. A definition of another format gives `No`.
    fn reads(&self, writer: &dyn Format) -> Reads;

    /// The parts of the definition that probably don't do what their author meant.
    fn doubts(&self) -> &[String] {
        &[]
    }

    /// The further topic on which the broker retains a message that has passed.
    fn kept_at(&self, _topic: &str) -> Option<String> {
        None
    }

    /// Another message of the same definition, for a function of the SQL that names one.
    fn named(&self, _message: &str) -> Option<Box<dyn Format>> {
        None
    }
}

/// Whether one definition reads the payloads of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    Yes,
    /// The answer is unknown, or only unusual payloads fail. The sentence names the difference.
    Perhaps(String),
    /// The sentence names the difference. It holds whichever of the two is the newer one.
    No(String),
}

/// Stands for a key that the schema doesn't declare. Such a key may be data, like an email address.
pub(crate) const UNDECLARED: &str = "*";

/// The fault of a required field that a payload lacks.
pub(crate) const MISSING: &str = "is missing";

/// Why a payload doesn't fit. It quotes no value, and displays only the keys that the schema declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misfit {
    /// The field, such as `readings[2].temperature`; empty for the whole payload.
    pub field: Sensitive,
    /// Its fault, as the rest of a sentence, such as `is above the maximum of 200`.
    pub fault: String,
}

impl Misfit {
    pub(crate) fn new(field: impl Into<Sensitive>, fault: impl Into<String>) -> Self {
        Self { field: field.into(), fault: fault.into() }
    }

    /// The field and its fault.
    pub fn reason(&self) -> Sensitive {
        self.field.map(|field| match field {
            "" => format!("the payload {}", self.fault),
            field => format!("{field} {}", self.fault),
        })
    }

    /// How far the check came: to no field, to one that the payload lacks, or to one that it has.
    pub(crate) fn progress(&self) -> u8 {
        if self.field.is_empty() { 0 } else { 1 + u8::from(self.fault != MISSING) }
    }
}

impl From<EvalError> for Misfit {
    fn from(error: EvalError) -> Self {
        Self::new("", format!("can't be checked: {error}"))
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason().fmt(f)
    }
}

/// Why a definition doesn't compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The line and the character in it, both from 1.
    pub place: Option<(u32, u32)>,
    /// What is wrong, and what to change. It names the file if that is an imported one.
    pub message: String,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((line, column)) = self.place {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}
