//! Validates an Avro datum, and optionally decodes it.

use std::sync::Arc;

use apache_avro::Uuid;
use broker_sql::protobuf_wire::Input;
use broker_sql::{Map, Meter, Value};

use super::type_table::{Field, ROOT, Shape, Table};
use crate::avro_protobuf_helpers::{
    from_f32, from_float, in_element, in_field, increment_depth, invalid, out_of_range, utf8,
};
use crate::format::ValidationError;

/// Without `KEEPS`, nothing is allocated and the returned value is a placeholder.
pub(super) fn read_datum<const KEEPS: bool>(
    table: &Table,
    datum: &[u8],
    meter: &Meter,
) -> Result<Value, ValidationError> {
    let mut reader = Reader::<KEEPS> { table, input: Input(datum), meter };
    let value = reader.value(ROOT, 0)?;
    match reader.input.0.len() {
        0 => Ok(value),
        1 => Err(invalid("has 1 trailing byte")),
        count => Err(invalid(format!("has {count} trailing bytes"))),
    }
}

pub(super) fn check_uuid(text: &str) -> Result<(), ValidationError> {
    Uuid::try_parse(text).map(drop).map_err(|_| invalid("is not a UUID"))
}

struct Reader<'a, const KEEPS: bool> {
    table: &'a Table,
    input: Input<'a>,
    meter: &'a Meter,
}

impl<'a, const KEEPS: bool> Reader<'a, KEEPS> {
    #[inline]
    fn long(&mut self) -> Result<i64, ValidationError> {
        let zigzag = self.input.varint()?;
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn bytes(&mut self) -> Result<&'a [u8], ValidationError> {
        let length = u64::try_from(self.long()?).map_err(|_| invalid("has a negative length"))?;
        Ok(self.input.take(length)?)
    }

    fn choice<'c, T>(&mut self, choices: &'c [T], what: &str) -> Result<&'c T, ValidationError> {
        let chosen = usize::try_from(self.long()?).ok().and_then(|index| choices.get(index));
        chosen.ok_or_else(|| invalid(format!("is not a {what}")))
    }

    fn text(&self, bytes: &[u8]) -> Result<Value, ValidationError> {
        Ok(if KEEPS { self.meter.text(bytes)? } else { Value::Null })
    }

    fn binary(&self, bytes: &[u8]) -> Result<Value, ValidationError> {
        Ok(if KEEPS { self.meter.binary(bytes)? } else { Value::Null })
    }

    fn value(&mut self, of: usize, depth: usize) -> Result<Value, ValidationError> {
        self.meter.charge_steps(2)?;
        let table = self.table;
        match &table.types[of].shape {
            // Unions cannot nest directly, so this terminates.
            Shape::Union(branches) => {
                let branch = *self.choice(branches, "branch of its union")?;
                self.value(branch, depth)
            }
            Shape::Record(fields) => self.record(fields, increment_depth(depth)?),
            Shape::Array(items) => self.array(*items, increment_depth(depth)?),
            Shape::Map(values) => self.map(*values, increment_depth(depth)?),
            simple => self.simple(simple),
        }
    }

    fn simple(&mut self, shape: &Shape) -> Result<Value, ValidationError> {
        Ok(match shape {
            Shape::Boolean => match self.input.array()? {
                [byte @ (0 | 1)] => Value::Bool(byte == 1),
                _ => return Err(out_of_range("boolean")),
            },
            Shape::Int => {
                Value::Int(i32::try_from(self.long()?).map_err(|_| out_of_range("int"))?.into())
            }
            Shape::Long => Value::Int(self.long()?),
            Shape::Float => {
                let number = f32::from_le_bytes(self.input.array()?);
                if KEEPS { from_f32(number, self.meter)? } else { Value::Null }
            }
            Shape::Double => from_float(f64::from_le_bytes(self.input.array()?)),
            Shape::Bytes => self.bytes().and_then(|bytes| self.binary(bytes))?,
            Shape::Fixed(size) => {
                let bytes = self.input.take(*size as u64)?;
                self.binary(bytes)?
            }
            Shape::Text { is_uuid } => {
                let text = utf8(self.bytes()?, self.meter)?;
                if *is_uuid {
                    check_uuid(text)?;
                }
                self.text(text.as_bytes())?
            }
            Shape::Enum { symbols, .. } => {
                let symbol = self.choice(symbols, "symbol of its enum")?;
                if KEEPS { Value::Text(Arc::clone(symbol)) } else { Value::Null }
            }
            _ => Value::Null,
        })
    }

    fn record(&mut self, fields: &[Field], depth: usize) -> Result<Value, ValidationError> {
        let mut map = KEEPS.then(Map::new);
        for field in fields {
            let value = self
                .value(field.type_index, depth)
                .map_err(|violation| in_field(&field.name, violation))?;
            if let Some(map) = &mut map {
                *self.meter.entry(map, Arc::clone(&field.name))? = value;
            }
        }
        self.wrap(map)
    }

    fn array(&mut self, of: usize, depth: usize) -> Result<Value, ValidationError> {
        let mut items = KEEPS.then(Vec::<Value>::new);
        self.blocks(|reader| {
            let item = reader.value(of, depth)?;
            Ok(items.as_mut().map_or(Ok(()), |items| reader.meter.push(items, item))?)
        })?;
        self.wrap(items)
    }

    fn map(&mut self, of: usize, depth: usize) -> Result<Value, ValidationError> {
        let mut map = KEEPS.then(Map::new);
        self.blocks(|reader| {
            let key = reader.bytes().and_then(|key| utf8(key, reader.meter));
            let key = key.map_err(|violation| in_field("key", violation))?;
            let value =
                reader.value(of, depth).map_err(|violation| in_field("value", violation))?;
            if let Some(map) = &mut map {
                *reader.meter.entry(map, reader.meter.key(key)?)? = value;
            }
            Ok(())
        })?;
        self.wrap(map)
    }

    fn wrap(&self, filled: Option<impl Into<Value>>) -> Result<Value, ValidationError> {
        Ok(filled.map_or(Ok(Value::Null), |filled| self.meter.wrap(filled))?)
    }

    /// Reads each element of an array or map.
    fn blocks(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<(), ValidationError>,
    ) -> Result<(), ValidationError> {
        let mut index = 0;
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            let size = if count < 0 { Some(self.long()?) } else { None };
            // Elements such as `null` take no bytes, so only the meter bounds their count.
            let before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                element(self).map_err(|violation| in_element(index, violation))?;
                index += 1;
            }
            // A reader that skips the block by its size would otherwise see different values.
            if size.is_some_and(|size| size != (before - self.input.0.len()) as i64) {
                return Err(invalid("has a block whose size is wrong"));
            }
        }
    }
}
