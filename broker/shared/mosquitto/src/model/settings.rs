//! Directive values with their source positions. Pure data.

use std::collections::BTreeMap;

use crate::conf::Position;

/// A value and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The line.
    pub at: Position,
    /// The value. For a Boolean, number or keyword, only the first word.
    pub text: String,
}

/// The type-checked values of one scope.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, Vec<Setting>>);

impl Settings {
    pub(super) fn push(&mut self, name: &'static str, setting: Setting) {
        self.0.entry(name).or_default().push(setting);
    }

    /// Whether the predicate matches any directive's name and last value.
    pub fn any(&self, is_meant: impl Fn(&str, &str) -> bool) -> bool {
        self.0.keys().any(|name| self.text(name).is_some_and(|value| is_meant(name, value)))
    }

    /// The last value of a directive: later ones override.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name).and_then(|all| all.last())
    }

    /// All values of a repeatable directive.
    pub fn all(&self, name: &str) -> &[Setting] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// The text of a directive.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name).map(|setting| setting.text.as_str())
    }

    /// Whether a Boolean is set to true; `None` when it is not set.
    pub fn bool(&self, name: &str) -> Option<bool> {
        self.text(name).map(|text| text == "true")
    }

    /// A number.
    pub fn integer(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|text| text.parse().ok())
    }
}
