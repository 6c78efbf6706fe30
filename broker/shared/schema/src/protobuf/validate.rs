//! Validates a Protobuf payload without decoding it.

use broker_sql::Meter;
use broker_sql::protobuf_wire::Input;

use super::Protobuf;
use super::descriptor_table::{Field, Message, Shape, Table};
use crate::avro_protobuf_helpers::{
    in_element, in_field, increment_depth, invalid, out_of_range, utf8,
};
use crate::format::ValidationError;

// The wire types.
const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const DELIMITED: u8 = 2;
const GROUP_START: u8 = 3;
const GROUP_END: u8 = 4;
const FIXED_32: u8 = 5;

/// The library's memory per value, allowing for vector doubling.
pub(super) const VALUE_BYTES: usize = 3 * size_of::<prost_reflect::Value>();
/// The library's minimum memory per message: one B-tree node.
pub(super) const MESSAGE_BYTES: usize = 1024;

/// The library's cost of decoding a payload.
pub(super) struct DecodeCost {
    pub(super) steps: usize,
    pub(super) bytes: usize,
}

pub(super) fn check(
    format: &Protobuf,
    payload: &[u8],
    meter: &Meter,
) -> Result<DecodeCost, ValidationError> {
    let (table, allows_unknown) = (&*format.table, format.allows_unknown);
    let cost = DecodeCost { steps: payload.len() / 8, bytes: 2 * payload.len() };
    let mut walk = Walk { table, allows_unknown, meter, cost };
    walk.check_message(&table.messages[format.root], &mut Input(payload), None, 0)?;
    Ok(walk.cost)
}

struct Walk<'a> {
    table: &'a Table,
    allows_unknown: bool,
    meter: &'a Meter,
    cost: DecodeCost,
}

/// The number and wire type of the next field, or `None` at the end of the message or group.
#[inline]
fn read_tag(input: &mut Input, group: Option<u32>) -> Result<Option<(u32, u8)>, ValidationError> {
    if input.0.is_empty() && group.is_none() {
        return Ok(None);
    }
    let key = input.varint()?;
    match (u32::try_from(key).map_or(0, |key| key >> 3), key as u8 & 7) {
        (number, GROUP_END) if group == Some(number) => Ok(None),
        (0, _) | (_, GROUP_END | 6 | 7) => Err(invalid("has an invalid field tag")),
        key => Ok(Some(key)),
    }
}

const fn wire_type(shape: Shape) -> u8 {
    match shape {
        Shape::Fixed32 => FIXED_32,
        Shape::Fixed64 => FIXED_64,
        Shape::Text | Shape::Bytes | Shape::Message(_) => DELIMITED,
        Shape::Group(_) => GROUP_START,
        _ => VARINT,
    }
}

