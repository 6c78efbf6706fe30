//! Parses, converts and compares numbers. Integer operations are exact, or fail.

use std::cmp::Ordering;

use crate::error::{Result, fail};
use crate::meter::Meter;
use crate::{EvalError, Value};

/// Every `f64` can be written with this many significant digits.
const FLOAT_DIGITS: usize = 17;

/// Parses a number in JSON syntax.
pub(crate) fn from_json(text: &str) -> Option<Value> {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let mantissa = unsigned.split(['e', 'E']).next()?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    if !digits(whole) || !digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    if whole.len() == unsigned.len() {
        return Some(text.parse().map_or_else(|_| Value::Big(text.into()), Value::Int));
    }
    let float: f64 = text.parse().ok()?;
    let significant = mantissa.trim_matches(['0', '.']).bytes().filter(u8::is_ascii_digit).count();
    let fits = significant == 0 || (significant <= FLOAT_DIGITS && float.is_normal());
    Some(if fits { Value::Float(float) } else { Value::Big(text.into()) })
}

/// Parses a number leniently, allowing surrounding spaces, a plus sign and leading zeros.
pub(crate) fn from_text(text: &str) -> Option<Value> {
    let text = text.trim();
    let sign = if text.starts_with('-') { "-" } else { "" };
    let mut digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    while let [b'0', b'0'..=b'9', ..] = digits.as_bytes() {
        digits = &digits[1..];
    }
    from_json(&format!("{sign}{digits}")).filter(|_| !digits.starts_with('-'))
}

pub(crate) fn is_number(value: &Value) -> bool {
    matches!(value, Value::Int(_) | Value::Float(_) | Value::Big(_))
}

pub(crate) fn is_integer(value: &Value) -> bool {
    match value {
        Value::Big(digits) => !digits.contains(['.', 'e', 'E']),
        other => matches!(other, Value::Int(_)),
    }
}

pub(crate) fn overflow() -> EvalError {
    EvalError::new("an integer needs more than 128 bits; round it with float()")
}

/// The value of an integer.
pub(crate) fn to_i128(value: &Value) -> Result<i128> {
    match value {
        Value::Int(number) => Ok((*number).into()),
        Value::Big(digits) if is_integer(value) => digits.parse().map_err(|_| overflow()),
        other => fail(format!("expected an integer, found {}", other.kind())),
    }
}

/// The float nearest to a number. It is infinite for one like `1e999`.
pub(crate) fn to_nearest_f64(value: &Value) -> Option<f64> {
    match value {
        Value::Int(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        Value::Big(digits) => digits.parse().ok(),
        _ => None,
    }
}

/// Rounds a number to an integer with `round`.
pub(crate) fn rounded(value: &Value, round: fn(f64) -> f64) -> Result<Value> {
    // From 2^53, a float loses integer digits that `Big` preserves.
    let limit = 2f64.powi(if matches!(value, Value::Big(_)) { 53 } else { 127 });
    match to_nearest_f64(value) {
        _ if is_integer(value) => Ok(value.clone()),
        Some(float) if float.abs() < limit => Ok(Value::integer(round(float) as i128)),
        Some(_) => fail("the number is too large to be rounded exactly"),
        None => fail(format!("expected a number, found {}", value.kind())),
    }
}

/// Compares two numbers; `None` if either is not a number.
pub(crate) fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    if let (Value::Int(left), Value::Int(right)) = (left, right) {
        return Some(left.cmp(right));
    }
    let rough = to_nearest_f64(left)?.partial_cmp(&to_nearest_f64(right)?)?;
    if rough.is_ne() || !is_integer(left) || !is_integer(right) {
        return Some(rough);
    }
    // Both round to the same float, so they have the same sign. Compare the digits.
    let (left, right) = (left.to_json(), right.to_json());
    let magnitude = (left.len(), &left).cmp(&(right.len(), &right));
    Some(if left.starts_with('-') { magnitude.reverse() } else { magnitude })
}

/// Formats a float with at most `decimals` decimal places, trimming trailing zeros.
pub(crate) fn with_decimals(float: f64, decimals: usize, meter: &Meter) -> Result<String> {
    charge_formatting(float, decimals, meter)?;
    let mut text = if decimals < 19 && float.abs() <= 2f64.powi(53) {
        // Erlang scales the fraction and rounds it half up, so 0.125 is 0.13 and 1.45 is 1.5.
        let unit = 10u128.pow(decimals as u32);
        let fraction = (float.abs().fract() * unit as f64).round() as u128;
        insert_decimal_point(float, &(float.abs() as u128 * unit + fraction).to_string(), decimals)
    } else {
        format!("{float:.decimals$}")
    };
    while decimals > 0 && text.ends_with('0') && !text.ends_with(".0") {
        text.pop();
    }
    Ok(text)
}

/// The sign of `float`, and `digits` with a point before the last `decimals` of them.
pub(crate) fn insert_decimal_point(float: f64, digits: &str, decimals: usize) -> String {
    let digits = format!("{digits:0>width$}", width = decimals + 1);
    let (whole, fraction) = digits.split_at(digits.len() - decimals);
    let sign = if float.is_sign_negative() { "-" } else { "" };
    [sign, whole, if decimals == 0 { "" } else { "." }, fraction].concat()
}

/// Charges for fixed-precision formatting, whose long division grows with the exponent.
pub(crate) fn charge_formatting(float: f64, decimals: usize, meter: &Meter) -> Result<()> {
    let magnitude = if float == 0.0 { 0 } else { float.abs().log10().abs() as usize };
    meter.charge_steps((magnitude + decimals + 4) * (4 + magnitude / 16))
}
