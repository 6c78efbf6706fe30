//! SQL binary operators.

use std::cmp::Ordering;

use mqtt_protocol::topic;

use crate::error::{Result, fail};
use crate::meter::{Buffer, Meter};
use crate::{Value, json, number};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Matches,
    In,
    NotIn,
    Add,
    Subtract,
    Multiply,
    Divide,
    Quotient,
    Remainder,
}

impl Operator {
    pub(crate) fn apply(self, left: &Value, right: &Value, meter: &Meter) -> Result<Value> {
        charge_comparison(left, right, meter)?;
        let ordered = |test: fn(Ordering) -> bool| Ok(order(left, right)?.is_some_and(test).into());
        match self {
            Self::Or => Ok((left.is_true() || right.is_true()).into()),
            Self::And => Ok((left.is_true() && right.is_true()).into()),
            Self::Equal => Ok(equal(left, right, meter)?.into()),
            Self::Unequal if [left, right].contains(&&Value::Undefined) => Ok(false.into()),
            Self::Unequal => Ok((!equal(left, right, meter)?).into()),
            Self::Less => ordered(Ordering::is_lt),
            Self::AtMost => ordered(Ordering::is_le),
            Self::Greater => ordered(Ordering::is_gt),
            Self::AtLeast => ordered(Ordering::is_ge),
            Self::Matches => {
                let texts = left.as_str().zip(right.as_str());
                Ok(texts.is_some_and(|(name, filter)| topic::matches(filter, name)).into())
            }
            Self::In | Self::NotIn => {
                let Value::Array(items) = right else {
                    return fail(format!("IN needs an array, not {}", right.kind()));
                };
                Ok((contains(items, left, meter)? == (self == Self::In)).into())
            }
            Self::Add if left.as_bytes().or(right.as_bytes()).is_some() => {
                let mut out = meter.buffer();
                out.reserve(left.text_bytes() + right.text_bytes())?;
                [left, right].into_iter().try_for_each(|side| stringify(side, &mut out))?;
                meter.text(&out.bytes)
            }
            _ => meter.charge_new(self.calculate(left, right)?),
        }
    }

    /// Applies an arithmetic operator. Any other operator is treated as the remainder.
    pub(crate) fn calculate(self, left: &Value, right: &Value) -> Result<Value> {
        match self {
            Self::Add => calculate(left, right, i128::checked_add, |a, b| a + b),
            Self::Subtract => calculate(left, right, i128::checked_sub, |a, b| a - b),
            Self::Multiply => calculate(left, right, i128::checked_mul, |a, b| a * b),
            _ if number::to_nearest_f64(right) == Some(0.0) => fail("division by zero"),
            Self::Divide => on_floats(left, right, |a, b| a / b),
            Self::Quotient => on_integers(left, right, i128::checked_div),
            _ => on_integers(left, right, i128::checked_rem),
        }
    }
}

type Checked = fn(i128, i128) -> Option<i128>;

fn calculate(
    left: &Value,
    right: &Value,
    exact: Checked,
    float: fn(f64, f64) -> f64,
) -> Result<Value> {
    if number::is_integer(left) && number::is_integer(right) {
        on_integers(left, right, exact)
    } else {
        on_floats(left, right, float)
    }
}

fn on_integers(left: &Value, right: &Value, apply: Checked) -> Result<Value> {
    apply(number::to_i128(left)?, number::to_i128(right)?)
        .map(Value::integer)
        .ok_or_else(number::overflow)
}

fn on_floats(left: &Value, right: &Value, apply: fn(f64, f64) -> f64) -> Result<Value> {
    match number::to_nearest_f64(left).zip(number::to_nearest_f64(right)) {
        Some((left, right)) => Value::float(apply(left, right)),
        None => fail(format!("can't calculate with {} and {}", left.kind(), right.kind())),
    }
}

/// Writes a value as `str()` formats it.
pub(crate) fn stringify(value: &Value, out: &mut Buffer) -> Result<()> {
    match value {
        Value::Undefined => out.push("undefined"),
        Value::Float(float) => out.push(number::with_decimals(*float, 10, out.meter)?),
        other => json::write_plain(other, out),
    }
}

