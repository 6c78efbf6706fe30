//! Compile-time and run-time errors of rules.

use broker_redact::Sensitive;

/// An error in a statement or template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct SyntaxError {
    /// The 1-based line.
    pub line: usize,
    /// The 1-based column, in characters.
    pub column: usize,
    /// The problem and its fix.
    pub message: String,
}

impl SyntaxError {
    /// Creates an error at byte `offset` of `source`.
    pub(crate) fn at(source: &str, offset: usize, message: impl Into<String>) -> Self {
        let before = source.get(..offset).unwrap_or(source).trim_start_matches('\u{feff}');
        Self {
            line: before.matches('\n').count() + 1,
            column: before.chars().rev().take_while(|&c| c != '\n').count() + 1,
            message: message.into(),
        }
    }
}

/// An error evaluating a rule for one message. `Display` omits all message content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EvalError {
    message: Sensitive,
    /// Whether the budget was exceeded. Such an error is never ignored.
    pub(crate) is_over_budget: bool,
}

impl EvalError {
    /// Creates an error with this message.
    pub fn new(message: impl Into<Sensitive>) -> Self {
        Self { message: message.into(), is_over_budget: false }
    }

    /// The error message. The unredacted form may contain a payload key.
    pub const fn message(&self) -> &Sensitive {
        &self.message
    }

    pub(crate) fn over_budget(message: String) -> Self {
        Self { message: message.into(), is_over_budget: true }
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

/// Truncates text for quoting in an error.
pub(crate) fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(120)]
}

/// The known name that `name` is most likely a misspelling of.
pub(crate) fn closest_name<'a>(
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let differing = |other: &str| {
        let head = name.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
        let tail = name.bytes().rev().zip(other.bytes().rev()).take_while(|(a, b)| a == b).count();
        name.len().max(other.len()) - (head + tail).min(name.len()).min(other.len())
    };
    let best = known.min_by_key(|other| differing(other))?;
    (differing(best) <= (name.len() / 3).min(2)).then_some(best)
}
