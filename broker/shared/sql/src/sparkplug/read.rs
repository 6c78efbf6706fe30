//! Decodes a Sparkplug B payload, field by field or into a value.

use std::sync::Arc;

use super::layout::Type::{self, Bool, Bytes, Double, Float, Many, Nested, Text, U32, U64};
use super::layout::{Field, PAYLOAD, Schema};
use crate::error::Result;
use crate::limits::DEPTH_MAX;
use crate::protobuf_wire::Input;
use crate::{EvalError, Map, Meter, Value};

/// The value of a field, or one element of a repeated field.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// An integer. A negative one is its two's complement.
    Number(u64),
    /// A boolean.
    Flag(bool),
    /// A floating-point number, which may be NaN.
    Float(f64),
    /// The same, with single precision.
    Single(f32),
    /// A string, which might not be valid UTF-8.
    Text(&'a [u8]),
    /// Binary data.
    Bytes(&'a [u8]),
    /// A nested message, which is not read yet.
    Message(Fields<'a>),
    /// A field with this number, which the schema doesn't declare.
    Unknown(u64),
}

/// A cursor over a message's remaining fields. It does not allocate.
#[derive(Clone, Copy)]
pub struct Fields<'a> {
    rest: Input<'a, false>,
    /// The rest of a packed field.
    packed: Option<(Field, Input<'a, false>)>,
    schema: &'static Schema,
    depth: usize,
}

fn malformed_error() -> EvalError {
    EvalError::new("the data is not a Sparkplug B payload")
}

impl<'a> Fields<'a> {
    /// Steps charged per field.
    pub const STEPS: usize = 4;

    /// The fields of a payload.
    pub const fn of(payload: &'a [u8]) -> Self {
        Self { rest: Input(payload), packed: None, schema: &PAYLOAD, depth: 0 }
    }

    /// Whether all fields are read.
    pub const fn is_empty(&self) -> bool {
        self.rest.0.is_empty() && self.packed.is_none()
    }

    /// The next field and its name; `None` if the input is malformed or nested too deeply.
    pub fn read(&mut self) -> Option<(&'static str, Item<'a>)> {
        if let Some((field, mut packed)) = self.packed.take() {
            let item = item(&mut packed, field.1, self.depth)?;
            self.packed = (!packed.0.is_empty()).then_some((field, packed));
            return Some((field.0, item));
        }
        let tag = self.rest.varint().ok()?;
        let (number, wire) = (tag >> 3, tag & 7);
        match self.schema.field(number) {
            Some((name, of)) if wire == of.wire() => {
                Some((name, item(&mut self.rest, of, self.depth)?))
            }
            Some(field @ (_, Many(_))) if wire == Bytes.wire() => {
                match self.rest.delimited().ok()? {
                    // The packed field is empty.
                    [] => Some(("", Item::Unknown(number))),
                    packed => {
                        self.packed = Some((field, Input(packed)));
                        self.read()
                    }
                }
            }
            Some(_) => None,
            None => {
                let of = [U64, Double, Bytes, Float].into_iter().find(|of| of.wire() == wire)?;
                item(&mut self.rest, of, self.depth).map(|_| ("", Item::Unknown(number)))
            }
        }
    }

    /// As [`Self::read`], but metered. `None` after the last field.
    pub(super) fn next(&mut self, meter: &Meter) -> Result<Option<(&'static str, Item<'a>)>> {
        if self.is_empty() {
            return Ok(None);
        }
        meter.charge_steps(Self::STEPS)?;
        self.read().ok_or_else(malformed_error).map(Some)
    }

    fn value(mut self, meter: &Meter) -> Result<Value> {
        let mut map = Map::new();
        for (_, (name, _)) in self.schema.fields().filter(|(_, (_, of))| matches!(of, Many(_))) {
            *meter.entry(&mut map, meter.key(name)?)? = meter.array([])?;
        }
        while let Some((name, item)) = self.next(meter)? {
            meter.charge_steps(20)?;
            let value = match item {
                Item::Number(number) => meter.charge_new(Value::integer(number.into()))?,
                Item::Flag(flag) => flag.into(),
                // Sensors do send NaN, and one such metric must not fail the whole payload.
                Item::Float(float) => Value::float(float).unwrap_or(Value::Null),
                Item::Single(float) => Value::from_f32(float),
                Item::Text(bytes) => meter.text(bytes)?,
                Item::Bytes(bytes) => meter.binary(bytes)?,
                Item::Message(fields) => fields.value(meter)?,
                Item::Unknown(_) => continue,
            };
            match meter.entry(&mut map, meter.key(name)?)? {
                Value::Array(items) => meter.push(Arc::make_mut(items), value)?,
                slot => *slot = value,
            }
        }
        meter.wrap(map)
    }
}

/// Decodes a payload into a map keyed by field name, omitting extensions.
///
/// # Errors
/// The payload is malformed, or the budget is exceeded.
pub fn decode(payload: &[u8], meter: &Meter) -> Result<Value> {
    Fields::of(&super::decompress(payload, meter)?).value(meter)
}

fn item<'a>(rest: &mut Input<'a, false>, of: Type, depth: usize) -> Option<Item<'a>> {
    Some(match of {
        U32 => Item::Number((rest.varint().ok()? as u32).into()),
        U64 => Item::Number(rest.varint().ok()?),
        Bool => Item::Flag(rest.varint().ok()? != 0),
        Float => Item::Single(f32::from_le_bytes(rest.array().ok()?)),
        Double => Item::Float(f64::from_le_bytes(rest.array().ok()?)),
        Text => Item::Text(rest.delimited().ok()?),
        Bytes => Item::Bytes(rest.delimited().ok()?),
        Nested(_) if depth >= DEPTH_MAX => return None,
        Nested(schema) => {
            let rest = Input(rest.delimited().ok()?);
            Item::Message(Fields { rest, packed: None, schema, depth: depth + 1 })
        }
        Many(element) => return item(rest, *element, depth),
    })
}
