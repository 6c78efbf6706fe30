//! Formats JSON Schema validation errors. They quote the schema and payload keys, never values.

use std::collections::BTreeSet;

use broker_redact::Sensitive;
use jsonschema::ValidationError;
use jsonschema::error::{TypeKind, ValidationErrorKind as Kind};
use jsonschema::types::JsonType;
use serde_json::Value;

use super::payload::Tree;
use crate::format::{MISSING, UNDECLARED};

const NAME_CHARS_MAX: usize = 40;
const FIELD_BYTES_MAX: usize = 160;
const QUOTE_CHARS_MAX: usize = 100;

/// The path to the invalid value, and the error text.
pub(super) fn describe_error(error: &ValidationError<'_>) -> (Vec<String>, String) {
    let segments = error.instance_path().as_str().split('/').skip(1);
    let mut path: Vec<_> =
        segments.map(|name| name.replace("~1", "/").replace("~0", "~")).collect();
    let fault = match error.kind() {
        Kind::Required { property } => {
            path.extend(property.as_str().map(str::to_owned));
            MISSING.into()
        }
        Kind::AdditionalProperties { unexpected } | Kind::UnevaluatedProperties { unexpected } => {
            path.extend(unexpected.first().cloned());
            "is not allowed".into()
        }
        Kind::PropertyNames { error } => {
            path.extend(error.instance().as_str().map(str::to_owned));
            format!("has a name that {}", describe_error(error).1)
        }
        Kind::AnyOf { context } | Kind::OneOfNotValid { context } => {
            let types = |branch: &Vec<_>| expected_types(branch, error);
            match closest_branch_error(context.iter().filter(|branch| types(branch).is_empty())) {
                Some(closest) => return describe_error(closest),
                None if context.iter().all(|branch| !types(branch).is_empty()) => {
                    wrong_type(error.instance(), context.iter().flat_map(types).collect())
                }
                None => "matches none of the schema's alternatives".into(),
            }
        }
        Kind::Type { kind } => wrong_type(error.instance(), types_of(kind)),
        other => describe_kind(other),
    };
    (path, fault)
}

/// The first error of the closest alternative, unless there is a tie.
fn closest_branch_error<'a>(
    branches: impl Iterator<Item = &'a Vec<ValidationError<'static>>>,
) -> Option<&'a ValidationError<'static>> {
    // A wrong constant usually is the tag of another alternative.
    let distance = |branch: &[ValidationError<'_>]| {
        (branch.iter().any(|error| matches!(error.kind(), Kind::Constant { .. })), branch.len())
    };
    let mut branches: Vec<_> = branches.collect();
    branches.sort_by_key(|branch| distance(branch));
    match branches[..] {
        [first, second, ..] if distance(first) == distance(second) => None,
        _ => branches.first()?.first(),
    }
}

