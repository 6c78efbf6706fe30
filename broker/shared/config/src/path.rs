//! Where a value stands in the file. Pure.

use std::fmt;

/// One step from a table or a list to what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A key that the broker knows.
    Key(&'static str),
    /// A key that the user chose, such as the name of a header.
    Name(String),
    /// An item of a list, from 0.
    Index(usize),
    /// The item of a list that has this name.
    Entry(String),
}

/// The way to a value, such as `actions[0].sink.statement`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPath(Box<[Step]>);

impl KeyPath {
    /// The steps, from the outside in.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.0
    }

    /// This path, and then another.
    #[must_use]
    pub fn join(&self, below: impl Into<Self>) -> Self {
        Self([self.steps(), below.into().steps()].concat().into())
    }

    /// The path as text, with each known key as `spell` writes it.
    pub fn spelled(&self, spell: impl Fn(&'static str) -> String) -> String {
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

/// Keys with dots between them.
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
        f.write_str(&self.spelled(str::to_owned))
    }
}
