//! Parses a JSON or YAML definition, and maps its values to source positions.

use broker_config::text_decoding;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Map, Value};
use serde_saphyr::UserMessageFormatter;
use serde_saphyr::granit_parser::{Event, Parser};

use super::{error_text, on_deep_stack, payload};
use crate::format::CompileError;

const SOURCE_BYTES_MAX: usize = 1 << 20;
/// Keywords whose text may hold any character.
const FREE_TEXT: [&str; 6] = ["$comment", "description", "doc", "examples", "pattern", "title"];

/// A source text and its parsed value.
pub(crate) struct Document {
    text: String,
    pub(crate) value: Value,
}

impl Document {
    /// Parses JSON or YAML, accepting a byte order mark and any line endings.
    pub(crate) fn read(source: &str) -> Result<Self, CompileError> {
        if source.len() > SOURCE_BYTES_MAX {
            let message = "the definition is larger than 1 MiB; shorten it".into();
            return Err(CompileError { position: None, message });
        }
        let text = text_decoding::decode(source.as_bytes().to_vec());
        let mut document = Self { text, value: Value::Null };
        document.value = match payload::parse_strictly(&document.text) {
            Ok(()) => serde_json::from_str(&document.text).map_err(|e| document.not_json(&e))?,
            Err((path, error)) if error.is_data() => {
                let message = format!("{} is duplicated; remove one", error_text::field(&path));
                return Err(CompileError { message, ..document.not_json(&error) });
            }
            Err((_, error)) if document.looks_like_json() => {
                return Err(document.not_json(&error));
            }
            // The parser takes more than 1 MiB of stack in a build without optimisation.
            Err(_) => on_deep_stack(|| document.parse_yaml()).unwrap_or_else(|| {
                Err(CompileError {
                    position: None,
                    message: "cannot parse the YAML; use JSON".into(),
                })
            })?,
        };
        let is_unreadable = |name: &str, value: &Value| {
            let text = value.as_str().filter(|_| !FREE_TEXT.contains(&name)).unwrap_or_default();
            name.contains(text_decoding::UNREADABLE) || text.contains(text_decoding::UNREADABLE)
        };
        match find("", &document.value, &is_unreadable) {
            Some(path) => Err(document.error_at_path(
                &path,
                &format!("is damaged: {}", text_decoding::UNREADABLE_ADVICE),
            )),
            None => Ok(document),
        }
    }

    /// YAML would parse some invalid JSON, such as a comment, as part of a key.
    fn looks_like_json(&self) -> bool {
        let start = self.text.trim_start();
        let inside = start.strip_prefix('{').map(str::trim_start);
        start.starts_with('/') || inside.is_some_and(|inside| inside.starts_with(['"', '/']))
    }

    fn not_json(&self, error: &serde_json::Error) -> CompileError {
        let line = self.text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let column = line.char_indices().take_while(|(at, _)| *at < error.column()).count();
        let words = error.to_string();
        let words = words.split(" at line ").next().unwrap_or_default();
        CompileError {
            position: line_and_column(error.line(), column.max(1)),
            message: format!("not JSON: {words}"),
        }
    }

    fn parse_yaml(&self) -> Result<Value, CompileError> {
        // Fields are often called `y`, `n` or `on`.
        let options = serde_saphyr::options! { with_snippet: false, strict_booleans: true };
        serde_saphyr::from_str_with_options(&self.text, options).map_err(|error| {
            let words = error.without_snippet().render_with_formatter(&UserMessageFormatter);
            let words = words.lines().next().and_then(|line| line.split(" at line ").next());
            CompileError {
                position: error.location().and_then(|at| line_and_column(at.line(), at.column())),
                message: format!("neither JSON nor YAML: {}", words.unwrap_or_default()),
            }
        })
    }

    /// Creates an error for the value at `path`.
    pub(crate) fn error_at_path(&self, path: &[String], fault: &str) -> CompileError {
        let subject = if path.is_empty() { "the schema".into() } else { error_text::field(path) };
        CompileError { position: self.position_of(path), message: format!("{subject} {fault}") }
    }

    /// As [`Self::error_at_path`], for a part of [`Self::value`].
    pub(super) fn error_at_value(&self, part: &Value, fault: &str) -> CompileError {
        let path = find("", &self.value, &|_, value| std::ptr::eq(value, part));
        self.error_at_path(&path.unwrap_or_default(), fault)
    }

