//! Text templates whose `${placeholders}` are filled from a row.

use crate::error::{Result, excerpt, fail};
use crate::limits::{DEPTH_MAX, SOURCE_BYTES_MAX};
use crate::meter::Buffer;
use crate::path::Step;
use crate::{EvalError, Path, Row, SyntaxError, Value, json};

/// Spec: MQTT 5.0 section 1.5.4.
const STRING_BYTES_MAX: usize = 65_535;

/// Whether the text is a valid MQTT string, without the control characters and non-characters for
/// which a receiver may disconnect.
pub fn is_mqtt_string(text: &str) -> bool {
    let is_refused = |c: char| {
        c.is_control() || ('\u{fdd0}'..='\u{fdef}').contains(&c) || u32::from(c) & 0xfffe == 0xfffe
    };
    text.len() <= STRING_BYTES_MAX && !text.contains(is_refused)
}

/// Whether the text is a valid topic name.
pub fn is_topic(text: &str) -> bool {
    !text.is_empty() && !text.contains(['+', '#']) && is_mqtt_string(text)
}

/// A piece of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Literal text. It is never empty.
    Text(String),
    /// A placeholder.
    Field(Path),
}

/// A parsed template.
#[derive(Clone, Debug)]
pub struct Template {
    source: String,
    parts: Vec<Part>,
    /// Where each placeholder starts in the source.
    offsets: Vec<usize>,
    /// The context of each placeholder, if the template is JSON.
    json_contexts: Option<Vec<Place>>,
}

/// The syntactic context of a placeholder in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Value,
    /// The entire content of a string that is not a key.
    WholeString,
    InString,
    /// After a backslash, which would cancel the escape of the value's first character.
    InEscape,
}

impl Template {
    /// Parses text with placeholders such as `${a.b[1]}`. `${.}` is the whole row, `${$}` a dollar sign.
    ///
    /// # Errors
    /// The text is too long, or a placeholder is malformed.
    pub fn parse(text: &str) -> Result<Self, SyntaxError> {
        let error = |at, message: &str| SyntaxError::at(text, at, message);
        if text.len() > SOURCE_BYTES_MAX {
            return Err(error(
                0,
                &format!("the template is longer than {SOURCE_BYTES_MAX} bytes; shorten it"),
            ));
        }
        let (mut parts, mut offsets, mut rest) = (Vec::new(), Vec::new(), text);
        while let Some((before, open)) = rest.split_once("${") {
            let at = text.len() - open.len() - 2;
            let (name, after) =
                open.split_once('}').ok_or_else(|| error(at, "close this placeholder with `}`"))?;
            push_text(&mut parts, before);
            if name == "$" {
                push_text(&mut parts, name);
            } else {
                let hint =
                    "a placeholder must be a name, as in `${payload.a[1]}`; calculate in the SQL";
                parts.push(Part::Field(path(name.trim()).ok_or_else(|| error(at, hint))?));
                offsets.push(at);
            }
            rest = after;
        }
        push_text(&mut parts, rest);
        let json_contexts = looks_like_json(&parts).then(|| json_contexts(&parts));
        if let Some((_, &at)) = json_contexts
            .iter()
            .flatten()
            .zip(&offsets)
            .find(|(place, _)| **place == Place::InEscape)
        {
            return Err(error(at, "remove or double the backslash before this placeholder"));
        }
        Ok(Self { source: text.into(), parts, offsets, json_contexts })
    }

