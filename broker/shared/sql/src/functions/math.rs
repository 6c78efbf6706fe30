//! SQL maths and random value functions.

use super::{Call, Function, function, metered};
use crate::error::Result;
use crate::operator::Operator;
use crate::{Value, number};

pub(super) const TABLE: &[Function] = &[
    metered("div", 2..=2, |call| {
        Operator::Quotient.apply(call.value(0), call.value(1), call.meter)
    }),
    metered("mod", 2..=2, |call| {
        Operator::Remainder.apply(call.value(0), call.value(1), call.meter)
    }),
    function("abs", 1..=1, abs),
    function("ceil", 1..=1, |call| number::rounded(call.value(0), f64::ceil)),
    function("floor", 1..=1, |call| number::rounded(call.value(0), f64::floor)),
    function("round", 1..=1, |call| number::rounded(call.value(0), f64::round)),
    function("sqrt", 1..=1, |call| Value::float(call.float(0)?.sqrt())),
    function("exp", 1..=1, |call| Value::float(call.float(0)?.exp())),
    function("log", 1..=1, |call| Value::float(call.float(0)?.ln())),
    function("log2", 1..=1, |call| Value::float(call.float(0)?.log2())),
    function("log10", 1..=1, |call| Value::float(call.float(0)?.log10())),
    function("sin", 1..=1, |call| Value::float(call.float(0)?.sin())),
    function("cos", 1..=1, |call| Value::float(call.float(0)?.cos())),
    function("tan", 1..=1, |call| Value::float(call.float(0)?.tan())),
    function("asin", 1..=1, |call| Value::float(call.float(0)?.asin())),
    function("acos", 1..=1, |call| Value::float(call.float(0)?.acos())),
    function("atan", 1..=1, |call| Value::float(call.float(0)?.atan())),
    function("sinh", 1..=1, |call| Value::float(call.float(0)?.sinh())),
    function("cosh", 1..=1, |call| Value::float(call.float(0)?.cosh())),
    function("tanh", 1..=1, |call| Value::float(call.float(0)?.tanh())),
    // For these three, the standard library's last digit often differs from C's.
    function("asinh", 1..=1, |call| Value::float(libm::asinh(call.float(0)?))),
    function("acosh", 1..=1, |call| Value::float(libm::acosh(call.float(0)?))),
    function("atanh", 1..=1, |call| Value::float(libm::atanh(call.float(0)?))),
    function("power", 2..=2, |call| Value::float(call.float(0)?.powf(call.float(1)?))),
    function("fmod", 2..=2, |call| Value::float(call.float(0)? % call.float(1)?)),
    function("random", 0..=0, |call| {
        Value::float((call.input.random_bits() % (1 << 53)) as f64 / 2f64.powi(53))
    }),
    function("uuid_v4", 0..=0, |call| Ok(uuid(call, "-"))),
    function("uuid_v4_no_hyphen", 0..=0, |call| Ok(uuid(call, ""))),
];

fn abs(call: &Call) -> Result<Value> {
    match call.value(0) {
        Value::Int(number) => Ok(Value::integer(number.unsigned_abs().into())),
        Value::Big(digits) => Ok(Value::Big(digits.trim_start_matches('-').into())),
        _ => Value::float(call.float(0)?.abs()),
    }
}

fn uuid(call: &Call, hyphen: &str) -> Value {
    uuid_text(call.input.random_bits(), 4, hyphen).into()
}

/// Formats `bits` as a UUID with this version and the RFC 9562 variant.
pub(crate) fn uuid_text(bits: u128, version: u128, hyphen: &str) -> String {
    let bits = (bits & !((0xf << 76) | (0b11 << 62))) | (version << 76) | (0b10 << 62);
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join(hyphen)
}
