//! SQL bit functions for integers and binary data.

use super::{Call, Function, function, size};
use crate::error::{Result, fail};
use crate::{Value, number};

pub(super) const TABLE: &[Function] = &[
    function("bitand", 2..=2, |call| Ok(Value::integer(call.integer(0)? & call.integer(1)?))),
    function("bitor", 2..=2, |call| Ok(Value::integer(call.integer(0)? | call.integer(1)?))),
    function("bitxor", 2..=2, |call| Ok(Value::integer(call.integer(0)? ^ call.integer(1)?))),
    function("bitnot", 1..=1, |call| Ok(Value::integer(!call.integer(0)?))),
    function("bitsl", 2..=2, |call| shift(call.integer(0)?, call.integer(1)?)),
    function("bitsr", 2..=2, |call| shift(call.integer(0)?, call.integer(1)?.saturating_neg())),
    function("bitsize", 1..=1, |call| size(call.bytes(0)?.len() * 8)),
    function("bytesize", 1..=1, |call| size(call.bytes(0)?.len())),
    function("subbits", 2..=6, subbits).with_options(&[
        (3, &["integer", "float", "bits"]),
        (4, &["unsigned", "signed"]),
        (5, &["big", "little"]),
    ]),
];

fn shift(number: i128, left: i128) -> Result<Value> {
    match left {
        ..0 => Ok(Value::integer(number >> left.unsigned_abs().min(127))),
        0..128 if (number << left) >> left == number => Ok(Value::integer(number << left)),
        _ => Err(number::overflow()),
    }
}

fn subbits(call: &Call) -> Result<Value> {
    let data = call.bytes(0)?;
    let (start, wanted) = if call.has_argument(2) {
        (call.zero_based_index(1)?, call.count(2)?)
    } else {
        (0, call.count(1)?)
    };
    let length = wanted.min((data.len() * 8).saturating_sub(start));
    if start >= data.len() * 8 {
        return Ok(Value::Undefined);
    }
    // Groups of eight bits, with their widths. Only the last one can be narrower.
    let groups = (start..start + length).step_by(8).map(|at| {
        let width = (start + length - at).min(8);
        let window = u16::from_be_bytes([data[at / 8], data.get(at / 8 + 1).copied().unwrap_or(0)]);
        (((window << (at % 8)) >> (16 - width)) as u8, width)
    });
    if call.is_option(3, "bits") {
        return Ok(Vec::from_iter(groups.map(|(group, width)| group << (8 - width))).into());
    }
    if length > 128 {
        return fail("a number must have at most 128 bits");
    }
    let append = |bits: u128, (group, width): (u8, usize)| (bits << width) | u128::from(group);
    let bits = if call.is_option(5, "little") {
        groups.rev().fold(0, append)
    } else {
        groups.fold(0, append)
    };
    match (call.is_option(3, "float"), length) {
        (true, 16) => Value::float(from_binary16(bits as u16)),
        (true, 32) => Value::float(f32::from_bits(bits as u32).into()),
        (true, 64) => Value::float(f64::from_bits(bits as u64)),
        (true, _) => fail("a float must have 16, 32 or 64 bits"),
        _ if length > 0 && call.is_option(4, "signed") => {
            Ok(Value::integer((bits << (128 - length)).cast_signed() >> (128 - length)))
        }
        _ => Ok(i128::try_from(bits)
            .map_or_else(|_| Value::Big(bits.to_string().into()), Value::integer)),
    }
}

/// IEEE 754 binary16.
fn from_binary16(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match i32::from((bits >> 10) & 0x1f) {
        0 => fraction * 2f64.powi(-24),
        0x1f => f64::NAN,
        exponent => (1024.0 + fraction) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}
