//! A configuration as a tree, which remembers the settings that an import has used.

use std::cell::Cell;

use broker_config::replace_placeholders;
use broker_config::text_decoding::{UNREADABLE, UNREADABLE_ADVICE};
use indexmap::IndexMap;

use crate::{Error, Location, is_variable};

/// Maximum nesting of a configuration.
pub const DEPTH_MAX: usize = 48;
/// Limits all substitutions in a file together, since each line can double a value.
pub const EXPANSION_BYTES_MAX: usize = 16 << 20;

/// A value with its origin.
#[derive(Debug, Clone)]
pub struct Node {
    /// The value.
    pub value: NodeValue,
    /// Where it is set.
    pub at: Location,
    usage: Cell<Usage>,
    read_as: Cell<Option<Shape>>,
}

/// The value of a [`Node`].
#[derive(Debug, Clone)]
pub enum NodeValue {
    /// Any scalar.
    Text(String),
    /// Text with a `${VARIABLE}` whose value is not in the input.
    Unresolved(String),
    /// An array.
    List(Vec<Node>),
    /// An object, in the order of its keys.
    Map(IndexMap<String, Node>),
}

impl NodeValue {
    /// Whether it is a variable, unparsed text or an array, which may stand for an object's members.
    #[must_use]
    pub fn may_hide_members(&self) -> bool {
        match self {
            Self::Map(_) => false,
            // Some settings are an object or a word, such as `none`.
            Self::Text(text) => {
                text.trim_end_matches('=').contains(['{', '[', '=', ' '])
                    || is_variable(text.as_bytes())
            }
            Self::List(items) => !items.is_empty(),
            Self::Unresolved(_) => true,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Unread,
    Read,
    Reported,
}

/// How a value that is not an object has been read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// As the scalar or array that it is.
    Own,
    /// Only as an object, whose members were all absent.
    Object,
}

impl Node {
    /// A value that nothing has read yet.
    #[must_use]
    pub const fn new(value: NodeValue, at: Location) -> Self {
        Self { value, at, usage: Cell::new(Usage::Unread), read_as: Cell::new(None) }
    }

    /// An empty object.
    #[must_use]
    pub fn empty_map(at: Location) -> Self {
        Self::new(NodeValue::Map(IndexMap::new()), at)
    }

    /// The node as the root of a configuration.
    #[must_use]
    pub const fn root(&self) -> Setting<'_> {
        Setting { node: Some(self), path: String::new() }
    }

    /// Resolves each value for whose every `${NAME}` `find` has a text.
    pub fn substitute(&mut self, find: &dyn Fn(&str) -> Option<String>) {
        self.substitute_within(&mut { EXPANSION_BYTES_MAX }, find);
    }

    fn substitute_within(&mut self, room: &mut usize, find: &dyn Fn(&str) -> Option<String>) {
        match &mut self.value {
            NodeValue::Unresolved(text) if text.contains("${") => {
                let resolved = replace_placeholders(text, |name| {
                    let value = find(name).ok_or(())?;
                    *room = room.checked_sub(value.len()).ok_or(())?;
                    Ok::<_, ()>(value)
                });
                resolved.into_iter().for_each(|text| self.value = NodeValue::Text(text));
            }
            NodeValue::List(items) => {
                items.iter_mut().for_each(|item| item.substitute_within(room, find));
            }
            NodeValue::Map(members) => {
                members.values_mut().for_each(|member| member.substitute_within(room, find));
            }
            _ => {}
        }
    }
}

/// A setting, which may be absent.
#[derive(Debug, Clone)]
pub struct Setting<'a> {
    node: Option<&'a Node>,
    path: String,
}

impl<'a> Setting<'a> {
    fn child(&self, key: &str, node: Option<&'a Node>) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self { node, path: format!("{}{dot}{key}", self.path) }
    }

    fn mark_read_as(&self, shape: Shape) {
        if let Some(node) = self.node.filter(|node| node.read_as.get() != Some(Shape::Own)) {
            node.read_as.set(Some(shape));
        }
    }

    /// The member with this key, which may contain dots.
    #[must_use]
    pub fn member(&self, key: &str) -> Self {
        self.mark_read_as(Shape::Object);
        match self.value() {
            Some(NodeValue::Map(members)) => self.child(key, members.get(key)),
            // Its members are as unknown as it is.
            Some(NodeValue::Unresolved(_)) => self.clone(),
            _ => self.child(key, None),
        }
    }

    /// The setting at a dotted path.
    #[must_use]
    pub fn get(&self, path: &str) -> Self {
        path.split('.').fold(self.clone(), |setting, key| setting.member(key))
    }

