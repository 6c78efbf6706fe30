//! Helpers shared by Protobuf and Avro: untrusted input, number conversion and error paths.

use broker_sql::protobuf_wire::WireError;
use broker_sql::{EvalError, Meter, Value};

use crate::format::ValidationError;

/// Maximum nesting of messages, records, arrays and maps. Rules have the same limit.
pub(crate) const DEPTH_MAX: usize = 64;
/// Maximum length of a field path in an error, in bytes.
const PATH_BYTES_MAX: usize = 120;

/// An error in the current value. Callers prepend the field path.
#[cold]
pub(crate) fn invalid(fault: impl Into<String>) -> ValidationError {
    ValidationError::new("", fault)
}

/// A type error in a value that a rule encodes.
pub(crate) fn wrong_type(value: &Value, wanted: &str) -> ValidationError {
    invalid(format!("must be {wanted}, but is {}", value.kind()))
}

/// Prepends a field name to an error's path.
#[cold]
pub(crate) fn in_field(name: &str, mut violation: ValidationError) -> ValidationError {
    violation.field = violation.field.map(|field| {
        let dot = if field.is_empty() || field.starts_with('[') { "" } else { "." };
        let mut path = format!("{name}{dot}{field}");
        if path.len() > PATH_BYTES_MAX {
            path.truncate(path.floor_char_boundary(PATH_BYTES_MAX - 3));
            path.push_str("...");
        }
        path
    });
    violation
}

/// Prepends an array index to an error's path.
#[cold]
pub(crate) fn in_element(index: usize, violation: ValidationError) -> ValidationError {
    in_field(&format!("[{index}]"), violation)
}

/// Increments `depth`, and enforces the nesting limit.
#[inline]
pub(crate) fn increment_depth(depth: usize) -> Result<usize, ValidationError> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(too_deep()) }
}

#[cold]
fn too_deep() -> ValidationError {
    invalid(format!("is nested deeper than {DEPTH_MAX} levels"))
}

/// Replaces the error if the payload looks like JSON, which is the most common cause.
#[cold]
pub(crate) fn or_json(payload: &[u8], format: &str, violation: ValidationError) -> ValidationError {
    let rest = payload.strip_prefix(b"{").map(|rest| &rest[..rest.len().min(64)]);
    match rest.map(<[u8]>::trim_ascii_start) {
        Some([b'"' | b'}', ..]) => invalid(format!("looks like JSON, but must be {format}")),
        _ => violation,
    }
}

impl From<WireError> for ValidationError {
    #[cold]
    fn from(error: WireError) -> Self {
        invalid(match error {
            WireError::Truncated => "is truncated",
            WireError::Overflow => "has a varint longer than 64 bits",
        })
    }
}

/// Validates UTF-8, charging the meter.
#[inline]
pub(crate) fn utf8<'a>(bytes: &'a [u8], meter: &Meter) -> Result<&'a str, ValidationError> {
    meter.charge_steps(1 + bytes.len() / 8)?;
    str::from_utf8(bytes).map_err(|_| invalid("is not UTF-8"))
}

/// Sensors do send NaN. It becomes `null`, so the other fields still decode.
pub(crate) fn from_float(number: f64) -> Value {
    if number.is_finite() { Value::Float(number) } else { Value::Null }
}

pub(crate) fn from_f32(number: f32, meter: &Meter) -> Result<Value, EvalError> {
    meter.charge_steps(20).map(|()| Value::from_f32(number))
}

/// Converts to the integer type `name`. Accepts a float with no fractional part.
pub(crate) fn to_integer<T: TryFrom<i128>>(
    value: &Value,
    name: &str,
) -> Result<T, ValidationError> {
    let number = match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Float(number) if number.fract() == 0.0 => Some(*number as i128),
        Value::Big(digits) => digits.parse().ok(),
        _ => return Err(wrong_type(value, "an integer")),
    };
    number.and_then(|number| number.try_into().ok()).ok_or_else(|| out_of_range(name))
}

#[cold]
pub(crate) fn out_of_range(name: &str) -> ValidationError {
    invalid(format!("is out of range for {name}"))
}

pub(crate) fn to_double(value: &Value) -> Result<f64, ValidationError> {
    let number = match value {
        Value::Int(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        Value::Big(digits) => digits.parse().ok(),
        _ => return Err(wrong_type(value, "a number")),
    };
    number.filter(|number| number.is_finite()).ok_or_else(|| out_of_range("double"))
}

pub(crate) fn to_float(value: &Value) -> Result<f32, ValidationError> {
    let number = to_double(value)? as f32;
    if number.is_finite() { Ok(number) } else { Err(out_of_range("float")) }
}

pub(crate) fn to_bool(value: &Value) -> Result<bool, ValidationError> {
    match value {
        Value::Bool(flag) => Ok(*flag),
        _ => Err(wrong_type(value, "a boolean")),
    }
}

pub(crate) fn to_text(value: &Value) -> Result<&str, ValidationError> {
    value.as_str().ok_or_else(|| wrong_type(value, "a string"))
}

pub(crate) fn to_bytes(value: &Value) -> Result<&[u8], ValidationError> {
    match value {
        Value::Bytes(bytes) => Ok(bytes),
        Value::Text(text) => Ok(text.as_bytes()),
        _ => Err(wrong_type(value, "a string or binary data")),
    }
}
