//! SQL functions for type tests, conversions and defaults.

use std::sync::Arc;

use super::{Call, Function, MANY, function, own};
use crate::Value;
use crate::error::{Result, fail};
use crate::number::{self, is_integer, is_number};
use crate::operator::{Numbers, alike, stringify};

/// Maximum decimal places, as in EMQX.
pub(super) const DECIMALS_MAX: usize = 253;

pub(super) const TABLE: &[Function] = &[
    own("null", 0..=0, |_| Ok(Value::Undefined)),
    own("eq", 2..=2, |call| {
        alike(call.value(0), call.value(1), Numbers::ByValue, call.meter).map(Value::from)
    }),
    own("is_null", 1..=1, |call| Ok((*call.value(0) == Value::Undefined).into())),
    own("is_not_null", 1..=1, |call| Ok((*call.value(0) != Value::Undefined).into())),
    own("is_null_var", 1..=1, |call| Ok(call.value(0).is_null().into())),
    own("is_not_null_var", 1..=1, |call| Ok((!call.value(0).is_null()).into())),
    own("is_str", 1..=1, |call| Ok(call.value(0).as_bytes().is_some().into())),
    own("is_bool", 1..=1, |call| Ok(matches!(call.value(0), Value::Bool(_)).into())),
    function("is_num", 1..=1, |call| Ok(is_number(call.value(0)).into())),
    function("is_int", 1..=1, |call| Ok(is_integer(call.value(0)).into())),
    function("is_float", 1..=1, |call| {
        Ok((is_number(call.value(0)) && !is_integer(call.value(0))).into())
    }),
    own("is_map", 1..=1, |call| Ok(matches!(call.value(0), Value::Map(_)).into())),
    own("is_array", 1..=1, |call| Ok(matches!(call.value(0), Value::Array(_)).into())),
    own("is_empty", 1..=1, is_empty),
    function("bool", 1..=1, boolean),
    function("int", 1..=1, |call| number::rounded(&numeric(call)?, f64::floor)),
    function("float", 1..=2, float),
    function("float2str", 2..=2, |call| decimals(call).map(Value::from)),
    own("str", 1..=1, |call| call.written(|out| stringify(call.value(0), out))),
    own("str_utf8", 1..=1, |call| utf8(call).map(Value::Text)),
    own("str_utf16_le", 1..=1, |call| {
        let text = utf8(call)?;
        call.meter.allocate(text.len())?;
        call.written(|out| text.encode_utf16().try_for_each(|unit| out.push(unit.to_le_bytes())))
    }),
    own("map", 1..=1, |call| call.map(0).map(Value::Map)),
    own("coalesce", 1..=MANY, |call| coalesce(call, |_| false)),
    own("coalesce_ne", 1..=MANY, |call| {
        coalesce(call, |value| match value {
            Value::Array(items) => items.is_empty(),
            other => other.as_str() == Some(""),
        })
    }),
];

fn is_empty(call: &Call) -> Result<Value> {
    if call.is(0, "") {
        return Ok(true.into());
    }
    match call.opened(0)? {
        Value::Array(items) => Ok(items.is_empty().into()),
        Value::Map(map) => Ok(map.is_empty().into()),
        _ => call.wrong(0, "an array or a map"),
    }
}

fn boolean(call: &Call) -> Result<Value> {
    match call.value(0) {
        Value::Bool(flag) => Ok((*flag).into()),
        Value::Int(0) | Value::Float(0.0) => Ok(false.into()),
        Value::Int(1) | Value::Float(1.0) => Ok(true.into()),
        _ if call.is(0, "true") || call.is(0, "false") => Ok(call.is(0, "true").into()),
        _ => fail("only 0, 1, 'true' and 'false' convert to a boolean"),
    }
}

fn numeric(call: &Call) -> Result<Value> {
    match call.value(0) {
        Value::Bool(flag) => Ok(Value::Int((*flag).into())),
        value if let Some(text) = value.as_str() => {
            number::from_text(text).map_or_else(|| fail("the string is not a number"), Ok)
        }
        other => Ok(other.clone()),
    }
}

fn finite(call: &Call) -> Result<f64> {
    let float = number::approximate(&numeric(call)?).filter(|float| float.is_finite());
    float.map_or_else(|| call.wrong(0, "a number in a float's range"), Ok)
}

fn float(call: &Call) -> Result<Value> {
    Value::float(if call.has(1) {
        decimals(call)?.parse().unwrap_or(f64::NAN)
    } else {
        finite(call)?
    })
}

fn decimals(call: &Call) -> Result<String> {
    match call.count(1)? {
        decimals @ ..=DECIMALS_MAX => number::with_decimals(finite(call)?, decimals, call.meter),
        _ => fail(format!("specify at most {DECIMALS_MAX} decimals")),
    }
}

fn utf8(call: &Call) -> Result<Arc<str>> {
    match call.written(|out| stringify(call.value(0), out))? {
        Value::Text(text) => Ok(text),
        _ => call.wrong(0, "UTF-8"),
    }
}

/// The first non-blank value. If there is none, a final `null` is preserved.
fn coalesce(call: &Call, is_blank: fn(&Value) -> bool) -> Result<Value> {
    let values = match call.arguments {
        [Value::Array(items)] => items,
        all => all,
    };
    call.meter.step(values.len())?;
    let found = values.iter().find(|value| !value.is_null() && !is_blank(value));
    Ok(found.or(values.last().filter(|last| last.is_null())).cloned().unwrap_or_default())
}
