//! What goes wrong when a rule is checked, and when it runs.

use broker_redact::Sensitive;

/// A mistake in a statement or a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct SyntaxError {
    /// The line, from 1.
    pub line: usize,
    /// The character in that line, from 1.
    pub column: usize,
    /// What is wrong, and what to change.
    pub message: String,
}

impl SyntaxError {
    /// The mistake at byte `offset` of `source`.
    pub(crate) fn at(source: &str, offset: usize, message: impl Into<String>) -> Self {
        let before = source.get(..offset).unwrap_or(source).trim_start_matches('\u{feff}');
        Self {
            line: before.matches('\n').count() + 1,
            column: before.chars().rev().take_while(|&c| c != '\n').count() + 1,
            message: message.into(),
        }
    }
}

/// Why a rule can't process one message. It displays without any part of the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EvalError {
    message: Sensitive,
    /// Whether the meter has refused the work. Such an error is never ignored.
    pub(crate) is_of_meter: bool,
}

impl EvalError {
    /// An error that says `message`.
    pub fn new(message: impl Into<Sensitive>) -> Self {
        Self { message: message.into(), is_of_meter: false }
    }

    /// What it says. The full form may name a key of the payload.
    pub const fn message(&self) -> &Sensitive {
        &self.message
    }

    pub(crate) fn of_meter(message: String) -> Self {
        Self { message: message.into(), is_of_meter: true }
    }
}

impl From<EvalError> for Sensitive {
    fn from(error: EvalError) -> Self {
        error.message
    }
}

pub(crate) type Result<T, E = EvalError> = std::result::Result<T, E>;

pub(crate) fn fail<T>(message: impl Into<Sensitive>) -> Result<T> {
    Err(EvalError::new(message))
}

/// The start of a text that a message quotes.
pub(crate) fn brief(text: &str) -> &str {
    &text[..text.floor_char_boundary(120)]
}

/// The known name that `name` is most likely a misspelling of.
pub(crate) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let differing = |other: &str| {
        let head = name.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
        let tail = name.bytes().rev().zip(other.bytes().rev()).take_while(|(a, b)| a == b).count();
        name.len().max(other.len()) - (head + tail).min(name.len()).min(other.len())
    };
    let best = known.min_by_key(|other| differing(other))?;
    (differing(best) <= (name.len() / 3).min(2)).then_some(best)
}
