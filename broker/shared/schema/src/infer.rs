//! Infers a schema from sample messages.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin_api::{Inferred, SchemaDefinition, SchemaFormat};
use broker_config::text_decoding;
use broker_sql::Meter;
use jsonschema::Validator;
use serde_json::{Map, Value, json};

use crate::json::payload::{self, Tree};

/// Beyond this depth, only a value's type is inferred.
const DEPTH_MAX: usize = 12;
/// An object with more keys is treated as a map, and no key is declared.
const FIELDS_MAX: usize = 200;
/// Maximum total number of fields.
const ALL_FIELDS_MAX: usize = 800;
const NAME_BYTES_MAX: usize = 128;
/// String formats that are unlikely to match by chance.
const FORMATS: [&str; 7] = ["date-time", "date", "time", "uuid", "ipv4", "ipv6", "email"];
const FORMATTED_BYTES_MAX: usize = 254;

/// Infers a definition from pairs of topic and payload.
///
/// Returns Sparkplug B if at least as many messages have Sparkplug topics as are JSON, otherwise a
/// JSON Schema that accepts all JSON samples, or none if there is neither kind.
pub fn infer<T: AsRef<str>, P: AsRef<[u8]>>(
    messages: impl IntoIterator<Item = (T, P)>,
) -> Option<Inferred> {
    let checker = |format| {
        let options = jsonschema::options().should_validate_formats(true);
        Some((format, options.offline().build(&json!({"format": format})).ok()?))
    };
    let formats = FORMATS.into_iter().filter_map(checker).collect();
    let mut learner = Learner { formats, fields_left: ALL_FIELDS_MAX };
    let (mut shape, mut all, mut sparkplug) = (Shape::default(), 0, 0);
    for (topic, bytes) in messages {
        let bytes = bytes.as_ref();
        all += 1;
        if topic.as_ref().starts_with("spBv1.0/") {
            sparkplug += 1;
        } else if let Ok((tree, _)) =
            payload::parse(bytes, &Meter::for_rule(bytes.len(), 1), &Default::default())
        {
            learner.observe_value(&mut shape, &tree, 0);
        }
    }
    let (format, source, used) = if sparkplug >= shape.values {
        (SchemaFormat::SparkplugB, String::new(), sparkplug)
    } else {
        (SchemaFormat::JsonSchema, format!("{:#}\n", shape.schema()), shape.values)
    };
    let definition = SchemaDefinition { format, source, ..SchemaDefinition::default() };
    (used > 0).then(|| Inferred { definition, skipped: all - used })
}

/// The common structure of the values at one path.
#[derive(Default)]
struct Shape {
    values: u64,
    types: BTreeSet<&'static str>,
    /// The formats that all strings so far match; `None` before the first string.
    formats: Option<Vec<&'static str>>,
    objects: u64,
    fields: BTreeMap<String, Shape>,
    is_map: bool,
    elements: Option<Box<Shape>>,
}

struct Learner {
    formats: Vec<(&'static str, Validator)>,
    fields_left: usize,
}

impl Learner {
    fn observe_value(&mut self, shape: &mut Shape, value: &Tree<'_>, depth: usize) {
        shape.values += 1;
        let is_integer = matches!(value, Tree::Number(number) if !number.is_f64());
        shape.types.insert(if is_integer { "integer" } else { value.kind().as_str() });
        match value {
            Tree::Text(text) => {
                let left = shape.formats.get_or_insert_with(|| FORMATS.to_vec());
                left.retain(|format| {
                    let mut checkers = self.formats.iter().filter(|(name, _)| name == format);
                    text.len() <= FORMATTED_BYTES_MAX
                        && checkers.any(|(_, own)| own.is_valid(&json!(text)))
                });
            }
            Tree::Array(elements) if depth < DEPTH_MAX => {
                for element in elements {
                    self.observe_value(shape.elements.get_or_insert_default(), element, depth + 1);
                }
            }
            Tree::Object(members) if depth < DEPTH_MAX => {
                shape.objects += 1;
                for (name, member) in members {
                    if !shape.is_map && !shape.fields.contains_key(&**name) {
                        self.declare_field(shape, name);
                    }
                    if let Some(field) = shape.fields.get_mut(&**name) {
                        self.observe_value(field, member, depth + 1);
                    }
                }
            }
            _ => {}
        }
    }

