//! Parses a JSON payload into a tree for the validator.
//!
//! Uses `serde_json`, but not its `Value`, which copies every string and accepts duplicate keys.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use broker_sql::{EvalError, Meter};
use jsonschema::JsonType;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

use super::error_text;
use crate::format::ValidationError;

/// Maximum nesting depth. Rules have the same limit.
const DEPTH_MAX: usize = 64;
/// Up to this many keys, a linear scan finds duplicates faster than a set.
const FEW_NAMES: usize = 16;

/// A JSON value. Strings without escapes borrow from the payload.
pub(crate) enum Tree<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(Cow<'a, str>),
    Array(Vec<Tree<'a>>),
    Object(Vec<Member<'a>>),
}

pub(crate) type Member<'a> = (Cow<'a, str>, Tree<'a>);

impl Tree<'_> {
    pub(crate) const fn kind(&self) -> JsonType {
        match self {
            Self::Null => JsonType::Null,
            Self::Bool(_) => JsonType::Boolean,
            Self::Number(_) => JsonType::Number,
            Self::Text(_) => JsonType::String,
            Self::Array(_) => JsonType::Array,
            Self::Object(_) => JsonType::Object,
        }
    }
}

/// The memory use of a payload's tree, and bounds on its path lengths.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outline {
    pub(super) bytes: usize,
    pub(super) depth: usize,
    pub(super) longest_name: usize,
}

/// Parses a payload, which may start with a byte order mark.
///
/// Duplicate keys are rejected: validation would see only one value, and a consumer might use the
/// other.
pub(crate) fn parse<'a>(
    payload: &'a [u8],
    meter: &Meter,
    declared: &error_text::Declared,
) -> Result<(Tree<'a>, Outline), ValidationError> {
    let bytes = payload.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(payload);
    if bytes.is_empty() {
        return Err(ValidationError::new("", "is empty, but must be JSON"));
    }
    if bytes.ends_with(b"\0") {
        return Err(ValidationError::new(
            "",
            "is not JSON: it ends with a NUL, which only the encoding Text allows",
        ));
    }
    meter.charge_steps(8 + bytes.len() / 2)?;
    let text = str::from_utf8(bytes).map_err(|error| {
        ValidationError::new(
            "",
            format!("is not JSON: byte {} is not UTF-8", error.valid_up_to() + 1),
        )
    })?;
    // Strings with escapes are copied twice.
    let outline = Outline { bytes: 3 * bytes.len(), ..Outline::default() };
    let mut reader = Reader { meter: Some(meter), outline, ..Reader::default() };
    match reader.read(text) {
        Ok(tree) => Ok((tree, reader.outline)),
        Err(error) => Err(reader.stop.unwrap_or_else(|| match error.is_data() {
            true => ValidationError::new(
                declared.field(&reader.path, &reader.is_index),
                "is duplicated",
            ),
            false => ValidationError::new("", format!("is not JSON: {error}")),
        })),
    }
}

/// Parses a definition. A duplicate key is returned as a data error, with its path.
pub(super) fn parse_strictly(text: &str) -> Result<(), (Vec<String>, serde_json::Error)> {
    let mut reader = Reader::default();
    reader.read(text).map(drop).map_err(|error| (reader.path, error))
}

/// Checks draft 7's `contentMediaType`. The library's own check builds an unmetered tree.
pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Extra steps for a float. Parsing and `multipleOf` use big integers far from 1.
pub(super) fn float_cost(float: f64) -> usize {
    if float == 0.0 || (1e-15..1e15).contains(&float.abs()) { 3 } else { 100 }
}

#[derive(Default)]
struct Reader<'m> {
    /// Only payloads are metered and depth-limited.
    meter: Option<&'m Meter>,
    outline: Outline,
    /// The limit error that stopped parsing.
    stop: Option<ValidationError>,
    /// The path to the error.
    path: Vec<String>,
    /// Which path segments are array indexes.
    is_index: Vec<bool>,
}

