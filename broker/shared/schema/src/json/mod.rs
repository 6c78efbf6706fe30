//! The JSON Schema format, drafts 4 to 2020-12.
//!
//! The `jsonschema` crate validates. These modules bound its work and format its errors.

mod analysis;
pub(crate) mod bundle;
mod cbor;
mod compatibility;
pub(crate) mod document;
mod error_text;
mod lints;
mod metered;
mod pattern;
pub(crate) mod payload;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::borrow::Cow;
use std::fmt;

use broker_config::{JsonOptions, PayloadEncoding, SchemaText};
use broker_sql::{Meter, Value};
use jsonschema::Validator;

use self::analysis::Analysis;
use self::document::Document;
use self::metered::{Metered, Run};
use crate::avro_protobuf_helpers::utf8;
use crate::format::{CanRead, CompileError, Format, ValidationError};

/// Stack size for the library's recursion over a schema. Only used pages take memory.
const DEEP_STACK_BYTES: usize = 64 << 20;
/// Up to this many subschemas can be dropped safely on any stack.
const SHALLOW_SUBSCHEMAS: usize = 400;
/// Step budget for explaining a failure, on top of 3 times the cost of check and error.
const REASON_STEPS: usize = 30_000;

struct JsonSchema {
    encoding: PayloadEncoding,
    definition: serde_json::Value,
    analysis: Analysis,
    declared: error_text::Declared,
    /// `Some` until dropped.
    validator: Option<Validator<Metered>>,
}

/// Compiles a JSON Schema from its text in JSON or YAML.
pub(crate) fn compile(
    text: &SchemaText,
    options: JsonOptions,
) -> Result<Box<dyn Format>, CompileError> {
    let compiled =
        on_deep_stack(|| JsonSchema::compile(&text.source, options)).unwrap_or_else(|| {
            Err(CompileError {
                position: None,
                message: "the schema can't be compiled; simplify it".into(),
            })
        });
    Ok(Box::new(compiled?))
}

/// Returns `None` if `work` panics or the thread cannot be spawned.
fn on_deep_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Option<T> {
    let thread = std::thread::Builder::new().name("schema".into()).stack_size(DEEP_STACK_BYTES);
    std::thread::scope(|scope| thread.spawn_scoped(scope, work).ok()?.join().ok())
}

impl JsonSchema {
    fn compile(
        source: &str,
        JsonOptions { encoding, ignore_formats }: JsonOptions,
    ) -> Result<Self, CompileError> {
        let mut document = Document::read(source)?;
        pattern::normalise_all(&mut document.value);
        document::encode_references(&mut document.value);
        let analysis = Analysis::of(&document)?;
        let options = jsonschema::options_for::<Metered>()
            .offline()
            .should_validate_formats(!ignore_formats)
            .with_keyword("pattern", pattern::keyword_factory(&analysis.patterns))
            .with_content_media_type("application/json", payload::is_json)
            .with_pattern_options(pattern::options());
        let validator = options.build(&document.value).map_err(|error| {
            let (path, fault) = error_text::describe_error(&error);
            document.error_at_path(&path, &format!("{fault}{}", advice(&document.value, &error)))
        })?;
        let declared = error_text::Declared::from_definition(&document.value);
        Ok(Self {
            encoding,
            definition: document.value,
            analysis,
            declared,
            validator: Some(validator),
        })
    }

    /// The payload as JSON.
    #[inline]
    fn as_json<'a>(
        &self,
        payload: &'a [u8],
        meter: &Meter,
    ) -> Result<Cow<'a, [u8]>, ValidationError> {
        Ok(match self.encoding {
            PayloadEncoding::Json => payload.into(),
            PayloadEncoding::Cbor => cbor::decode(payload, meter)?.to_json_metered(meter)?.into(),
            PayloadEncoding::Text => {
                let text = utf8(payload.strip_suffix(b"\0").unwrap_or(payload), meter)?;
                let quoted = meter.text(text.as_bytes())?.to_json_metered(meter)?;
                let is_string = !payload::is_json(text)
                    || self.analysis.constrains_strings && self.validate(&quoted, meter, false)?;
                if is_string { quoted.into() } else { text.as_bytes().into() }
            }
        })
    }

    /// Whether the JSON is valid. With `needs_reason`, an invalid one returns an error.
    fn validate(
        &self,
        payload: &[u8],
        meter: &Meter,
        needs_reason: bool,
    ) -> Result<bool, ValidationError> {
        let (tree, outline) = payload::parse(payload, meter, &self.declared)?;
        let unexplained = || ValidationError::new("", "does not match the schema");
        let validator = self.validator.as_ref().ok_or_else(unexplained)?;
        let run = Run::new(meter, self.analysis.costs, outline);
        let fits = run.with_step_limit(usize::MAX, || validator.is_valid(run.node(&tree)))?;
        if fits || !needs_reason {
            return Ok(fits);
        }
        // Other versions and schemas still need the meter.
        let steps = (REASON_STEPS + 3 * (run.steps_used() + self.analysis.costs.error))
            .min(meter.steps_left() / 2);
        let explain =
            || validator.validate(run.node(&tree)).err().map(|e| error_text::describe_error(&e));
        match run.with_step_limit(run.steps_used() + steps, explain) {
            Ok(Some((path, fault))) => {
                Err(ValidationError::new(self.declared.field_in(&path, &tree), fault))
            }
            _ => Err(unexplained()),
        }
    }
}

