//! JSON Schema compatibility: whether one schema accepts every payload that another does.
//!
//! The library decides. A parallel walk over both schemas finds the difference to report.

use std::collections::{BTreeSet, VecDeque};

use jsonschema::canonical::{self, CanonicalizeOptions, Containment};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::{error_text, pattern};
use crate::format::CanRead;

/// The largest schema that is compared.
pub(super) const SUBSCHEMAS_MAX: usize = 2_000;
/// Maximum differing keywords to probe for one that rejects valid payloads.
const PROBES_MAX: usize = 64;
/// Keywords that assert nothing, or that the walk enters.
const PASSED_OVER: &str = "$anchor $comment $defs $id $ref $schema allOf default definitions \
                           deprecated description examples id items properties readOnly title \
                           writeOnly";

pub(super) fn check_readable(reader: &Value, writer: &Value) -> CanRead {
    let strict = covers(reader, writer, "");
    if strict == Some(true) {
        return CanRead::Yes;
    }
    let pairs = Pair::all(reader, writer);
    // An open object may have any field with any value, but devices rarely send undeclared ones.
    let (mut lenient, mut first) = (reader.clone(), None);
    for (field, pointer) in pairs.iter().flat_map(Pair::optional_additions) {
        if let Some(declaration) = lenient.pointer_mut(&pointer) {
            *declaration = json!({});
            first.get_or_insert(field);
        }
    }
    let verdict = if first.is_some() { covers(&lenient, writer, "") } else { strict };
    match (verdict, first) {
        (Some(true), Some(field)) => CanRead::Perhaps(format!(
            "only one of the versions declares the optional field {field}, so a payload that uses \
             this name differently fails validation"
        )),
        (Some(false), _) => CanRead::No(difference(&pairs, writer)),
        _ => CanRead::Perhaps(format!("{}, and the effect is unknown", difference(&pairs, writer))),
    }
}

fn options() -> CanonicalizeOptions<'static> {
    let options = canonical::options().offline().should_validate_formats(true);
    options.with_pattern_options(pattern::options())
}

/// Whether `reader` accepts everything that `writer` does at `pointer`; `None` if unknown.
fn covers(reader: &Value, writer: &Value, pointer: &str) -> Option<bool> {
    let writer = options().prepare(writer).ok()?.canonicalize_at(pointer).ok()?;
    match options().canonicalize(reader).ok()?.covers(&writer).ok()? {
        Containment::Yes => Some(true),
        Containment::No => Some(false),
        Containment::Unknown(_) => None,
    }
}

/// The first breaking difference, or else the first potentially breaking one.
fn difference(pairs: &[Pair<'_>], writer: &Value) -> String {
    let mut unproven = None;
    let differences = pairs.iter().flat_map(|pair| pair.differences().map(move |d| (pair, d)));
    for (pair, (sentence, mut probe)) in differences.take(PROBES_MAX) {
        if let (Some(probe), Some(draft)) = (probe.as_object_mut(), pair.reader.root.get("$schema"))
        {
            probe.insert("$schema".into(), draft.clone());
        }
        match pair.writer.parts.first().and_then(|(pointer, _)| covers(&probe, writer, pointer)) {
            Some(false) => return sentence,
            Some(true) => {}
            None => drop(unproven.get_or_insert(sentence)),
        }
    }
    unproven.unwrap_or_else(|| "the versions differ".into())
}

/// The subschemas of one version that all apply to one value, with their JSON pointers.
struct Side<'a> {
    root: &'a Value,
    parts: Vec<(String, &'a Value)>,
}

impl<'a> Side<'a> {
    fn new(root: &'a Value, pointers: impl IntoIterator<Item = String>) -> Self {
        let (mut waiting, mut parts) = (VecDeque::from_iter(pointers), Vec::new());
        while let Some(pointer) = waiting.pop_front() {
            let Some(part) = root.pointer(&pointer) else { continue };
            if parts.iter().any(|(known, _)| *known == pointer) {
                continue;
            }
            let target = part["$ref"].as_str().and_then(|address| address.strip_prefix('#'));
            waiting
                .extend(target.map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned()));
            let count = part["allOf"].as_array().map_or(0, Vec::len);
            waiting.extend((0..count).map(|index| format!("{pointer}/allOf/{index}")));
            parts.push((pointer, part));
        }
        Self { root, parts }
    }

    fn descend(&self, suffix: &str) -> Self {
        Self::new(self.root, self.parts.iter().map(|(pointer, _)| format!("{pointer}/{suffix}")))
    }

    fn values(&self, keyword: &str) -> impl Iterator<Item = &'a Value> {
        self.parts.iter().filter_map(move |(_, part)| part.get(keyword))
    }

    fn declared_fields(&self) -> BTreeSet<&'a str> {
        let maps = self.values("properties").filter_map(Value::as_object);
        maps.flat_map(Map::keys).map(String::as_str).collect()
    }

    fn required_fields(&self) -> BTreeSet<&'a str> {
        let lists = self.values("required").filter_map(Value::as_array);
        lists.flatten().filter_map(Value::as_str).collect()
    }

    fn is_open(&self) -> bool {
        let keywords = ["additionalProperties", "unevaluatedProperties"];
        let mut others = keywords.into_iter().flat_map(|keyword| self.values(keyword));
        others.all(|others| *others == true || *others == json!({}))
    }

    fn key(&self) -> Vec<String> {
        self.parts.iter().map(|(pointer, _)| pointer.clone()).collect()
    }
}

