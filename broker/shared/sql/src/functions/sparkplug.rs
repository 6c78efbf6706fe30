//! Sparkplug B payloads: Protocol Buffers with the fixed schema of Eclipse Tahu's `sparkplug_b.proto`.

use std::sync::Arc;

use super::{Call, Function, function};
use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::meter::Meter;
use crate::{EvalError, Map, Value, number};
use Type::{Bool, Bytes, Double, Float, Many, Nested, U32, U64};

pub(super) const TABLE: &[Function] = &[
    function("spb_decode", 1..=1, decode),
    function("spb_encode", 1..=1, encode),
    function("sparkplug_decode", 1..=1, decode),
    function("sparkplug_encode", 1..=1, encode),
];

#[derive(Clone, Copy)]
enum Type {
    U32,
    U64,
    Bool,
    Float,
    Double,
    Bytes,
    Nested(&'static Schema),
    Many(&'static Type),
}

type Field = (&'static str, Type);

/// Runs of fields. They are numbered from 1 without a gap.
struct Schema(&'static [&'static [Field]]);

const SCALARS: &[Field] = &[
    ("int_value", U32),
    ("long_value", U64),
    ("float_value", Float),
    ("double_value", Double),
    ("boolean_value", Bool),
    ("string_value", Bytes),
];
static PAYLOAD: Schema = Schema(&[&[
    ("timestamp", U64),
    ("metrics", Many(&Nested(&METRIC))),
    ("seq", U64),
    ("uuid", Bytes),
    ("body", Bytes),
]]);
static METRIC: Schema = Schema(&[
    &[("name", Bytes), ("alias", U64), ("timestamp", U64), ("datatype", U32)],
    &[("is_historical", Bool), ("is_transient", Bool), ("is_null", Bool)],
    &[("metadata", Nested(&METADATA)), ("properties", Nested(&PROPERTIES))],
    SCALARS,
    &[("bytes_value", Bytes), ("dataset_value", Nested(&DATA_SET))],
    &[("template_value", Nested(&TEMPLATE))],
]);
static METADATA: Schema = Schema(&[
    &[("is_multi_part", Bool), ("content_type", Bytes), ("size", U64), ("seq", U64)],
    &[("file_name", Bytes), ("file_type", Bytes), ("md5", Bytes), ("description", Bytes)],
]);
static PROPERTIES: Schema =
    Schema(&[&[("keys", Many(&Bytes)), ("values", Many(&Nested(&PROPERTY)))]]);
static PROPERTY: Schema = Schema(&[
    &[("type", U32), ("is_null", Bool)],
    SCALARS,
    &[("propertyset_value", Nested(&PROPERTIES)), ("propertysets_value", Nested(&PROPERTY_SETS))],
]);
static PROPERTY_SETS: Schema = Schema(&[&[("propertyset", Many(&Nested(&PROPERTIES)))]]);
static DATA_SET: Schema = Schema(&[&[
    ("num_of_columns", U64),
    ("columns", Many(&Bytes)),
    ("types", Many(&U32)),
    ("rows", Many(&Nested(&ROW))),
]]);
static ROW: Schema = Schema(&[&[("elements", Many(&Nested(&Schema(&[SCALARS]))))]]);
static TEMPLATE: Schema = Schema(&[&[
    ("version", Bytes),
    ("metrics", Many(&Nested(&METRIC))),
    ("parameters", Many(&Nested(&PARAMETER))),
    ("template_ref", Bytes),
    ("is_definition", Bool),
]]);
static PARAMETER: Schema = Schema(&[&[("name", Bytes), ("type", U32)], SCALARS]);

impl Schema {
    fn fields(&self) -> impl Iterator<Item = (u64, Field)> {
        (1..).zip(self.0.iter().copied().flatten().copied())
    }
}

impl Type {
    fn wire(self) -> u64 {
        match self {
            U32 | U64 | Bool => 0,
            Double => 1,
            Bytes | Nested(_) => 2,
            Float => 5,
            Many(element) => element.wire(),
        }
    }
}

fn decode(call: &Call) -> Result<Value> {
    Reader { rest: call.bytes(0)?, depth: 0, meter: call.meter }.message(&PAYLOAD)
}

fn damaged() -> EvalError {
    EvalError::new("the data is not a Sparkplug B payload")
}

struct Reader<'a> {
    rest: &'a [u8],
    depth: usize,
    meter: &'a Meter,
}

impl Reader<'_> {
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.rest.split_off(..N).and_then(|bytes| bytes.try_into().ok()).ok_or_else(damaged)
    }

    fn varint(&mut self) -> Result<u64> {
        let last = self.rest.iter().take(10).position(|&byte| byte < 0x80);
        let bytes = last.and_then(|last| self.rest.split_off(..=last)).ok_or_else(damaged)?;
        Ok(bytes.iter().rev().fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f)))
    }

    fn delimited(&mut self) -> Result<Self> {
        let length = usize::try_from(self.varint()?).ok().filter(|_| self.depth < DEPTH_MAX);
        let rest = length.and_then(|length| self.rest.split_off(..length)).ok_or_else(damaged)?;
        Ok(Self { rest, depth: self.depth + 1, meter: self.meter })
    }

    fn value(&mut self, of: Type) -> Result<Value> {
        self.meter.step(24)?;
        // Sensors do send NaN, and one such metric must not cost the others.
        let float = |float| Value::float(float).unwrap_or(Value::Null);
        Ok(match of {
            U32 => Value::Int((self.varint()? as u32).into()),
            U64 => self.meter.made(Value::integer(self.varint()?.into()))?,
            Bool => (self.varint()? != 0).into(),
            Float => float(f32::from_le_bytes(self.fixed()?).into()),
            Double => float(f64::from_le_bytes(self.fixed()?)),
            Bytes => self.meter.text(self.delimited()?.rest)?,
            Nested(schema) => self.delimited()?.message(schema)?,
            Many(element) => self.value(*element)?,
        })
    }

    fn message(mut self, schema: &Schema) -> Result<Value> {
        let (meter, mut map) = (self.meter, Map::new());
        for (_, (name, _)) in schema.fields().filter(|(_, (_, of))| matches!(of, Many(_))) {
            *meter.entry(&mut map, meter.key(name)?)? = meter.array([])?;
        }
        while !self.rest.is_empty() {
            let tag = self.varint()?;
            let Some((_, (name, of))) = schema.fields().find(|(number, _)| *number == tag >> 3)
            else {
                // An extension: skip it.
                self.value(
                    [U64, Double, Bytes, Float]
                        .into_iter()
                        .find(|of| of.wire() == tag & 7)
                        .ok_or_else(damaged)?,
                )?;
                continue;
            };
            match (meter.entry(&mut map, meter.key(name)?)?, tag & 7 == of.wire()) {
                (Value::Array(items), true) => meter.push(Arc::make_mut(items), self.value(of)?)?,
                (Value::Array(items), false) if tag & 7 == Bytes.wire() => {
                    let mut packed = self.delimited()?;
                    while !packed.rest.is_empty() {
                        meter.push(Arc::make_mut(items), packed.value(of)?)?;
                    }
                }
                (slot, true) => *slot = self.value(of)?,
                _ => return Err(damaged()),
            }
        }
        meter.wrap(map)
    }
}