/// A hint to append to a compile error, if there is a likely cause.
fn advice(definition: &serde_json::Value, error: &jsonschema::ValidationError<'_>) -> String {
    let is_null = |name: &serde_json::Value| name.is_null();
    let found = error.instance();
    if error.instance_path().as_str().ends_with("/type")
        && (found.is_null() || found.as_array().is_some_and(|names| names.iter().any(is_null)))
    {
        return r#"; write "null" in quotes"#.to_owned();
    }
    let drafts = [
        (7, jsonschema::draft7::meta::is_valid as fn(&_) -> bool),
        (4, jsonschema::draft4::meta::is_valid),
    ];
    let is_only_older =
        definition.get("$schema").is_none() && !jsonschema::meta::is_valid(definition);
    let older = drafts.into_iter().find(|(_, is_valid)| is_only_older && is_valid(definition));
    older.map_or_else(String::new, |(draft, _)| {
        format!("; for draft {draft}, set $schema to http://json-schema.org/draft-0{draft}/schema#")
    })
}

impl Format for JsonSchema {
    fn check(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<(), ValidationError> {
        self.validate(&self.as_json(payload, meter)?, meter, true).map(drop)
    }

    fn fits(&self, _: &str, payload: &[u8], meter: &Meter) -> bool {
        self.as_json(payload, meter).and_then(|json| self.validate(&json, meter, false)) == Ok(true)
    }

    fn decode(&self, _: &str, payload: &[u8], meter: &Meter) -> Result<Value, ValidationError> {
        let json = self.as_json(payload, meter)?;
        self.validate(&json, meter, true)?;
        match self.encoding {
            PayloadEncoding::Cbor => cbor::decode(payload, meter),
            PayloadEncoding::Json | PayloadEncoding::Text => {
                Ok(Value::from_json_metered(&json, meter)?)
            }
        }
    }

    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, ValidationError> {
        let bytes = meter.charge_traversal(value)?;
        let payload = match self.encoding {
            PayloadEncoding::Json => value.to_json_metered(meter)?,
            PayloadEncoding::Cbor => {
                meter.allocate(bytes)?;
                cbor::encode(value, bytes)?
            }
            PayloadEncoding::Text => {
                meter.allocate(6 * bytes)?;
                value.to_bytes().into_owned()
            }
        };
        self.check("", &payload, meter).map(|()| payload)
    }

    fn doubts(&self) -> &[String] {
        &self.analysis.warnings
    }

    fn reads(&self, writer: &dyn Format) -> CanRead {
        let Some(writer) = (writer as &dyn Any).downcast_ref::<Self>() else {
            return CanRead::No("only one of the versions is a JSON Schema".into());
        };
        if self.definition == writer.definition {
            return CanRead::Yes;
        }
        if self.analysis.subschemas.max(writer.analysis.subschemas) > compatibility::SUBSCHEMAS_MAX
        {
            return CanRead::Perhaps("the versions are too large to be compared".into());
        }
        on_deep_stack(|| compatibility::check_readable(&self.definition, &writer.definition))
            .unwrap_or_else(|| CanRead::Perhaps("the versions can't be compared".into()))
    }
}

impl Drop for JsonSchema {
    /// The library drops a chain of references recursively.
    fn drop(&mut self) {
        if self.analysis.subschemas > SHALLOW_SUBSCHEMAS {
            on_deep_stack(|| self.validator = None);
        }
    }
}

impl fmt::Debug for JsonSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JsonSchema({})", self.definition)
    }
}