    /// The template's parts, in order.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// The text, if the template has no placeholder.
    pub fn constant(&self) -> Option<&str> {
        match self.parts() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// The path, if the template is a single placeholder.
    pub fn sole_field(&self) -> Option<&Path> {
        match self.parts() {
            [Part::Field(path)] => Some(path),
            _ => None,
        }
    }

    /// Whether it is JSON with placeholders, or `${.}`.
    pub fn is_json(&self) -> bool {
        self.json_contexts.is_some() || self.sole_field().is_some_and(|path| path.0.is_empty())
    }

    /// Renders a payload or body. In JSON, values are escaped, and missing ones become `null`.
    ///
    /// # Errors
    /// A value is missing where `null` is not allowed, or the rule exceeds its limits.
    pub fn render(&self, row: &Row) -> Result<Vec<u8>, EvalError> {
        let Some(places) = &self.json_contexts else {
            return self.fill(row, |_, value, out| json::write_plain(value, out));
        };
        let (mut out, mut places, mut skip) = (row.meter.buffer(), places.iter(), 0);
        for part in &self.parts {
            match part {
                Part::Text(text) => out.push(&text[std::mem::take(&mut skip)..]),
                Part::Field(path) => match (places.next(), row.find(path)?) {
                    (Some(Place::Value), value) => json::write(row.as_json(&value)?, &mut out),
                    (Some(Place::WholeString), Value::Undefined | Value::Null) => {
                        // `null` replaces both quotes too.
                        out.bytes.pop();
                        skip = 1;
                        out.push("null")
                    }
                    (_, value) => json::write_in_string(&require_value(path, value)?, &mut out),
                },
            }?;
        }
        out.into_charged_bytes()
    }

    /// Renders the template. `write` receives each value as text, and validates or escapes it. It
    /// may write at most three bytes per input byte.
    ///
    /// # Errors
    /// A value is missing, `write` refuses one, or the rule exceeds its limits.
    pub fn render_with(
        &self,
        row: &Row,
        mut write: impl FnMut(&Path, &[u8], &mut Vec<u8>) -> Result<(), EvalError>,
    ) -> Result<Vec<u8>, EvalError> {
        self.fill(row, |path, value, out| {
            let mut text = row.meter.buffer();
            json::write_plain(value, &mut text)?;
            out.reserve(3 * text.bytes.len())?;
            write(path, &text.bytes, &mut out.bytes)
        })
    }

    fn fill(
        &self,
        row: &Row,
        mut write: impl FnMut(&Path, &Value, &mut Buffer) -> Result<()>,
    ) -> Result<Vec<u8>> {
        let mut out = row.meter.buffer();
        for part in &self.parts {
            match part {
                Part::Text(text) => out.push(text),
                Part::Field(path) => write(path, &require_value(path, row.find(path)?)?, &mut out),
            }?;
        }
        out.into_charged_bytes()
    }

    /// Fails at the first placeholder for which `objection` returns a message.
    pub(crate) fn check_placeholders(
        &self,
        objection: impl Fn(&Path) -> Option<String>,
    ) -> Result<(), SyntaxError> {
        let paths = self.parts.iter().filter_map(|part| match part {
            Part::Field(path) => Some(path),
            Part::Text(_) => None,
        });
        let mut placed = paths.zip(&self.offsets);
        placed
            .find_map(|(path, &at)| Some(SyntaxError::at(&self.source, at, objection(path)?)))
            .map_or(Ok(()), Err)
    }
}

fn require_value(path: &Path, value: Value) -> Result<Value> {
    if value == Value::Undefined {
        return fail(format!(
            "`${{{}}}` is missing in this message; give it a default with coalesce() in the SQL",
            excerpt(&path.to_string())
        ));
    }
    Ok(value)
}

fn push_text(parts: &mut Vec<Part>, text: &str) {
    match parts.last_mut() {
        Some(Part::Text(last)) => last.push_str(text),
        _ if text.is_empty() => {}
        _ => parts.push(Part::Text(text.into())),
    }
}

/// The path between the braces. A key may hold a hyphen here, as `User-Property` does.
fn path(text: &str) -> Option<Path> {
    if text == "." {
        return Some(Path(Vec::new()));
    }
    let (mut steps, mut rest) = (Vec::new(), text.strip_prefix('.').unwrap_or(text));
    loop {
        let key;
        (key, rest) = match rest.chars().next()? {
            quote @ ('\'' | '"') => rest[1..].split_once(quote)?,
            _ => rest.split_at(
                rest.find(|c: char| !c.is_alphanumeric() && !"_-@$:".contains(c))
                    .unwrap_or(rest.len()),
            ),
        };
        steps.push(Step::Key(Some(key).filter(|key| !key.is_empty())?.into()));
        while let Some(open) = rest.strip_prefix('[') {
            let index;
            (index, rest) = open.split_once(']')?;
            steps.push(Step::Index(index.parse().ok().filter(|&index| index != 0)?));
        }
        if rest.is_empty() {
            return (steps.len() <= DEPTH_MAX).then_some(Path(steps));
        }
        rest = rest.strip_prefix('.')?;
    }
}

/// The start of an object suffices, so a stray comma or second line cannot disable escaping.
fn looks_like_json(parts: &[Part]) -> bool {
    let pieces = parts.iter().map(|part| if let Part::Text(text) = part { text } else { "null" });
    let sample: String =
        pieces.flat_map(str::chars).filter(|&c| !c.is_whitespace() && c != '\u{feff}').collect();
    let object = sample.trim_start_matches('[');
    object.starts_with("{\"")
        || object.starts_with("{null:")
        || (sample.starts_with(['{', '[', '"']) && Value::from_json(sample.as_bytes()).is_ok())
}

fn json_contexts(parts: &[Part]) -> Vec<Place> {
    let (mut places, mut place) = (Vec::new(), Place::Value);
    for (index, part) in parts.iter().enumerate() {
        if let Part::Text(text) = part {
            place = text.chars().fold(place, |place, c| match (place, c) {
                (Place::Value, '"') => Place::WholeString,
                (Place::InEscape, _) => Place::InString,
                (Place::Value, _) | (_, '"') => Place::Value,
                (_, '\\') => Place::InEscape,
                _ => Place::InString,
            });
            continue;
        }
        let ends_value = |text: &str| {
            text.strip_prefix('"').is_some_and(|rest| !rest.trim_start().starts_with(':'))
        };
        if place == Place::WholeString
            && !matches!(parts.get(index + 1), Some(Part::Text(next)) if ends_value(next))
        {
            place = Place::InString;
        }
        places.push(place);
    }
    places
}
