//! Converts a rule value to a Protobuf message.

use std::collections::HashMap;

use broker_redact::Sensitive;
use broker_sql::{Meter, Value};
use prost_reflect::{
    DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    Value as Encoded,
};

use super::validate::{MESSAGE_BYTES, VALUE_BYTES};
use crate::avro_protobuf_helpers::{
    in_element, in_field, increment_depth, invalid, to_bool, to_bytes, to_double, to_float,
    to_integer, to_text, wrong_type,
};
use crate::format::{UNDECLARED, ValidationError};

/// Maximum length of an unknown key quoted in an error, in bytes.
const KEY_BYTES_MAX: usize = 40;

/// An extension is keyed by its short name, unless a field has the same name.
pub(super) fn key_of(extension: &ExtensionDescriptor) -> &str {
    match extension.containing_message().get_field_by_name(extension.name()) {
        Some(_) => extension.full_name(),
        None => extension.name(),
    }
}

pub(super) struct Builder<'a> {
    pub(super) meter: &'a Meter,
    pub(super) skips_unknown: bool,
}

impl Builder<'_> {
    pub(super) fn message(
        &self,
        of: &MessageDescriptor,
        value: &Value,
        depth: usize,
    ) -> Result<DynamicMessage, ValidationError> {
        let Value::Map(members) = value else { return Err(wrong_type(value, "a map")) };
        let (depth, mut message) = (increment_depth(depth)?, DynamicMessage::new(of.clone()));
        self.meter.allocate(MESSAGE_BYTES)?;
        for (key, member) in members.iter() {
            self.meter.charge_steps(10 + key.len() / 8)?;
            if !member.is_null() {
                let name = &key[..key.floor_char_boundary(KEY_BYTES_MAX)];
                self.set(&mut message, of, key, member, depth).map_err(|violation| {
                    let ValidationError { field, problem } =
                        in_field(&name.escape_debug().to_string(), violation);
                    match of.get_field_by_name(key) {
                        Some(_) => ValidationError { field, problem },
                        None => ValidationError::new(
                            Sensitive::new(UNDECLARED, field.reveal()),
                            problem,
                        ),
                    }
                })?;
            }
        }
        Ok(message)
    }

    fn set(
        &self,
        message: &mut DynamicMessage,
        of: &MessageDescriptor,
        key: &str,
        value: &Value,
        depth: usize,
    ) -> Result<(), ValidationError> {
        if let Some(field) = of.get_field_by_name(key) {
            self.check_oneof(message, &field)?;
            let encoded =
                self.field(&field.kind(), field.is_list(), field.is_map(), value, depth)?;
            return message
                .try_set_field(&field, encoded)
                .map_err(|_| invalid("has the wrong type"));
        }
        self.meter.charge_steps(10 * of.extensions().len())?;
        match of.extensions().find(|extension| key_of(extension) == key) {
            Some(field) => {
                let encoded =
                    self.field(&field.kind(), field.is_list(), field.is_map(), value, depth)?;
                message.set_extension(&field, encoded);
                Ok(())
            }
            None if self.skips_unknown => Ok(()),
            None => Err(invalid(format!("is not a field of {}", of.name()))),
        }
    }

    /// The library would silently drop the earlier member.
    fn check_oneof(
        &self,
        message: &DynamicMessage,
        field: &FieldDescriptor,
    ) -> Result<(), ValidationError> {
        let Some(oneof) = field.containing_oneof() else { return Ok(()) };
        self.meter.charge_steps(6 * oneof.fields().len())?;
        match oneof.fields().find(|other| message.has_field(other)) {
            Some(other) => Err(invalid(format!("and {} are mutually exclusive", other.name()))),
            None => Ok(()),
        }
    }

    fn field(
        &self,
        kind: &Kind,
        is_list: bool,
        is_map: bool,
        value: &Value,
        depth: usize,
    ) -> Result<Encoded, ValidationError> {
        match (kind, value) {
            (Kind::Message(entry), Value::Map(members)) if is_map => {
                let keys = entry.map_entry_key_field().kind();
                let (values, mut all) = (entry.map_entry_value_field().kind(), HashMap::new());
                for (index, (key, member)) in members.iter().enumerate() {
                    let located = |part, violation| in_element(index, in_field(part, violation));
                    let key =
                        self.key(&keys, key).map_err(|violation| located("key", violation))?;
                    let member = self.single(&values, member, increment_depth(depth)?);
                    all.insert(key, member.map_err(|violation| located("value", violation))?);
                }
                Ok(Encoded::Map(all))
            }
            (_, Value::Array(items)) if is_list => {
                let all = items.iter().enumerate().map(|(index, item)| {
                    self.single(kind, item, depth).map_err(|violation| in_element(index, violation))
                });
                all.collect::<Result<_, _>>().map(Encoded::List)
            }
            _ if is_map => Err(wrong_type(value, "a map")),
            _ if is_list => Err(wrong_type(value, "an array")),
            _ => self.single(kind, value, depth),
        }
    }

    fn key(&self, kind: &Kind, key: &str) -> Result<MapKey, ValidationError> {
        let value = match (kind, key.parse()) {
            (Kind::Bool, Ok(flag)) => Value::Bool(flag),
            (Kind::String | Kind::Bool, _) => key.into(),
            _ => Value::Big(key.into()),
        };
        self.meter.charge_steps(key.len())?;
        self.single(kind, &value, 0)?.into_map_key().ok_or_else(|| invalid("has the wrong type"))
    }

    fn single(&self, kind: &Kind, value: &Value, depth: usize) -> Result<Encoded, ValidationError> {
        self.meter.charge_memory(VALUE_BYTES)?;
        // The library recomputes a value's length for each enclosing message.
        self.meter.charge_steps(8 + 4 * depth)?;
        let paid = |bytes: &[u8]| self.meter.allocate(bytes.len());
        Ok(match kind {
            Kind::Bool => Encoded::Bool(to_bool(value)?),
            Kind::Float => Encoded::F32(to_float(value)?),
            Kind::Double => Encoded::F64(to_double(value)?),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                Encoded::I32(to_integer(value, "int32")?)
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                Encoded::I64(to_integer(value, "int64")?)
            }
            Kind::Uint32 | Kind::Fixed32 => Encoded::U32(to_integer(value, "uint32")?),
            Kind::Uint64 | Kind::Fixed64 => Encoded::U64(to_integer(value, "uint64")?),
            Kind::String => {
                let text = to_text(value)?;
                paid(text.as_bytes())?;
                Encoded::String(text.into())
            }
            Kind::Bytes => {
                let bytes = to_bytes(value)?;
                paid(bytes)?;
                Encoded::Bytes(bytes.to_vec().into())
            }
            Kind::Enum(of) => Encoded::EnumNumber(match value.as_str() {
                Some(name) => {
                    let named = of.get_value_by_name(name);
                    named.ok_or_else(|| invalid("is not a value of its enum"))?.number()
                }
                None => to_integer(value, "int32")?,
            }),
            Kind::Message(of) => Encoded::Message(self.message(of, value, depth)?),
        })
    }
}
