//! Paths to configuration keys, for error messages. Pure.

use std::fmt;

/// One segment of a key path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A predefined key.
    Key(&'static str),
    /// A user-defined key, such as a header name.
    Name(String),
    /// A 0-based list index.
    Index(usize),
    /// A list entry, identified by name.
    Entry(String),
}

/// The path to a value, such as `actions[0].sink.statement`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPath(Box<[Step]>);

impl KeyPath {
    /// Returns the segments, outermost first.
    #[must_use]
    pub fn segments(&self) -> &[Step] {
        &self.0
    }

    /// Returns this path with `below` appended.
    #[must_use]
    pub fn join(&self, below: impl Into<Self>) -> Self {
        Self([self.segments(), below.into().segments()].concat().into())
    }

    /// Formats the path, mapping each predefined key through `spell`.
    pub fn format_with(&self, spell: impl Fn(&'static str) -> String) -> String {
        let steps = self.0.iter().enumerate().map(|(at, step)| match step {
            Step::Key(key) if at == 0 => spell(key),
            Step::Key(key) => format!(".{}", spell(key)),
            Step::Name(name) => format!(".{name}"),
            Step::Index(index) => format!("[{index}]"),
            Step::Entry(name) => format!("[{name}]"),
        });
        steps.collect()
    }
}

/// Parses dot-separated keys.
impl From<&'static str> for KeyPath {
    fn from(keys: &'static str) -> Self {
        Self(keys.split('.').map(Step::Key).collect())
    }
}

impl From<Step> for KeyPath {
    fn from(step: Step) -> Self {
        Self([step].into())
    }
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format_with(str::to_owned))
    }
}
