//! Decodes and encodes payloads by schema, for SQL functions and for display.

use broker_admin_api::{Decoded, SchemaFormat};
use broker_sql::sparkplug::{Arrival, Births, resolve_aliases};
use broker_sql::{CodecCall, Codecs, EvalError, Meter, Value};

use crate::format::{Format, ValidationError};
use crate::schema::{Version, first_matching_version, format_name, format_of};
use crate::{Schema, Schemas, sparkplug};

/// Maximum length of a name quoted in an error.
const NAME_BYTES_MAX: usize = 120;

/// A payload decoded by a schema.
#[derive(Clone, Debug, PartialEq)]
pub struct DecodedPayload {
    /// The schema's name.
    pub schema: String,
    /// The matching version.
    pub version: u32,
    /// That version's format.
    pub format: SchemaFormat,
    /// The decoded value.
    pub value: Value,
}

impl From<DecodedPayload> for Decoded {
    fn from(DecodedPayload { schema, version, format, value }: DecodedPayload) -> Self {
        let read_by = format!("{}, schema {schema}, version {version}", format_name(format));
        Self { read_by, json: value.to_json() }
    }
}

impl Schemas {
    /// Decodes a payload with the first matching schema of its topic, in any version.
    ///
    /// # Errors
    /// No schema matches. The error may contain keys of the payload.
    pub fn decode(&self, topic: &str, payload: &[u8]) -> Result<DecodedPayload, String> {
        let (meter, mut first_reason) = (Meter::for_rule(payload.len(), 1), None);
        for schema in
            self.positions_for_topic(topic).into_iter().map(|position| &self.all()[position])
        {
            let decode = |version: &Version| {
                self.read(&*version.format, (topic, Arrival::Displayed), payload, &meter)
            };
            match first_matching_version(schema.readable_versions(), &meter, decode) {
                Ok(Some((version, value))) => {
                    let format = format_of(&schema.spec().versions[version.index]);
                    let schema = schema.name().to_owned();
                    return Ok(DecodedPayload { schema, version: version.number, format, value });
                }
                Ok(None) => {}
                Err(violation) => {
                    first_reason.get_or_insert_with(|| {
                        format!("schema {}: {}", schema.name(), violation.reason().reveal())
                    });
                }
            }
        }
        Err(first_reason.unwrap_or_else(|| "no schema describes this topic's payloads".to_owned()))
    }

    /// Decodes a payload, and resolves Sparkplug metric aliases.
    fn read(
        &self,
        format: &dyn Format,
        (topic, arrival): (&str, Arrival),
        payload: &[u8],
        meter: &Meter,
    ) -> Result<Value, ValidationError> {
        let mut value = format.decode(topic, payload, meter)?;
        if sparkplug::is_format(format) {
            resolve_aliases(&mut value, topic, arrival, self.births_of(topic), meter)?;
        }
        Ok(value)
    }

    /// The result of the first version that succeeds. The outer error means the call failed.
    fn try_versions<'s, T, V: Iterator<Item = &'s Version>>(
        &'s self,
        coding: &CodecCall,
        versions: impl FnOnce(&'s Schema) -> V,
        act: impl Fn(&dyn Format) -> Result<T, ValidationError>,
    ) -> Result<Result<T, EvalError>, EvalError> {
        let error =
            |rest: &str| EvalError::new(format!("schema {}{rest}", truncate(coding.schema)));
        // The name may come from the message, so the error does not quote it.
        let unknown = || EvalError::new("there is no schema of that name");
        let schema = self.get(coding.schema).ok_or_else(unknown)?;
        if schema.problem().is_some() {
            return Err(error(" can't be compiled on this broker"));
        }
        let unfit = |violation: ValidationError| {
            EvalError::new(violation.reason().prefixed_with(error("")))
        };
        let is_declared = std::cell::Cell::new(false);
        let attempt = |version: &Version| {
            let is_protobuf = schema.spec().versions[version.index].protobuf.is_some();
            let other =
                coding.message.filter(|_| is_protobuf).map(|name| version.format.named(name));
            let format = match &other {
                Some(other) => other
                    .as_deref()
                    .ok_or_else(|| ValidationError::new("", "has no such message type"))?,
                None => &*version.format,
            };
            is_declared.set(true);
            act(format)
        };
        match first_matching_version(versions(schema), coding.meter, attempt) {
            Ok(Some((_, result))) => Ok(Ok(result)),
            Ok(None) => Err(error(" has no version")),
            Err(_) if !is_declared.get() => Err(error(" declares no message of that name")),
            Err(violation) if coding.meter.was_exceeded() => Err(unfit(violation)),
            Err(violation) => Ok(Err(unfit(violation))),
        }
    }
}

impl Schema {
    /// The active versions, and then the retired ones. A queue may still hold their messages.
    fn readable_versions(&self) -> impl Iterator<Item = &Version> {
        self.active().chain(self.versions.iter().filter(|version| !version.is_active))
    }
}

impl Codecs for Schemas {
    fn decode(&self, coding: &CodecCall, payload: &[u8]) -> Result<Value, EvalError> {
        let CodecCall { topic, meter, .. } = *coding;
        self.try_versions(coding, Schema::readable_versions, |format| {
            self.read(format, (topic, coding.arrival), payload, meter)
        })?
    }

    fn births(&self, topic: &str) -> Option<&dyn Births> {
        self.births_of(topic)
    }

    fn encode(&self, coding: &CodecCall, value: &Value) -> Result<Vec<u8>, EvalError> {
        self.try_versions(coding, Schema::active, |format| format.encode(value, coding.meter))?
    }

    fn check(&self, coding: &CodecCall, value: &Value) -> Result<bool, EvalError> {
        let CodecCall { topic, meter, .. } = *coding;
        let check = |format: &dyn Format| match value {
            Value::Text(_) | Value::Bytes(_) => format.check(topic, &value.to_bytes(), meter),
            _ => format.encode(value, meter).map(drop),
        };
        self.try_versions(coding, Schema::active, check).map(|fit| fit.is_ok())
    }
}

fn truncate(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}