impl Walk<'_> {
    fn check_message(
        &mut self,
        message: &Message,
        input: &mut Input,
        group: Option<u32>,
        depth: usize,
    ) -> Result<(), ValidationError> {
        let (depth, start) = (increment_depth(depth)?, *input);
        self.meter.charge_steps(2 + message.required)?;
        self.cost.steps += 20;
        self.cost.bytes += MESSAGE_BYTES;
        let (mut few, mut many) = ([false; 32], Vec::new());
        let seen = few.get_mut(..message.required).unwrap_or_else(|| {
            many.resize(message.required, false);
            &mut many
        });
        while let Some((number, wire)) = read_tag(input, group)? {
            self.meter.charge_steps(2)?;
            self.cost.steps += 10 + 2 * message.searched;
            self.cost.bytes += 2 * VALUE_BYTES;
            let Some(field) = message.field(number) else {
                if !self.allows_unknown {
                    return Err(invalid(format!("has an unknown field with the number {number}")));
                }
                self.skip(input, (number, wire), depth)?;
                continue;
            };
            let before = Input(&start.0[..start.0.len() - input.0.len()]);
            if let Err(violation) = self.check_field(field, wire, input, depth) {
                return Err(self.add_field_to_path(field, wire, before, violation));
            }
            if let Some(position) = field.required {
                seen[position] = true;
            }
        }
        let Some(missing) = seen.iter().position(|is_seen| !is_seen) else { return Ok(()) };
        let field = message.fields.iter().find(|field| field.required == Some(missing));
        Err(in_field(field.map_or("", |field| &field.name), invalid("is required")))
    }

    /// Adds a field to an error's path. Its index is derived from the bytes `before` its value.
    #[cold]
    fn add_field_to_path(
        &mut self,
        field: &Field,
        wire: u8,
        mut before: Input,
        mut violation: ValidationError,
    ) -> ValidationError {
        if field.is_repeated && wire == wire_type(field.shape) {
            let mut index = 0;
            while let Ok(Some(key)) = read_tag(&mut before, None) {
                if before.0.is_empty() {
                    violation = in_element(index, violation);
                    break;
                }
                if self.skip(&mut before, key, 0).is_err() {
                    break;
                }
                index += usize::from(key.0 == field.number);
            }
        }
        in_field(&field.name, violation)
    }

    fn check_field(
        &mut self,
        field: &Field,
        wire: u8,
        input: &mut Input,
        depth: usize,
    ) -> Result<(), ValidationError> {
        let (messages, expected) = (&self.table.messages, wire_type(field.shape));
        if wire != expected {
            if wire == DELIMITED && field.is_repeated && expected != GROUP_START {
                return self.check_packed(field.shape, Input(input.delimited()?));
            }
            return Err(invalid(format!("has the wire type {wire}, but must have {expected}")));
        }
        match field.shape {
            Shape::Text => utf8(input.delimited()?, self.meter).map(drop),
            Shape::Bytes => input.delimited().map(drop).map_err(ValidationError::from),
            Shape::Message(of) => {
                self.check_message(&messages[of], &mut Input(input.delimited()?), None, depth)
            }
            Shape::Group(of) => self.check_message(&messages[of], input, Some(field.number), depth),
            shape => self.check_number(shape, input),
        }
    }

    fn check_packed(&mut self, shape: Shape, mut input: Input) -> Result<(), ValidationError> {
        while !input.0.is_empty() {
            self.meter.charge_steps(1)?;
            self.cost.steps += 2;
            self.cost.bytes += VALUE_BYTES;
            self.check_number(shape, &mut input)?;
        }
        Ok(())
    }

    /// Checks a number's range, since decoders silently truncate it to the type's width.
    #[inline]
    fn check_number(&self, shape: Shape, input: &mut Input) -> Result<(), ValidationError> {
        let number = match shape {
            Shape::Fixed32 => return input.take(4).map(drop).map_err(ValidationError::from),
            Shape::Fixed64 => return input.take(8).map(drop).map_err(ValidationError::from),
            _ => input.varint()?,
        };
        let has_32_bits = u32::try_from(number).is_ok();
        match shape {
            Shape::Bool if number > 1 => Err(out_of_range("bool")),
            Shape::Uint32 if !has_32_bits => Err(out_of_range("32 bits")),
            // A negative number has 64 bits, but some encoders write only 32 of them.
            Shape::Int32 | Shape::ClosedEnum(_)
                if !has_32_bits && i32::try_from(number as i64).is_err() =>
            {
                Err(out_of_range("32 bits"))
            }
            Shape::ClosedEnum(of)
                if self.table.enums[of].binary_search(&(number as i32)).is_err() =>
            {
                Err(invalid("is not a value of its enum"))
            }
            _ => Ok(()),
        }
    }

    fn skip(
        &mut self,
        input: &mut Input,
        (number, wire): (u32, u8),
        depth: usize,
    ) -> Result<(), ValidationError> {
        self.meter.charge_steps(2)?;
        self.cost.steps += 10;
        self.cost.bytes += 2 * VALUE_BYTES;
        match wire {
            VARINT => input.varint().map(drop).map_err(ValidationError::from),
            FIXED_64 => input.take(8).map(drop).map_err(ValidationError::from),
            FIXED_32 => input.take(4).map(drop).map_err(ValidationError::from),
            DELIMITED => input.delimited().map(drop).map_err(ValidationError::from),
            _ => {
                let depth = increment_depth(depth)?;
                while let Some(inner) = read_tag(input, Some(number))? {
                    self.skip(input, inner, depth)?;
                }
                Ok(())
            }
        }
    }
}