    /// This setting if it is set, and otherwise `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        if self.is_set() { self } else { other }
    }

    /// Whether the configuration has it.
    #[must_use]
    pub const fn is_set(&self) -> bool {
        self.node.is_some()
    }

    /// Its value, without counting as used.
    #[must_use]
    pub fn value(&self) -> Option<&'a NodeValue> {
        Some(&self.node?.value)
    }

    /// Its dotted path.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Where it is set.
    #[must_use]
    pub fn location(&self) -> Location {
        self.node.map_or_else(|| Location::of_file("(default)"), |node| node.at.clone())
    }

    /// Its location and path, for the report.
    #[must_use]
    pub fn describe(&self) -> String {
        format!("{} {}", self.location(), self.path)
    }

    /// An error about it. `reason` must not quote its value, which may be secret.
    pub fn error(&self, reason: &str) -> Error {
        self.location().error(format!("{} {reason}", self.path))
    }

    /// An object's members.
    #[must_use]
    pub fn members(&self) -> Vec<(&'a str, Self)> {
        self.mark_read_as(Shape::Object);
        let Some(NodeValue::Map(members)) = self.value() else { return Vec::new() };
        members.iter().map(|(key, node)| (key.as_str(), self.child(key, Some(node)))).collect()
    }

    /// An array's items, numbered from 1. Any other value is the only item, unless it is empty.
    #[must_use]
    pub fn items(&self) -> Vec<Self> {
        match self.value() {
            Some(NodeValue::List(_)) => {
                self.mark_read_as(Shape::Own);
                self.children()
            }
            Some(NodeValue::Map(own)) if own.keys().all(|key| key.parse::<u32>().is_ok()) => {
                let mut members = self.members();
                members.sort_by_key(|(key, _)| key.parse::<u32>().ok());
                members.into_iter().map(|(_, item)| item).collect()
            }
            Some(NodeValue::Text(text)) if text.is_empty() => Vec::new(),
            None => Vec::new(),
            Some(_) => vec![self.clone()],
        }
    }

    /// Its text. The setting then counts as translated.
    ///
    /// # Errors
    /// It is not a scalar, or its value is unknown.
    pub fn text(&self) -> Result<Option<&'a str>, Error> {
        let Some(node) = self.node else { return Ok(None) };
        self.mark_read_as(Shape::Own);
        node.usage.set(if node.usage.get() == Usage::Unread {
            Usage::Read
        } else {
            node.usage.get()
        });
        match &node.value {
            NodeValue::Text(text) if text.contains(UNREADABLE) => {
                Err(self.error(UNREADABLE_ADVICE))
            }
            NodeValue::Text(text) => Ok(Some(text)),
            NodeValue::Unresolved(_) => Err(self.error(
                "depends on a variable whose value the input does not determine: replace it with the value",
            )),
            _ => Err(self.error("must be a single value")),
        }
    }

    /// Whether a value at or below it contains this text.
    #[must_use]
    pub fn mentions(&self, part: &str) -> bool {
        let has_it =
            |leaf: &Self| matches!(leaf.value(), Some(NodeValue::Text(it)) if it.contains(part));
        self.leaves().iter().any(|(leaf, _)| has_it(leaf))
    }

    /// Its text, or a default.
    ///
    /// # Errors
    /// As [`Self::text`].
    pub fn text_or(&self, default: &'a str) -> Result<&'a str, Error> {
        Ok(self.text()?.unwrap_or(default))
    }

    /// Its text, which must be set.
    ///
    /// # Errors
    /// As [`Self::text`], or it is absent from `parent`.
    pub fn required_text(&self, key: &str) -> Result<&'a str, Error> {
        self.get(key).text()?.ok_or_else(|| self.error(&format!("needs {key}")))
    }

    /// Its value, as converted by `parse`.
    ///
    /// # Errors
    /// As [`Self::text`], or it is not what `expected` describes.
    pub fn parse_with<T>(
        &self,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let invalid = || self.error(&format!("must be {expected}"));
        self.text()?
            .map(|text| parse(&text.trim().to_ascii_lowercase()).ok_or_else(invalid))
            .transpose()
    }

    /// The one of `words` that it is, in any case. The first is the default.
    ///
    /// # Errors
    /// As [`Self::parse_with`].
    pub fn one_of(&self, words: &[&'static str]) -> Result<&'static str, Error> {
        let find = |text: &str| words.iter().copied().find(|it| it.eq_ignore_ascii_case(text));
        Ok(self.parse_with(&words.join(" or "), find)?.unwrap_or(words[0]))
    }

    /// Its value as a boolean, or a default.
    ///
    /// # Errors
    /// As [`Self::parse_with`].
    pub fn flag(&self, default: bool) -> Result<bool, Error> {
        let parse = |text: &str| match text {
            "true" | "on" | "yes" => Some(true),
            "false" | "off" | "no" => Some(false),
            _ => None,
        };
        Ok(self.parse_with("true or false", parse)?.unwrap_or(default))
    }

    /// Its value as a number. `infinity` and -1 are the largest one.
    ///
    /// # Errors
    /// As [`Self::parse_with`].
    pub fn number(&self) -> Result<Option<u64>, Error> {
        let parse = |text: &str| {
            if matches!(text, "infinity" | "-1") { Some(u64::MAX) } else { text.parse().ok() }
        };
        self.parse_with("a whole number", parse)
    }

    /// An object's members or an array's items.
    fn children(&self) -> Vec<Self> {
        match self.value() {
            Some(NodeValue::Map(members)) => {
                members.iter().map(|(key, node)| self.child(key, Some(node))).collect()
            }
            Some(NodeValue::List(items)) => (1..)
                .zip(items)
                .map(|(at, node): (usize, _)| self.child(&at.to_string(), Some(node)))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// The scalars at or below it.
    pub(crate) fn leaves(&self) -> Vec<(Self, &'a Cell<Usage>)> {
        let Some(node) = self.node else { return Vec::new() };
        match &node.value {
            NodeValue::Map(_) | NodeValue::List(_) => {
                self.children().iter().flat_map(Self::leaves).collect()
            }
            _ => vec![(self.clone(), &node.usage)],
        }
    }

    /// Fails if the import has assumed the defaults of members that a value may hide.
    pub(crate) fn check_objects(&self) -> Result<(), Error> {
        let Some(node) = self.node else { return Ok(()) };
        if node.value.may_hide_members() && node.read_as.get() == Some(Shape::Object) {
            return Err(self.error("must be one section of settings: write them in its place"));
        }
        self.children().iter().try_for_each(Self::check_objects)
    }
}