/// Both versions' subschemas for one field.
struct Pair<'a> {
    path: Vec<String>,
    reader: Side<'a>,
    writer: Side<'a>,
}

impl<'a> Pair<'a> {
    /// Collects all pairs, outermost first.
    fn all(reader: &'a Value, writer: &'a Value) -> Vec<Self> {
        let top = |root| Side::new(root, [String::new()]);
        let mut pairs = vec![Self { path: Vec::new(), reader: top(reader), writer: top(writer) }];
        let (mut seen, mut next) = (BTreeSet::new(), 0);
        while let Some(pair) = pairs.get(next).filter(|_| pairs.len() < SUBSCHEMAS_MAX) {
            let mut children = pair.children();
            children.retain(|child| seen.insert((child.reader.key(), child.writer.key())));
            pairs.append(&mut children);
            next += 1;
        }
        pairs
    }

    fn children(&self) -> Vec<Self> {
        let fields =
            self.reader.declared_fields().into_iter().map(|name| (property(name), Some(name)));
        let mut steps: Vec<_> = fields.collect();
        steps.extend([("items".into(), Some("0")), ("additionalProperties".into(), Some("*"))]);
        for keyword in ["anyOf", "oneOf"] {
            let count = |side: &Side<'_>| Some(side.values(keyword).next()?.as_array()?.len());
            let same = count(&self.reader).filter(|_| count(&self.reader) == count(&self.writer));
            steps.extend((0..same.unwrap_or(0)).map(|index| (format!("{keyword}/{index}"), None)));
        }
        let children = steps.into_iter().map(|(suffix, name)| Self {
            path: self.path.iter().cloned().chain(name.map(str::to_owned)).collect(),
            reader: self.reader.descend(&suffix),
            writer: self.writer.descend(&suffix),
        });
        children
            .filter(|pair| !pair.reader.parts.is_empty() && !pair.writer.parts.is_empty())
            .collect()
    }

    fn field(&self, name: Option<&str>) -> String {
        let path: Vec<_> = self.path.iter().cloned().chain(name.map(str::to_owned)).collect();
        if path.is_empty() { "the payload".into() } else { error_text::field(&path) }
    }

    /// The optional fields that the reader declares and the writer leaves open, with the pointers
    /// to their declarations.
    fn optional_additions(&self) -> Vec<(String, String)> {
        let known = &(&self.writer.declared_fields() | &self.writer.required_fields())
            | &self.reader.required_fields();
        let mut additions = Vec::new();
        for name in
            (&self.reader.declared_fields() - &known).into_iter().filter(|_| self.writer.is_open())
        {
            for (pointer, _) in &self.reader.parts {
                additions.push((self.field(Some(name)), format!("{pointer}/{}", property(name))));
            }
        }
        additions
    }

    /// Constraints that only the reader has, each as a description and a stand-alone schema.
    fn differences(&self) -> impl Iterator<Item = (String, Value)> {
        let (reader, writer) = (&self.reader, &self.writer);
        let only_one = |name, what| format!("{} is {what} in only one version", self.field(name));
        let mut found = Vec::new();
        for name in &reader.required_fields() - &writer.required_fields() {
            found.push((only_one(Some(name), "required"), json!({"required": [name]})));
        }
        for name in (&writer.declared_fields() - &reader.declared_fields())
            .into_iter()
            .filter(|_| !reader.is_open())
        {
            found.push((
                only_one(Some(name), "allowed"),
                json!({"properties": {name: {"not": {}}}}),
            ));
        }
        if reader.parts.iter().any(|(_, part)| **part == false) {
            found.push((only_one(None, "allowed"), json!({"not": {}})));
        }
        for part in reader.parts.iter().filter_map(|(_, part)| part.as_object()) {
            for (keyword, value) in part {
                let is_passed_over = PASSED_OVER.split(' ').any(|other| other == keyword);
                if is_passed_over
                    || keyword == "required"
                    || writer.values(keyword).any(|v| v == value)
                {
                    continue;
                }
                let quoted = |value| format!("`{keyword}: {}`", error_text::quote(value));
                let other = writer.values(keyword).next().map_or("none".into(), quoted);
                let (field, own) = (self.field(None), quoted(value));
                let sentence = format!("{field} has {own} in one version and {other} in the other");
                found.push((sentence, json!({keyword: value})));
            }
        }
        found.into_iter()
    }
}

fn property(name: &str) -> String {
    format!("properties/{}", name.replace('~', "~0").replace('/', "~1"))
}