/// The types that an alternative requires, if the value of `outer` has none of them.
fn expected_types(branch: &[ValidationError<'_>], outer: &ValidationError<'_>) -> Vec<JsonType> {
    let wanted = branch.iter().find_map(|error| match error.kind() {
        Kind::Type { kind } if error.instance_path() == outer.instance_path() => Some(kind),
        _ => None,
    });
    wanted.map(types_of).unwrap_or_default()
}

fn types_of(kind: &TypeKind) -> Vec<JsonType> {
    match kind {
        TypeKind::Single(only) => vec![*only],
        TypeKind::Multiple(set) => set.iter().collect(),
    }
}

fn wrong_type(value: &Value, wanted: Vec<JsonType>) -> String {
    let name = |kind| match kind {
        JsonType::Null => "null",
        JsonType::Boolean => "a boolean",
        JsonType::Integer => "an integer",
        JsonType::Number => "a number",
        JsonType::String => "a string",
        JsonType::Array => "an array",
        JsonType::Object => "an object",
    };
    let mut wanted: Vec<_> = wanted.into_iter().map(name).collect();
    wanted.sort_unstable();
    wanted.dedup();
    match value {
        Value::Number(_) if wanted.contains(&"an integer") => "is not an integer".into(),
        _ => format!("is {}, but must be {}", name(JsonType::from(value)), wanted.join(" or ")),
    }
}

fn describe_kind(kind: &Kind) -> String {
    let count = |limit: u64, noun| format!("{limit} {noun}{}", if limit == 1 { "" } else { "s" });
    match kind {
        Kind::Maximum { limit } => format!("is above the maximum of {limit}"),
        Kind::Minimum { limit } => format!("is below the minimum of {limit}"),
        Kind::ExclusiveMaximum { limit } => format!("must be less than {limit}"),
        Kind::ExclusiveMinimum { limit } => format!("must be greater than {limit}"),
        Kind::MultipleOf { multiple_of } => format!("is not a multiple of {multiple_of}"),
        Kind::MaxLength { limit } => format!("is longer than {}", count(*limit, "character")),
        Kind::MinLength { limit } => format!("is shorter than {}", count(*limit, "character")),
        Kind::MaxItems { limit } => format!("has more than {}", count(*limit, "element")),
        Kind::MinItems { limit } => format!("has fewer than {}", count(*limit, "element")),
        Kind::AdditionalItems { limit } => {
            format!("has more than {}", count(*limit as u64, "element"))
        }
        Kind::MaxProperties { limit } => format!("has more than {}", count(*limit, "field")),
        Kind::MinProperties { limit } => format!("has fewer than {}", count(*limit, "field")),
        Kind::Contains => "has no element matching `contains`".into(),
        Kind::MaxContains { limit } => {
            format!("has more than {} matching `contains`", count(*limit, "element"))
        }
        Kind::MinContains { limit } => {
            format!("has fewer than {} matching `contains`", count(*limit, "element"))
        }
        Kind::UniqueItems => "has the same element twice".into(),
        Kind::UnevaluatedItems { .. } => "has an element that is not allowed".into(),
        Kind::Constant { expected_value } => format!("must be {}", quote(expected_value)),
        Kind::Enum { options } => format!("must be one of {}", quote(options)),
        Kind::Pattern { pattern } => mismatch(pattern),
        Kind::Custom { message, .. } => message.clone(),
        Kind::Format { format: name }
        | Kind::ContentEncoding { content_encoding: name }
        | Kind::ContentMediaType { content_media_type: name } => {
            format!("is not in the format {}", truncate_printable(name, NAME_CHARS_MAX))
        }
        Kind::FalseSchema => "is not allowed".into(),
        Kind::Not { schema } => format!("must not match {}", quote(schema)),
        Kind::OneOfMultipleValid { .. } => "matches more than one alternative of oneOf".into(),
        Kind::Referencing(error) => format!("has an invalid reference: {error}"),
        other => format!("does not satisfy the keyword {}", other.keyword()),
    }
}

pub(super) fn mismatch(pattern: &str) -> String {
    format!("does not match the pattern {}", truncate_printable(pattern, QUOTE_CHARS_MAX))
}

/// A part of a schema, as short JSON.
pub(super) fn quote(value: &Value) -> String {
    truncate_printable(&value.to_string(), QUOTE_CHARS_MAX)
}

/// The keys that a schema declares. Any other key of a payload is data.
#[derive(Default)]
pub(crate) struct Declared(BTreeSet<String>);

impl Declared {
    pub(super) fn from_definition(definition: &Value) -> Self {
        let (mut keys, mut open) = (BTreeSet::new(), vec![definition]);
        while let Some(value) = open.pop() {
            match value {
                Value::Object(members) => {
                    keys.extend(members.keys().cloned());
                    open.extend(members.values());
                }
                Value::Array(items) => {
                    // Keywords such as `required` list keys.
                    keys.extend(items.iter().filter_map(Value::as_str).map(str::to_owned));
                    open.extend(items);
                }
                _ => {}
            }
        }
        Self(keys)
    }

    /// As [`field`]. `is_index` marks the segments that are array indexes.
    pub(super) fn field(&self, path: &[String], is_index: &[bool]) -> Sensitive {
        let redacted = path.iter().zip(is_index).map(|(name, is_index)| {
            if *is_index || self.0.contains(name) { name.clone() } else { UNDECLARED.to_owned() }
        });
        Sensitive::new(field(&Vec::from_iter(redacted)), field(path))
    }

    /// As [`Self::field`], using the payload to tell numeric keys from indexes.
    pub(super) fn field_in(&self, path: &[String], payload: &Tree<'_>) -> Sensitive {
        let mut at = Some(payload);
        let is_index = path.iter().map(|name| {
            let is_index = matches!(at, Some(Tree::Array(_)));
            at = match at {
                Some(Tree::Array(items)) => name.parse().ok().and_then(|n: usize| items.get(n)),
                Some(Tree::Object(all)) => all.iter().find(|it| it.0 == **name).map(|it| &it.1),
                _ => None,
            };
            is_index
        });
        self.field(path, &Vec::from_iter(is_index))
    }
}

/// Formats a path such as `readings[2].temperature`. Long paths are truncated at the start.
pub(super) fn field(path: &[String]) -> String {
    let mut field = String::new();
    for name in path.iter().rev() {
        let is_index = (1..8).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_digit());
        let part = match name.as_str() {
            "" => ".\"\"".to_owned(),
            _ if is_index => format!("[{name}]"),
            _ => format!(".{}", truncate_printable(name, NAME_CHARS_MAX)),
        };
        if !field.is_empty() && field.len() + part.len() > FIELD_BYTES_MAX {
            return format!("…{field}");
        }
        field.insert_str(0, &part);
    }
    field.strip_prefix('.').unwrap_or(&field).to_owned()
}

/// Truncates text, and filters characters that are unsafe for MQTT strings and terminals.
fn truncate_printable(text: &str, chars_max: usize) -> String {
    let is_noncharacter = |c| matches!(c, '\u{FDD0}'..='\u{FDEF}') || c as u32 & 0xFFFE == 0xFFFE;
    let safe = |c: char| if c.is_control() || is_noncharacter(c) { '?' } else { c };
    let mut chars = text.chars();
    let start: String = chars.by_ref().take(chars_max).map(safe).collect();
    if chars.next().is_some() { start + "…" } else { start }
}
