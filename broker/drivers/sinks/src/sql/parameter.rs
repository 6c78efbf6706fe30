//! Encodes rule values as PostgreSQL parameters. Pure.
//!
//! Values are sent in text format, so the server's parser validates them for every type.

use std::error::Error;
use std::fmt::{self, Write as _};

use broker_sql::Value;
use bytes::{BufMut as _, BytesMut};
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked};

#[derive(Debug)]
pub(super) struct Parameter<'a>(pub(super) &'a Value);

impl ToSql for Parameter<'_> {
    fn to_sql(
        &self,
        ty: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn Error + Send + Sync>> {
        if self.0.is_null() {
            return Ok(IsNull::Yes);
        }
        match self.encode_format(ty) {
            Format::Binary => out.put_slice(&self.0.to_bytes()),
            Format::Text => write_text(self.0, ty, out)?,
        }
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, ty: &Type) -> Format {
        if *base_type(ty) == Type::BYTEA { Format::Binary } else { Format::Text }
    }

    to_sql_checked!();
}

/// Returns a row's parameter types, with `bigint` where a value exceeds `integer`.
///
/// The server infers `integer` for `$1 / 1000`, which is too small for a timestamp in milliseconds.
pub(super) fn widen_types(types: &[Type], values: &[Value]) -> Vec<Type> {
    let mut types = types.to_vec();
    for (value, index) in values.iter().zip((0..types.len()).cycle()) {
        if types[index] == Type::INT4
            && matches!(value, Value::Int(n) if i32::try_from(*n).is_err())
        {
            types[index] = Type::INT8;
        }
    }
    types
}

fn base_type(ty: &Type) -> &Type {
    match ty.kind() {
        Kind::Domain(inner) => base_type(inner),
        _ => ty,
    }
}

fn write_text(value: &Value, ty: &Type, out: &mut BytesMut) -> fmt::Result {
    let ty = base_type(ty);
    match (value, ty, ty.kind()) {
        (_, &Type::TIMESTAMPTZ | &Type::TIMESTAMP | &Type::DATE, _)
            if let Some(time) = to_timestamp(value) =>
        {
            write!(out, "{time}")
        }
        // Array literals require the hex format.
        (_, &Type::BYTEA, _) => {
            out.put_slice(b"\\x");
            HEXLOWER.encode_write(&value.to_bytes(), out)
        }
        (Value::Int(number), ..) => write!(out, "{number}"),
        (Value::Bool(flag), &Type::INT2 | &Type::INT4 | &Type::INT8, _) => {
            write!(out, "{}", u8::from(*flag))
        }
        // This writes 21.0 as 21. The server refuses a fraction.
        (Value::Float(number), &Type::INT2 | &Type::INT4 | &Type::INT8, _) => {
            write!(out, "{number}")
        }
        (Value::Array(elements), _, Kind::Array(ty)) => write_array(elements, ty, out),
        _ => {
            out.put_slice(&value.to_bytes());
            Ok(())
        }
    }
}

/// Numbers are Unix milliseconds.
fn to_timestamp(value: &Value) -> Option<Timestamp> {
    match *value {
        Value::Int(milliseconds) => Timestamp::from_millisecond(milliseconds).ok(),
        Value::Float(milliseconds) => {
            Timestamp::from_microsecond((milliseconds * 1e3).round() as i64).ok()
        }
        _ => None,
    }
}

fn write_array(elements: &[Value], ty: &Type, out: &mut BytesMut) -> fmt::Result {
    out.put_u8(b'{');
    for (index, element) in elements.iter().enumerate() {
        if index > 0 {
            out.put_u8(b',');
        }
        match element {
            Value::Undefined | Value::Null => out.put_slice(b"NULL"),
            Value::Array(inner) => write_array(inner, ty, out)?,
            _ => {
                let mut text = BytesMut::new();
                write_text(element, ty, &mut text)?;
                out.put_u8(b'"');
                for byte in text {
                    if matches!(byte, b'"' | b'\\') {
                        out.put_u8(b'\\');
                    }
                    out.put_u8(byte);
                }
                out.put_u8(b'"');
            }
        }
    }
    out.write_char('}')
}