    /// A key that was skipped once stays undeclared, since its earlier values are lost.
    fn declare_field(&mut self, shape: &mut Shape, name: &str) {
        let is_plain = name.len() <= NAME_BYTES_MAX && !name.contains(text_decoding::UNREADABLE);
        if shape.fields.len() == FIELDS_MAX {
            shape.is_map = true;
            shape.fields.clear();
        } else if is_plain && self.fields_left > 0 {
            self.fields_left -= 1;
            shape.fields.insert(name.to_owned(), Shape::default());
        }
    }
}

impl Shape {
    fn schema(&self) -> Value {
        let is_covered = |name: &str| name == "integer" && self.types.contains("number");
        let types: Vec<_> = self.types.iter().filter(|name| !is_covered(name)).collect();
        let mut schema = match types[..] {
            // The type of a field that was always `null` is unknown.
            [&"null"] => json!({}),
            [only] => json!({"type": only}),
            _ => json!({"type": types}),
        };
        if let Some(format) = self.formats.iter().flatten().next() {
            schema["format"] = json!(format);
        }
        if let Some(elements) = &self.elements {
            schema["items"] = elements.schema();
        }
        if !self.fields.is_empty() {
            let fields = self.fields.iter().map(|(name, field)| (name.clone(), field.schema()));
            schema["properties"] = fields.collect::<Map<_, _>>().into();
        }
        let always = self.fields.iter().filter(|(_, field)| field.values == self.objects);
        let required: Vec<_> = always.map(|(name, _)| name).collect();
        if !required.is_empty() {
            schema["required"] = json!(required);
        }
        schema
    }
}

#[cfg(test)]
mod tests {
    use broker_config::SchemaText;
    use proptest::prelude::*;

    use super::*;

    /// Infers a schema, and checks that every payload is valid against it.
    fn learnt(payloads: &[impl AsRef<[u8]>]) -> Value {
        let source =
            infer(payloads.iter().map(|payload| ("a", payload))).unwrap().definition.source;
        let text = SchemaText { source, file: None };
        let schema = crate::json::compile(&text, Default::default()).unwrap();
        for payload in payloads {
            assert_eq!(schema.check("a", payload.as_ref(), &Meter::for_rule(0, 1)), Ok(()));
        }
        serde_json::from_str(&text.source).unwrap()
    }

    #[test]
    fn types_formats_and_fields_are_inferred_from_all_samples() {
        let schema = learnt(&[
            r#"{"at":"2026-01-02T03:04:05Z","t":21,"n":1,"ip":"10.0.0.1","cells":[],"x":null}"#,
            r#"{"at":"2026-01-02T03:04:06Z","t":21.5,"n":null,"ip":"none","cells":[{"v":1,"w":true},{"v":2}]}"#,
        ]);
        let cell = json!({"v": {"type": "integer"}, "w": {"type": "boolean"}});
        let cell = json!({"type": "object", "required": ["v"], "properties": cell});
        let properties = json!({
            "at": {"type": "string", "format": "date-time"},
            "t": {"type": "number"},
            "n": {"type": ["integer", "null"]},
            "ip": {"type": "string"},
            "cells": {"type": "array", "items": cell},
            "x": {},
        });
        let required = ["at", "cells", "ip", "n", "t"];
        assert_eq!(
            schema,
            json!({"type": "object", "required": required, "properties": properties})
        );
    }

    #[test]
    fn the_commoner_format_wins_and_other_messages_are_counted() {
        let seen = |messages: &[(&str, &str)]| {
            infer(messages.iter().copied()).map(|found| (found.definition.format, found.skipped))
        };
        let (json, other, node) = (("a", "{}"), ("a", "on"), ("spBv1.0/g/NDATA/n", ""));
        assert_eq!(seen(&[json, json, other, node]), Some((SchemaFormat::JsonSchema, 2)));
        assert_eq!(seen(&[json, node, node]), Some((SchemaFormat::SparkplugB, 1)));
        assert_eq!(seen(&[other, ("a", ""), ("a", r#"{"a":1,"a":2}"#)]), None);
        assert_eq!(seen(&[]), None);
    }

    #[test]
    fn devices_can_not_make_the_schema_large() {
        let wide = |count: usize, value: Value| {
            Value::from_iter((0..count).map(|index| (format!("k{index}"), value.clone())))
        };
        assert_eq!(learnt(&[wide(500, json!(1)).to_string()]), json!({"type": "object"}));
        let many = learnt(&[wide(50, wide(50, json!(1))).to_string()]).to_string();
        assert!(many.matches("\"type\"").count() <= ALL_FIELDS_MAX + 1);
        let deep = learnt(&["[".repeat(60) + &"]".repeat(60)]).to_string();
        assert_eq!(deep.matches("items").count(), DEPTH_MAX);
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaves = [json!(null), json!(true), json!(1), json!(1.5), json!("x"), json!("::1")];
        prop::sample::select(leaves.to_vec()).prop_recursive(3, 16, 3, |inner| {
            let array = prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from);
            let object = prop::collection::vec(("[ab]|\\$ref", inner), 0..3);
            prop_oneof![array, object.prop_map(Value::from_iter)]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn every_sample_fits_what_was_learnt(samples in prop::collection::vec(any_json(), 1..5)) {
            learnt(&samples.iter().map(Value::to_string).collect::<Vec<_>>());
        }
    }
}
