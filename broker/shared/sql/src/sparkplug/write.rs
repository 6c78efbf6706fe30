//! Encodes a Sparkplug B payload.

use super::layout::Type::{Bool, Bytes, Double, Float, Many, Nested, Text, U32, U64};
use super::layout::{Field, PAYLOAD, Schema};
use crate::error::{Result, fail};
use crate::{EvalError, Map, Meter, Value, number};

/// `f32::MAX` as it is decoded, which is slightly above its exact value.
const SINGLE_MAX: f64 = 3.402_823_5e38;

/// Encodes a map in the form that [`decode`](super::decode) returns.
///
/// # Errors
/// A key is unknown, a value is invalid for its field, or the budget is exceeded.
pub fn encode(value: &Value, meter: &Meter) -> Result<Vec<u8>> {
    let Value::Map(map) = value else {
        return fail(format!("a Sparkplug B payload must be a map, not {}", value.kind()));
    };
    // No field is longer than its value in memory, and each level copies those below it.
    let bytes = meter.charge_traversal(value)?;
    meter.check_fits(4 * bytes)?;
    meter.charge_steps(bytes)?;
    write_message(&PAYLOAD, map)
}

fn write_message(schema: &Schema, map: &Map) -> Result<Vec<u8>> {
    let names = || schema.fields().map(|(_, (name, _))| name);
    if !map.keys().all(|key| names().any(|name| name == &**key)) {
        return fail(format!("a map has a key other than {}", Vec::from_iter(names()).join(", ")));
    }
    let mut out = Vec::new();
    for (number, field) in schema.fields() {
        if let Some(value) = map.get(field.0).filter(|value| !value.is_null()) {
            write_field(number, field, value, &mut out)?;
        }
    }
    Ok(out)
}

fn write_field(number: u64, (name, of): Field, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    if let (Many(element), Value::Array(items)) = (of, value) {
        return items.iter().try_for_each(|item| write_field(number, (name, *element), item, out));
    }
    let unfit =
        || EvalError::new(format!("`{name}` can't hold this value, which is {}", value.kind()));
    // Sparkplug stores a negative number as its two's complement.
    let integer = |bits: u32| {
        let fitting =
            number::to_i128(value).ok().filter(|n| (-1 << (bits - 1)..1 << bits).contains(n));
        fitting.map(|n| n.rem_euclid(1 << bits) as u64).ok_or_else(unfit)
    };
    let float = |most: f64| {
        number::to_nearest_f64(value).filter(|float| float.abs() <= most).ok_or_else(unfit)
    };
    write_varint((number << 3) | of.wire(), out);
    match (of, value) {
        (U32, _) => write_varint(integer(32)?, out),
        (U64, _) => write_varint(integer(64)?, out),
        (Bool, Value::Bool(flag)) => out.push((*flag).into()),
        (Float, _) => out.extend((float(SINGLE_MAX)? as f32).to_le_bytes()),
        (Double, _) => out.extend(float(f64::MAX)?.to_le_bytes()),
        (Text | Bytes, _) => write_delimited(value.as_bytes().ok_or_else(unfit)?, out),
        (Nested(schema), Value::Map(map)) => write_delimited(&write_message(schema, map)?, out),
        _ => return Err(unfit()),
    }
    Ok(())
}

fn write_delimited(bytes: &[u8], out: &mut Vec<u8>) {
    write_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn write_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
