//! Converts between CBOR and rule values. Spec: RFC 8949.

use broker_sql::{Map, Meter, Value};
use ciborium_ll::{Decoder, Encoder, Header, simple, tag};

use crate::avro_protobuf_helpers::{from_float, increment_depth, invalid, or_json, utf8};
use crate::format::ValidationError;

type Result<T> = std::result::Result<T, ValidationError>;

/// Tags are ignored, and integer keys become strings.
pub(super) fn decode(payload: &[u8], meter: &Meter) -> Result<Value> {
    let mut reader = Reader { rest: payload, meter };
    let value = reader.value(0).map_err(|error| or_json(payload, "CBOR", error))?;
    if reader.rest.is_empty() { Ok(value) } else { Err(invalid("has bytes after its CBOR item")) }
}

fn malformed() -> ValidationError {
    invalid("is not well-formed CBOR")
}

struct Reader<'a> {
    rest: &'a [u8],
    meter: &'a Meter,
}

impl Reader<'_> {
    fn header(&mut self) -> Result<Header> {
        self.meter.charge_steps(4)?;
        Decoder::from(&mut self.rest).pull().map_err(|_| malformed())
    }

    /// Whether a container has more than `count` items. Consumes the end of an indefinite one.
    fn has_more(&mut self, length: Option<usize>, count: usize) -> bool {
        match (length, self.rest) {
            (Some(length), _) => count < length,
            (None, [0xff, rest @ ..]) => {
                self.rest = rest;
                false
            }
            (None, _) => true,
        }
    }

    fn string(&mut self, length: Option<usize>, is_text: bool) -> Result<Value> {
        let (mut bytes, mut chunks) = (Vec::new(), 0);
        while self.has_more(length.map(|_| 1), chunks) {
            let size = match length {
                Some(size) => size,
                None => match (self.header()?, is_text) {
                    (Header::Text(Some(size)), true) | (Header::Bytes(Some(size)), false) => size,
                    _ => return Err(malformed()),
                },
            };
            let chunk = self.rest.split_off(..size).ok_or_else(malformed)?;
            if is_text {
                utf8(chunk, self.meter)?;
            }
            bytes.extend_from_slice(chunk);
            chunks += 1;
        }
        Ok(if is_text { self.meter.text(&bytes) } else { self.meter.binary(&bytes) }?)
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        let (meter, is_single) = (self.meter, self.rest.starts_with(&[0xfa]));
        let integer = |number: i128| {
            meter.charge_new(
                number
                    .try_into()
                    .map_or_else(|_| Value::Big(number.to_string().into()), Value::Int),
            )
        };
        Ok(match self.header()? {
            Header::Positive(number) => integer(number.into())?,
            Header::Negative(number) => integer(-1 - i128::from(number))?,
            // JSON has no such number, so a schema's bounds could not check it.
            Header::Float(number) if !number.is_finite() => {
                return Err(invalid("has a number that is not finite"));
            }
            Header::Float(number) => {
                meter.charge_steps(20)?;
                if is_single { Value::from_f32(number as f32) } else { from_float(number) }
            }
            Header::Simple(flag @ (simple::FALSE | simple::TRUE)) => {
                Value::Bool(flag == simple::TRUE)
            }
            Header::Simple(simple::NULL | simple::UNDEFINED) => Value::Null,
            Header::Simple(_) | Header::Break => return Err(malformed()),
            Header::Tag(tag::BIGPOS | tag::BIGNEG) => {
                return Err(invalid("has a bignum, which is not supported"));
            }
            Header::Tag(_) => self.value(increment_depth(depth)?)?,
            Header::Bytes(length) => self.string(length, false)?,
            Header::Text(length) => self.string(length, true)?,
            Header::Array(length) => {
                let mut items = Vec::new();
                while self.has_more(length, items.len()) {
                    meter.push(&mut items, self.value(increment_depth(depth)?)?)?;
                }
                meter.wrap(items)?
            }
            Header::Map(length) => {
                let mut map = Map::new();
                while self.has_more(length, map.len()) {
                    let key = match self.value(increment_depth(depth)?)? {
                        Value::Text(key) | Value::Big(key) => key,
                        Value::Int(key) => meter.key(&key.to_string())?,
                        _ => {
                            return Err(invalid(
                                "has a key that is neither a string nor an integer",
                            ));
                        }
                    };
                    if map.contains_key(&key) {
                        return Err(invalid("has a duplicate key"));
                    }
                    *meter.entry(&mut map, key)? = self.value(increment_depth(depth)?)?;
                }
                meter.wrap(map)?
            }
        })
    }
}

/// Encodes a value that [`Meter::charge_traversal`] has measured as `size`, which bounds its encoding.
pub(super) fn encode(value: &Value, size: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; size];
    let mut rest = &mut bytes[..];
    write(value, &mut Encoder::from(&mut rest))
        .ok_or_else(|| invalid("has a number beyond 64 bits"))?;
    let length = size - rest.len();
    bytes.truncate(length);
    Ok(bytes)
}

fn write(value: &Value, out: &mut Encoder<&mut &mut [u8]>) -> Option<()> {
    let written = match value {
        Value::Undefined | Value::Null => out.push(Header::Simple(simple::NULL)),
        Value::Bool(flag) => out.push(Header::Simple(simple::FALSE + u8::from(*flag))),
        Value::Int(number @ 0..) => out.push(Header::Positive(number.cast_unsigned())),
        Value::Int(number) => out.push(Header::Negative(!number.cast_unsigned())),
        Value::Big(digits) if digits.contains(['.', 'e', 'E']) => {
            out.push(Header::Float(digits.parse().ok().filter(|it: &f64| it.is_finite())?))
        }
        Value::Big(digits) => out.push(Header::Positive(digits.parse().ok()?)),
        Value::Float(number) => out.push(Header::Float(*number)),
        Value::Text(text) => out.text(text, None),
        Value::Bytes(bytes) => out.bytes(bytes, None),
        Value::Array(items) => {
            out.push(Header::Array(Some(items.len()))).ok()?;
            return items.iter().try_for_each(|item| write(item, out));
        }
        Value::Map(map) => {
            out.push(Header::Map(Some(map.len()))).ok()?;
            return map.iter().try_for_each(|(key, item)| {
                out.text(key, None).ok().and_then(|()| write(item, out))
            });
        }
    };
    written.ok()
}