fn encode(call: &Call) -> Result<Value> {
    let map = call.map(0)?;
    // No field is longer than its value in memory, and each level copies those below it.
    let bytes = call.meter.weigh(&Value::Map(Arc::clone(&map)))?;
    call.meter.afford(4 * bytes)?;
    call.meter.step(bytes)?;
    write_message(&PAYLOAD, &map).map(Value::from)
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
            number::exact(value).ok().filter(|n| (-1 << (bits - 1)..1 << bits).contains(n));
        fitting.map(|n| n.rem_euclid(1 << bits) as u64).ok_or_else(unfit)
    };
    let float = |most: f64| {
        number::approximate(value).filter(|float| float.abs() <= most).ok_or_else(unfit)
    };
    write_varint((number << 3) | of.wire(), out);
    match (of, value) {
        (U32, _) => write_varint(integer(32)?, out),
        (U64, _) => write_varint(integer(64)?, out),
        (Bool, Value::Bool(flag)) => out.push((*flag).into()),
        (Float, _) => out.extend((float(f32::MAX.into())? as f32).to_le_bytes()),
        (Double, _) => out.extend(float(f64::MAX)?.to_le_bytes()),
        (Bytes, _) => write_delimited(value.as_bytes().ok_or_else(unfit)?, out),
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
