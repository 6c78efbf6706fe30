//! SQL functions for type tests, conversions and defaults.

use std::sync::Arc;

use super::{Call, Function, MANY, function, metered};
use crate::Value;
use crate::error::{Result, fail};
use crate::number::{self, is_integer, is_number};
use crate::operator::{Numbers, strictly_equal, stringify};

/// Maximum decimal places, as in EMQX.
pub(super) const DECIMALS_MAX: usize = 253;

pub(super) const TABLE: &[Function] = &[
    metered("null", 0..=0, |_| Ok(Value::Undefined)),
    metered("eq", 2..=2, |call| {
        strictly_equal(call.value(0), call.value(1), Numbers::ByValue, call.meter).map(Value::from)
    }),
    metered("is_null", 1..=1, |call| Ok((*call.value(0) == Value::Undefined).into())),
    metered("is_not_null", 1..=1, |call| Ok((*call.value(0) != Value::Undefined).into())),
    metered("is_null_var", 1..=1, |call| Ok(call.value(0).is_null().into())),
    metered("is_not_null_var", 1..=1, |call| Ok((!call.value(0).is_null()).into())),
    metered("is_str", 1..=1, |call| Ok(call.value(0).as_bytes().is_some().into())),
    metered("is_bool", 1..=1, |call| Ok(matches!(call.value(0), Value::Bool(_)).into())),
    function("is_num", 1..=1, |call| Ok(is_number(call.value(0)).into())),
    function("is_int", 1..=1, |call| Ok(is_integer(call.value(0)).into())),
    function("is_float", 1..=1, |call| {
        Ok((is_number(call.value(0)) && !is_integer(call.value(0))).into())
    }),
    metered("is_map", 1..=1, |call| Ok(matches!(call.value(0), Value::Map(_)).into())),
    metered("is_array", 1..=1, |call| Ok(matches!(call.value(0), Value::Array(_)).into())),
    metered("is_empty", 1..=1, is_empty),
    function("bool", 1..=1, boolean),
    function("int", 1..=1, |call| number::rounded(&numeric(call)?, f64::floor)),
    function("float", 1..=2, float),
    function("float2str", 2..=2, |call| decimals(call).map(Value::from)),
    metered("str", 1..=1, |call| call.build_string(|out| stringify(call.value(0), out))),
    metered("str_utf8", 1..=1, |call| utf8(call).map(Value::Text)),
    metered("str_utf16_le", 1..=1, |call| {
        let text = utf8(call)?;
        call.meter.allocate(text.len())?;
        call.build_string(|out| {
            text.encode_utf16().try_for_each(|unit| out.push(unit.to_le_bytes()))
        })
    }),
    metered("map", 1..=1, |call| call.map(0).map(Value::Map)),
    metered("coalesce", 1..=MANY, |call| coalesce(call, |_| false)),
    metered("coalesce_ne", 1..=MANY, |call| {
        coalesce(call, |value| match value {
            Value::Array(items) => items.is_empty(),
            other => other.as_str() == Some(""),
        })
    }),
];

fn is_empty(call: &Call) -> Result<Value> {
    if call.is_option(0, "") {
        return Ok(true.into());
    }
    match call.parsed_argument(0)? {
        Value::Array(items) => Ok(items.is_empty().into()),
        Value::Map(map) => Ok(map.is_empty().into()),
        _ => call.wrong_argument(0, "an array or a map"),
    }
}

fn boolean(call: &Call) -> Result<Value> {
    match call.value(0) {
        Value::Bool(flag) => Ok((*flag).into()),
        Value::Int(0) | Value::Float(0.0) => Ok(false.into()),
        Value::Int(1) | Value::Float(1.0) => Ok(true.into()),
        _ if call.is_option(0, "true") || call.is_option(0, "false") => {
            Ok(call.is_option(0, "true").into())
        }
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
    let float = number::to_nearest_f64(&numeric(call)?).filter(|float| float.is_finite());
    float.map_or_else(|| call.wrong_argument(0, "a number in a float's range"), Ok)
}

fn float(call: &Call) -> Result<Value> {
    Value::float(if call.has_argument(1) {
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
    match call.build_string(|out| stringify(call.value(0), out))? {
        Value::Text(text) => Ok(text),
        _ => call.wrong_argument(0, "UTF-8"),
    }
}

/// The first non-blank value. If there is none, a final `null` is preserved.
fn coalesce(call: &Call, is_blank: fn(&Value) -> bool) -> Result<Value> {
    let values = match call.arguments {
        [Value::Array(items)] => items,
        all => all,
    };
    call.meter.charge_steps(values.len())?;
    let found = values.iter().find(|value| !value.is_null() && !is_blank(value));
    Ok(found.or(values.last().filter(|last| last.is_null())).cloned().unwrap_or_default())
}