/// Charges for reading, and possibly converting, strings and big numbers.
fn charge_comparison(left: &Value, right: &Value, meter: &Meter) -> Result<()> {
    let bytes = left.text_bytes() + right.text_bytes();
    let is_converted = bytes > 0 && left.as_bytes().zip(right.as_bytes()).is_none();
    meter.check_fits(if is_converted { 3 * bytes } else { 0 })?;
    meter.charge_steps(if is_converted { 24 } else { 2 } + bytes)
}

/// The `=` operator. A string is coerced when compared with a number, boolean or `null`.
fn equal(left: &Value, right: &Value, meter: &Meter) -> Result<bool> {
    match (left, right) {
        (text, word @ (Value::Bool(_) | Value::Null))
        | (word @ (Value::Bool(_) | Value::Null), text)
            if let Some(text) = text.as_bytes() =>
        {
            Ok(text == word.to_json().as_bytes())
        }
        (Value::Text(_) | Value::Bytes(_), _) | (_, Value::Text(_) | Value::Bytes(_)) => {
            Ok(compare(left, right).is_some_and(Ordering::is_eq))
        }
        _ => strictly_equal(left, right, Numbers::ByValue, meter),
    }
}

/// Whether 5 equals 5.0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbers {
    /// For `=` and `eq()`.
    ByValue,
    /// For `IN` and `CASE x WHEN`.
    ByType,
}

/// Equality without string coercion.
pub(crate) fn strictly_equal(
    left: &Value,
    right: &Value,
    numbers: Numbers,
    meter: &Meter,
) -> Result<bool> {
    charge_comparison(left, right, meter)?;
    let all_alike = |pairs: &mut dyn Iterator<Item = (&Value, Option<&Value>, usize)>| {
        for (left, right, key_bytes) in pairs {
            meter.charge_steps(2 + key_bytes)?;
            if !right.map_or(Ok(false), |right| strictly_equal(left, right, numbers, meter))? {
                return Ok(false);
            }
        }
        Ok(true)
    };
    Ok(match (left, right) {
        (Value::Bytes(_), _) | (_, Value::Bytes(_)) => left.as_bytes() == right.as_bytes(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && all_alike(&mut a.iter().zip(&**b).map(|(a, b)| (a, Some(b), 0)))?
        }
        (Value::Map(a), Value::Map(b)) => {
            a.len() == b.len()
                && all_alike(&mut a.iter().map(|(key, a)| (a, b.get(key), 4 + key.len())))?
        }
        _ if numbers == Numbers::ByType
            && number::is_integer(left) != number::is_integer(right) =>
        {
            false
        }
        _ => number::compare(left, right).map_or_else(|| left == right, Ordering::is_eq),
    })
}

fn contains(items: &[Value], wanted: &Value, meter: &Meter) -> Result<bool> {
    let mut answers = items.iter().map(|item| strictly_equal(wanted, item, Numbers::ByType, meter));
    answers.find(|answer| *answer != Ok(false)).unwrap_or(Ok(false))
}

fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    if let Some((left, right)) = left.as_bytes().zip(right.as_bytes()) {
        return Some(left.cmp(right));
    }
    match (left, right) {
        (Value::Undefined, Value::Undefined) | (Value::Null, Value::Null) => Some(Ordering::Equal),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
        _ if let Some(text) = left.as_str() => number::compare(&number::from_text(text)?, right),
        _ if let Some(text) = right.as_str() => number::compare(left, &number::from_text(text)?),
        _ => number::compare(left, right),
    }
}

/// A missing value is unordered. Incomparable values are an error, because `false` would silently
/// filter out the message.
fn order(left: &Value, right: &Value) -> Result<Option<Ordering>> {
    match compare(left, right) {
        None if !left.is_null() && !right.is_null() => {
            fail(format!("can't compare {} with {}", left.kind(), right.kind()))
        }
        order => Ok(order),
    }
}