    /// The position of the value at `path`, or else of its nearest ancestor.
    fn position_of(&self, path: &[String]) -> Option<(u32, u32)> {
        // YAML does not accept JSON's tabs and surrogate escapes.
        let text = self.text.replace('\t', " ").replace("\\ud", "\\u0").replace("\\uD", "\\u0");
        let mut events = Parser::new_from_str(&text).map_while(Result::ok).filter(|(event, _)| {
            nesting(event) != 0 || matches!(event, Event::Scalar { .. } | Event::Alias { .. })
        });
        let (mut event, mut span) = events.next()?;
        for segment in path {
            let is_map = match event {
                Event::MappingStart { .. } => true,
                Event::SequenceStart { .. } => false,
                _ => break,
            };
            let (mut depth, mut index, mut is_next) = (0, 0_usize, false);
            let found = events.find(|(event, _)| {
                let level = depth;
                depth += nesting(event);
                if level > 0 || depth < 0 {
                    return depth < 0;
                }
                let is_it = if is_map { is_next } else { segment.parse() == Ok(index) };
                is_next = index % 2 == 0
                    && matches!(event, Event::Scalar { value: name, .. } if name == segment.as_str());
                index += 1;
                is_it
            });
            let Some(found) = found.filter(|(event, _)| nesting(event) >= 0) else { break };
            (event, span) = found;
        }
        line_and_column(span.start.line(), span.start.col() + 1)
    }
}

const fn nesting(event: &Event<'_>) -> i32 {
    match event {
        Event::MappingStart { .. } | Event::SequenceStart { .. } => 1,
        Event::MappingEnd { .. } | Event::SequenceEnd { .. } => -1,
        _ => 0,
    }
}

fn line_and_column<T: TryInto<u32>>(line: T, column: T) -> Option<(u32, u32)> {
    line.try_into().ok().filter(|line| *line > 0).zip(column.try_into().ok())
}

/// The path to the first value matching `is_wanted`, which also receives the nearest key.
fn find(
    name: &str,
    value: &Value,
    is_wanted: &dyn Fn(&str, &Value) -> bool,
) -> Option<Vec<String>> {
    if is_wanted(name, value) {
        return Some(Vec::new());
    }
    let (first, mut path) = match value {
        Value::Object(members) => members.iter().find_map(|(name, member)| {
            find(name, member, is_wanted).map(|path| (name.clone(), path))
        }),
        Value::Array(items) => items.iter().enumerate().find_map(|(index, item)| {
            find(name, item, is_wanted).map(|path| (index.to_string(), path))
        }),
        _ => None,
    }?;
    path.insert(0, first);
    Some(path)
}

/// Percent-encodes the characters of references' fragments that a URI may not contain.
/// Generators write names such as `Reading<number>` as they are.
pub(super) fn encode_references(definition: &mut Value) {
    const INVALID: &AsciiSet = &CONTROLS
        .add(b' ')
        .add(b'"')
        .add(b'#')
        .add(b'<')
        .add(b'>')
        .add(b'[')
        .add(b']')
        .add(b'\\')
        .add(b'^')
        .add(b'`')
        .add(b'{')
        .add(b'|')
        .add(b'}');
    each_subschema(definition, &mut |schema| {
        if let Some(Value::String(reference)) = schema.get_mut("$ref")
            && let Some((address, fragment)) = reference.split_once('#')
        {
            *reference = format!("{address}#{}", utf8_percent_encode(fragment, INVALID));
        }
    });
}

/// Visits every object of a definition that may be a subschema, outermost first.
pub(crate) fn each_subschema(schema: &mut Value, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    let members = match schema {
        Value::Object(members) => members,
        Value::Array(items) => {
            return items.iter_mut().for_each(|item| each_subschema(item, visit));
        }
        _ => return,
    };
    visit(members);
    for (keyword, value) in members {
        match (keyword.as_str(), value) {
            ("const" | "enum" | "default" | "examples", _) => {}
            (
                "properties" | "patternProperties" | "definitions" | "$defs" | "dependentSchemas"
                | "dependencies",
                Value::Object(named),
            ) => {
                named.values_mut().for_each(|it| each_subschema(it, visit));
            }
            (_, other) => each_subschema(other, visit),
        }
    }
}
