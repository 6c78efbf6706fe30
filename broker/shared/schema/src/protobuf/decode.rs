//! Converts a decoded Protobuf message to a rule value.

use std::sync::Arc;

use broker_sql::{EvalError, Map, Meter, Value};
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, Value as Decoded};

use crate::avro_protobuf_helpers::{from_f32, from_float};

/// Maps fields by declared name. An unset field is omitted if it tracks presence, and otherwise has
/// its default.
pub(super) fn message(message: &DynamicMessage, meter: &Meter) -> Result<Value, EvalError> {
    let (descriptor, mut map) = (message.descriptor(), Map::new());
    meter.charge_steps(6 * (descriptor.fields().len() + descriptor.extensions().len()))?;
    let mut add = |name: &str, kind: Kind, decoded: &Decoded| {
        *meter.entry(&mut map, meter.key(name)?)? = value(decoded, &kind, meter)?;
        Ok::<_, EvalError>(())
    };
    for field in descriptor.fields() {
        if !field.supports_presence() || message.has_field(&field) {
            add(field.name(), field.kind(), &message.get_field(&field))?;
        }
    }
    for (extension, decoded) in message.extensions() {
        add(super::encode::key_of(&extension), extension.kind(), decoded)?;
    }
    meter.wrap(map)
}

fn value(decoded: &Decoded, kind: &Kind, meter: &Meter) -> Result<Value, EvalError> {
    Ok(match decoded {
        Decoded::Bool(flag) => Value::Bool(*flag),
        Decoded::I32(number) => Value::Int((*number).into()),
        Decoded::U32(number) => Value::Int((*number).into()),
        Decoded::I64(number) => Value::Int(*number),
        Decoded::U64(number) => match i64::try_from(*number) {
            Ok(number) => Value::Int(number),
            Err(_) => meter.charge_new(Value::Big(number.to_string().into()))?,
        },
        Decoded::F32(number) => from_f32(*number, meter)?,
        Decoded::F64(number) => from_float(*number),
        Decoded::String(text) => meter.text(text.as_bytes())?,
        Decoded::Bytes(bytes) => meter.binary(bytes)?,
        Decoded::EnumNumber(number) => match kind.as_enum().and_then(|of| of.get_value(*number)) {
            Some(named) => meter.text(named.name().as_bytes())?,
            None => Value::Int((*number).into()),
        },
        Decoded::Message(inner) => message(inner, meter)?,
        Decoded::List(items) => meter.array(items.iter().map(|item| value(item, kind, meter)))?,
        Decoded::Map(entries) => {
            let of = kind.as_message().map_or(Kind::Bytes, |of| of.map_entry_value_field().kind());
            // The library's order differs from run to run.
            let (mut sorted, mut map) = (Vec::from_iter(entries), Map::new());
            meter.charge_steps(20 * sorted.len())?;
            sorted.sort_unstable_by_key(|(key, _)| *key);
            for (key, item) in sorted {
                *meter.entry(&mut map, map_key(key, meter)?)? = value(item, &of, meter)?;
            }
            meter.wrap(map)?
        }
    })
}

fn map_key(key: &MapKey, meter: &Meter) -> Result<Arc<str>, EvalError> {
    meter.key(&match key {
        MapKey::String(text) => return meter.key(text),
        MapKey::Bool(flag) => flag.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
    })
}
