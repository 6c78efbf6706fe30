//! What Protobuf and Avro share: bytes that may lie, numbers, and the way to a field.

use broker_sql::wire::WireError;
use broker_sql::{EvalError, Meter, Value};

use crate::format::Misfit;

/// How many messages, records, arrays and maps may be inside one another. Rules read no deeper values.
pub(crate) const DEPTH_MAX: usize = 64;
/// The longest way to a field that a reason names, in bytes.
const PATH_BYTES_MAX: usize = 120;

/// A fault of the value at hand. Those who contain the value add the way to it.
#[cold]
pub(crate) fn fault(fault: impl Into<String>) -> Misfit {
    Misfit::new("", fault)
}

/// The fault of a value that a rule wants to encode.
pub(crate) fn wrong_type(value: &Value, wanted: &str) -> Misfit {
    fault(format!("must be {wanted}, and is {}", value.kind()))
}

/// Puts the name of a field before the way to a fault.
#[cold]
pub(crate) fn in_field(name: &str, mut misfit: Misfit) -> Misfit {
    misfit.field = misfit.field.map(|field| {
        let dot = if field.is_empty() || field.starts_with('[') { "" } else { "." };
        let mut path = format!("{name}{dot}{field}");
        if path.len() > PATH_BYTES_MAX {
            path.truncate(path.floor_char_boundary(PATH_BYTES_MAX - 3));
            path.push_str("...");
        }
        path
    });
    misfit
}

/// Puts the position of an element before the way to a fault.
#[cold]
pub(crate) fn in_element(index: usize, misfit: Misfit) -> Misfit {
    in_field(&format!("[{index}]"), misfit)
}

/// The depth of what is inside a value at `depth`.
#[inline]
pub(crate) fn deeper(depth: usize) -> Result<usize, Misfit> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(too_deep()) }
}

#[cold]
fn too_deep() -> Misfit {
    fault(format!("is nested deeper than {DEPTH_MAX} levels"))
}

/// Names the most common cause of a misfit, where it applies.
#[cold]
pub(crate) fn or_json(payload: &[u8], format: &str, misfit: Misfit) -> Misfit {
    let rest = payload.strip_prefix(b"{").map(|rest| &rest[..rest.len().min(64)]);
    match rest.map(<[u8]>::trim_ascii_start) {
        Some([b'"' | b'}', ..]) => fault(format!("looks like JSON, and must be {format}")),
        _ => misfit,
    }
}

impl From<WireError> for Misfit {
    #[cold]
    fn from(error: WireError) -> Self {
        fault(match error {
            WireError::Truncated => "is cut short",
            WireError::Overflow => "has a number beyond 64 bits",
        })
    }
}

/// Pays for checking that bytes are text.
#[inline]
pub(crate) fn utf8<'a>(bytes: &'a [u8], meter: &Meter) -> Result<&'a str, Misfit> {
    meter.step(1 + bytes.len() / 8)?;
    str::from_utf8(bytes).map_err(|_| fault("is not UTF-8"))
}

/// Sensors do send NaN. It becomes `null`, and doesn't cost the other fields.
pub(crate) fn from_float(number: f64) -> Value {
    if number.is_finite() { Value::Float(number) } else { Value::Null }
}

/// The shortest decimal that means this number: 21.6, and not 21.600000381469727.
pub(crate) fn from_single(number: f32, meter: &Meter) -> Result<Value, EvalError> {
    meter.step(20)?;
    Ok(number.to_string().parse().map_or(Value::Null, from_float))
}

/// An integer of the type `name`. A float without a fraction is one too.
pub(crate) fn to_integer<T: TryFrom<i128>>(value: &Value, name: &str) -> Result<T, Misfit> {
    let number = match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Float(number) if number.fract() == 0.0 => Some(*number as i128),
        Value::Big(digits) => digits.parse().ok(),
        _ => return Err(wrong_type(value, "an integer")),
    };
    number.and_then(|number| number.try_into().ok()).ok_or_else(|| out_of_range(name))
}

#[cold]
pub(crate) fn out_of_range(name: &str) -> Misfit {
    fault(format!("is out of the range of {name}"))
}

pub(crate) fn to_double(value: &Value) -> Result<f64, Misfit> {
    let number = match value {
        Value::Int(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        Value::Big(digits) => digits.parse().ok(),
        _ => return Err(wrong_type(value, "a number")),
    };
    number.filter(|number| number.is_finite()).ok_or_else(|| out_of_range("double"))
}

pub(crate) fn to_float(value: &Value) -> Result<f32, Misfit> {
    let number = to_double(value)? as f32;
    if number.is_finite() { Ok(number) } else { Err(out_of_range("float")) }
}

pub(crate) fn to_bool(value: &Value) -> Result<bool, Misfit> {
    match value {
        Value::Bool(flag) => Ok(*flag),
        _ => Err(wrong_type(value, "a boolean")),
    }
}

pub(crate) fn to_text(value: &Value) -> Result<&str, Misfit> {
    value.as_str().ok_or_else(|| wrong_type(value, "a string"))
}

pub(crate) fn to_bytes(value: &Value) -> Result<&[u8], Misfit> {
    match value {
        Value::Bytes(bytes) => Ok(bytes),
        Value::Text(text) => Ok(text.as_bytes()),
        _ => Err(wrong_type(value, "a string or binary data")),
    }
}
