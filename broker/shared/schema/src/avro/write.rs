//! Encodes a rule value as an Avro datum.

use broker_sql::{Map, Meter, Value};

use super::read::check_uuid;
use super::type_table::{Field, ROOT, Shape, Table};
use crate::avro_protobuf_helpers::{
    in_element, in_field, increment_depth, invalid, to_bool, to_bytes, to_double, to_float,
    to_integer, to_text, wrong_type,
};
use crate::format::ValidationError;

pub(super) fn write_datum(
    table: &Table,
    value: &Value,
    meter: &Meter,
) -> Result<Vec<u8>, ValidationError> {
    let mut writer = Writer { table, meter, out: Vec::new(), is_default: false };
    writer.value(ROOT, value, 0)?;
    Ok(writer.out)
}

/// Checks the default of a field of the type `of`.
pub(super) fn check_default(
    table: &Table,
    of: usize,
    value: &Value,
    meter: &Meter,
) -> Result<(), ValidationError> {
    Writer { table, meter, out: Vec::new(), is_default: true }.value(of, value, 0)
}

struct Writer<'a> {
    table: &'a Table,
    meter: &'a Meter,
    out: Vec<u8>,
    /// In a default, each character of a string stands for one byte of `bytes` or `fixed`.
    is_default: bool,
}

impl Writer<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<(), ValidationError> {
        let length = self.out.len() + bytes.len();
        self.meter.reserve(&mut self.out, length)?;
        self.meter.charge_steps(1 + bytes.len() / 8)?;
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn long(&mut self, number: i64) -> Result<(), ValidationError> {
        let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
        while zigzag >= 0x80 {
            self.push(&[zigzag as u8 | 0x80])?;
            zigzag >>= 7;
        }
        self.push(&[zigzag as u8])
    }

    fn bytes(&mut self, bytes: &[u8]) -> Result<(), ValidationError> {
        self.long(bytes.len() as i64)?;
        self.push(bytes)
    }

    fn value(&mut self, of: usize, value: &Value, depth: usize) -> Result<(), ValidationError> {
        self.meter.charge_steps(4)?;
        let table = self.table;
        match (&table.types[of].shape, value) {
            (Shape::Union(branches), _) => self.union(branches, value, depth),
            (Shape::Record(fields), Value::Map(members)) => {
                self.record(fields, members, increment_depth(depth)?)
            }
            (Shape::Array(of), Value::Array(items)) => {
                self.block(items.iter().map(|item| (None, item)), *of, increment_depth(depth)?)
            }
            (Shape::Map(of), Value::Map(members)) => self.block(
                members.iter().map(|(key, item)| (Some(&**key), item)),
                *of,
                increment_depth(depth)?,
            ),
            (shape, _) => self.simple(shape, value),
        }
    }

    fn simple(&mut self, shape: &Shape, value: &Value) -> Result<(), ValidationError> {
        match shape {
            Shape::Null if value.is_null() => Ok(()),
            Shape::Null => Err(wrong_type(value, "null")),
            Shape::Boolean => self.push(&[to_bool(value)?.into()]),
            Shape::Int => self.long(to_integer::<i32>(value, "int")?.into()),
            Shape::Long => self.long(to_integer(value, "long")?),
            Shape::Float => self.push(&to_float(value)?.to_le_bytes()),
            Shape::Double => self.push(&to_double(value)?.to_le_bytes()),
            Shape::Bytes | Shape::Fixed(_) => self.binary(shape, value),
            Shape::Text { is_uuid } => {
                let text = to_text(value)?;
                if *is_uuid {
                    check_uuid(text)?;
                }
                self.bytes(text.as_bytes())
            }
            Shape::Enum { symbols, .. } => {
                let text = to_text(value)?;
                self.meter.charge_steps(symbols.len())?;
                let index = symbols.iter().position(|symbol| &**symbol == text);
                self.long(index.ok_or_else(|| invalid("is not a symbol of its enum"))? as i64)
            }
            Shape::Array(_) => Err(wrong_type(value, "an array")),
            Shape::Map(_) | Shape::Record(_) | Shape::Union(_) => Err(wrong_type(value, "a map")),
        }
    }

