//! The value type of rule SQL.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::{EvalError, json};

/// The members of a JSON object, in their order.
pub type Map = indexmap::IndexMap<Arc<str>, Value>;

/// A JSON value, binary data, or undefined. Clones share their contents.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    /// A missing field.
    #[default]
    Undefined,
    /// JSON's `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A finite floating-point number.
    Float(f64),
    /// A JSON number that neither `Int` nor `Float` can hold, with all its digits.
    Big(Arc<str>),
    /// A string, or binary data that is valid UTF-8.
    Text(Arc<str>),
    /// Binary data that is not valid UTF-8, or that a schema declares as bytes.
    Bytes(Arc<[u8]>),
    /// An array.
    Array(Arc<Vec<Value>>),
    /// An object.
    Map(Arc<Map>),
}

impl Value {
    /// Reads JSON, which may start with a byte order mark.
    ///
    /// # Errors
    /// It is not JSON, is nested too deeply, or needs more than 32 MiB of memory.
    pub fn from_json(json: &[u8]) -> Result<Self, EvalError> {
        json::read(json, &Meter::for_payload(json.len()))
    }

    /// Writes JSON. `Undefined` becomes `null`, and `Bytes` a string in base64.
    pub fn to_json(&self) -> String {
        let bytes = self.to_json_metered(&Meter::unlimited());
        bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default()
    }

    /// As [`Self::from_json`], charging `meter`.
    pub fn from_json_metered(json: &[u8], meter: &Meter) -> Result<Self, EvalError> {
        json::read(json, meter)
    }

    /// As [`Self::to_json`], charging `meter`.
    pub fn to_json_metered(&self, meter: &Meter) -> Result<Vec<u8>, EvalError> {
        let mut out = meter.buffer();
        json::write(self, &mut out).and_then(|()| out.into_charged_bytes())
    }

    /// Strings and binary data as they are, and everything else as JSON.
    pub fn to_bytes(&self) -> Cow<'_, [u8]> {
        self.as_bytes().map_or_else(|| self.to_json().into_bytes().into(), Cow::Borrowed)
    }

    /// Converts via the shortest round-trip decimal: 21.6, not 21.600000381469727. NaN becomes `null`.
    pub fn from_f32(number: f32) -> Self {
        number.to_string().parse().ok().and_then(|it| Self::float(it).ok()).unwrap_or(Self::Null)
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    /// Whether it is `Undefined` or `Null`.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Undefined | Self::Null)
    }

    /// The type name for error messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Undefined => "a missing value",
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Int(_) => "an integer",
            Self::Float(_) => "a float",
            Self::Big(_) => "a number beyond 64 bits",
            Self::Text(_) => "a string",
            Self::Bytes(_) => "binary data",
            Self::Array(_) => "an array",
            Self::Map(_) => "a map",
        }
    }

    pub(crate) fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) => Some(text.as_bytes()),
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The length of the value's own text, excluding nested values.
    pub(crate) fn text_bytes(&self) -> usize {
        match self {
            Self::Big(digits) => digits.len(),
            other => other.as_bytes().map_or(0, <[u8]>::len),
        }
    }

    /// Whether it holds text that no other value shares.
    pub(crate) fn is_unshared_text(&self) -> bool {
        match self {
            Self::Text(text) | Self::Big(text) => Arc::strong_count(text) == 1,
            Self::Bytes(bytes) => Arc::strong_count(bytes) == 1,
            _ => false,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    pub(crate) fn integer(number: i128) -> Self {
        i64::try_from(number).map_or_else(|_| Self::Big(number.to_string().into()), Self::Int)
    }

    pub(crate) fn float(number: f64) -> Result<Self> {
        if number.is_finite() {
            Ok(Self::Float(number))
        } else {
            fail("the result is not a finite number")
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.to_bytes()))
    }
}

macro_rules! conversions {
    ($($from:ty => $variant:ident),*) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}
conversions!(&str => Text, String => Text, i64 => Int, bool => Bool, Vec<Value> => Array, Map => Map);

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        str::from_utf8(bytes).map_or_else(|_| Self::Bytes(bytes.into()), Self::from)
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}