impl Reader<'_> {
    fn read<'a>(&mut self, text: &'a str) -> serde_json::Result<Tree<'a>> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let tree = Level { reader: self, depth: 0 }.deserialize(&mut parser)?;
        parser.end().map(|()| tree)
    }

    #[inline]
    fn charge<E: Error>(&mut self, steps: usize, bytes: usize) -> Result<(), E> {
        self.outline.bytes += bytes;
        let taken = self.outline.bytes;
        let paid = |meter: &Meter| meter.charge_steps(steps).and_then(|()| meter.check_fits(taken));
        self.meter.map_or(Ok(()), paid).map_err(|error: EvalError| self.abort_with(error.into()))
    }

    #[cold]
    fn abort_with<E: Error>(&mut self, why: ValidationError) -> E {
        self.stop = Some(why);
        E::custom("a limit is reached")
    }

    #[cold]
    fn add_path_segment<E>(&mut self, name: impl ToString, is_index: bool, error: E) -> E {
        self.is_index.insert(0, is_index);
        self.path.insert(0, name.to_string());
        error
    }
}

/// Parses one value at nesting level `depth`.
struct Level<'r, 'm> {
    reader: &'r mut Reader<'m>,
    depth: usize,
}

impl<'m> Level<'_, 'm> {
    #[inline]
    fn enter<E: Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        if self.depth > DEPTH_MAX && self.reader.meter.is_some() {
            let why = ValidationError::new("", format!("is nested deeper than {DEPTH_MAX} levels"));
            return Err(self.reader.abort_with(why));
        }
        self.reader.outline.depth = self.reader.outline.depth.max(self.depth);
        Ok(())
    }

    const fn inner(&mut self) -> Level<'_, 'm> {
        Level { reader: self.reader, depth: self.depth }
    }

    /// Charges for the new capacity on growth. The old and new allocations briefly coexist.
    #[inline]
    fn push<T, E: Error>(&mut self, list: &mut Vec<T>, item: T) -> Result<(), E> {
        if list.len() == list.capacity() {
            let more = list.len().max(if self.depth == 1 { 8 } else { 2 });
            let bytes = more * size_of::<T>();
            self.reader.charge(4 + bytes / 16, bytes + list.len() * size_of::<T>() / 2)?;
            list.reserve_exact(more);
        }
        list.push(item);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Level<'_, '_> {
    type Value = Tree<'de>;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Tree<'de>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Level<'_, '_> {
    type Value = Tree<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Tree<'de>, E> {
        Ok(Tree::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Tree<'de>, E> {
        Ok(Tree::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Tree<'de>, E> {
        Ok(Tree::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Tree<'de>, E> {
        Ok(Tree::Number(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Tree<'de>, E> {
        self.reader.charge(float_cost(number), 0)?;
        Ok(Number::from_f64(number).map_or(Tree::Null, Tree::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Tree<'de>, E> {
        Ok(Tree::Text(text.into()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Tree<'de>, E> {
        self.reader.charge(4 + text.len(), 0)?;
        Ok(Tree::Text(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Tree<'de>, A::Error> {
        self.enter()?;
        let mut all = Vec::new();
        loop {
            match items.next_element_seed(self.inner()) {
                Ok(Some(item)) => self.push(&mut all, item)?,
                Ok(None) => return Ok(Tree::Array(all)),
                Err(error) => return Err(self.reader.add_path_segment(all.len(), true, error)),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Tree<'de>, A::Error> {
        self.enter()?;
        let (mut all, mut names) = (Vec::<Member<'de>>::new(), BTreeSet::new());
        while let Some(Tree::Text(name)) = members.next_key_seed(self.inner())? {
            let outline = &mut self.reader.outline;
            outline.longest_name = outline.longest_name.max(name.len());
            let is_repeated = all.iter().take(FEW_NAMES).any(|(known, _)| *known == name)
                || all.len() >= FEW_NAMES && {
                    self.reader.charge(20, 2 * size_of_val(&name) + name.len())?;
                    !names.insert(name.clone())
                };
            let value = match is_repeated {
                true => Err(Error::custom("a name is repeated")),
                false => members.next_value_seed(self.inner()),
            };
            match value {
                Ok(value) => self.push(&mut all, (name, value))?,
                Err(error) => return Err(self.reader.add_path_segment(name, false, error)),
            }
        }
        Ok(Tree::Object(all))
    }
}