    fn binary(&mut self, shape: &Shape, value: &Value) -> Result<(), ValidationError> {
        let latin: Vec<u8>;
        let mut bytes = to_bytes(value)?;
        if self.is_default {
            self.meter.charge_steps(bytes.len())?;
            let all = to_text(value)?.chars().map(u8::try_from).collect::<Result<_, _>>();
            latin = all.map_err(|_| invalid("has a character above U+00FF"))?;
            bytes = &latin;
        }
        match shape {
            Shape::Fixed(size) if *size != bytes.len() => {
                Err(invalid(format!("must have the length {size}")))
            }
            Shape::Fixed(_) => self.push(bytes),
            _ => self.bytes(bytes),
        }
    }

    fn block<'v>(
        &mut self,
        elements: impl ExactSizeIterator<Item = (Option<&'v str>, &'v Value)>,
        of: usize,
        depth: usize,
    ) -> Result<(), ValidationError> {
        if elements.len() > 0 {
            self.long(elements.len() as i64)?;
        }
        for (index, (key, value)) in elements.enumerate() {
            key.map_or(Ok(()), |key| self.bytes(key.as_bytes()))?;
            self.value(of, value, depth).map_err(|violation| in_element(index, violation))?;
        }
        self.long(0)
    }

    /// Members that the record does not declare are ignored.
    fn record(
        &mut self,
        fields: &[Field],
        members: &Map,
        depth: usize,
    ) -> Result<(), ValidationError> {
        for field in fields {
            self.meter.charge_steps(4 + field.name.len() / 8)?;
            let written = match (members.get(&field.name), &field.default) {
                (None | Some(Value::Undefined), Some((_, default))) => {
                    let was_default = std::mem::replace(&mut self.is_default, true);
                    let written = self.value(field.type_index, default, depth);
                    self.is_default = was_default;
                    written
                }
                (None | Some(Value::Undefined), None) => {
                    let written = self.value(field.type_index, &Value::Null, depth);
                    written.map_err(|violation| {
                        if self.meter.was_exceeded() { violation } else { invalid("is required") }
                    })
                }
                (Some(member), _) => self.value(field.type_index, member, depth),
            };
            written.map_err(|violation| in_field(&field.name, violation))?;
        }
        Ok(())
    }

    /// Picks the first branch that needs no conversion, or else the first that accepts the value.
    /// It never rounds to a `float` if there is a `double`.
    fn union(
        &mut self,
        branches: &[usize],
        value: &Value,
        depth: usize,
    ) -> Result<(), ValidationError> {
        let (start, mut closest) = (self.out.len(), None);
        let types = &self.table.types;
        let needs_double = branches.iter().any(|it| matches!(types[*it].shape, Shape::Double))
            && to_float(value).ok().map(f64::from) != to_double(value).ok();
        for wants_exact in [true, false] {
            for (index, &branch) in branches.iter().enumerate() {
                // A default belongs to the first branch that accepts it.
                if (self.is_default || self.is_exact(branch, value)?) != wants_exact
                    || needs_double && matches!(types[branch].shape, Shape::Float)
                {
                    continue;
                }
                self.long(index as i64)?;
                let Err(violation) = self.value(branch, value, depth) else { return Ok(()) };
                if self.meter.was_exceeded() {
                    return Err(violation);
                }
                self.meter.charge_steps(40)?;
                self.out.truncate(start);
                if wants_exact || !violation.field.is_empty() {
                    closest.get_or_insert(violation);
                }
            }
        }
        Err(closest.unwrap_or_else(|| {
            invalid(format!("is {}, which matches no branch of its union", value.kind()))
        }))
    }

    fn is_exact(&self, of: usize, value: &Value) -> Result<bool, ValidationError> {
        self.meter.charge_steps(1)?;
        Ok(match (&self.table.types[of].shape, value) {
            (Shape::Record(fields), Value::Map(members)) => {
                self.meter
                    .charge_steps(fields.iter().map(|field| 4 + field.name.len() / 8).sum())?;
                fields.iter().filter(|field| members.contains_key(&field.name)).count()
                    == members.len()
            }
            (Shape::Null, _) => value.is_null(),
            (Shape::Int | Shape::Long, Value::Int(_))
            | (Shape::Double, Value::Float(_))
            | (Shape::Text { .. } | Shape::Enum { .. }, Value::Text(_))
            | (Shape::Bytes | Shape::Fixed(_), Value::Bytes(_))
            | (Shape::Map(_), Value::Map(_)) => true,
            _ => false,
        })
    }
}
