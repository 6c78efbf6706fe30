//! Errors in Mosquitto's files. Each message includes the location and a remedy.

use std::fmt;

use crate::conf::Position;

/// An error in a Mosquitto configuration, password or ACL file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfError {
    /// A file or directory cannot be read.
    #[error("{}{path}: {reason}", format_position(at))]
    Unreadable {
        /// The line that refers to it.
        at: Option<Position>,
        /// The file.
        path: String,
        /// The cause.
        reason: String,
    },
    /// A line is too long.
    #[error("{at}: the line is longer than {max} bytes; split it")]
    LineTooLong {
        /// The line.
        at: Position,
        /// The limit.
        max: usize,
    },
    /// There are too many lines.
    #[error("{at}: the configuration has more than {max} lines; shorten it")]
    TooManyLines {
        /// The first line over the limit.
        at: Position,
        /// The limit.
        max: usize,
    },
    /// There are too many files.
    #[error("{at}: the configuration has more than {max} files; merge some of them")]
    TooManyFiles {
        /// The line that includes them.
        at: Position,
        /// The limit.
        max: usize,
    },
    /// An included file includes others.
    #[error("{at}: include_dir is only allowed in the main file; move the line there")]
    NestedInclude {
        /// The line.
        at: Position,
    },
    /// No such directive.
    #[error("{at}: unknown directive {name:?}; {}", advice(name, *nearest))]
    Unknown {
        /// The line.
        at: Position,
        /// The directive.
        name: String,
        /// The most similar known directive.
        nearest: Option<&'static str>,
    },
    /// The directive has no value.
    #[error("{at}: {name} has no value; add one")]
    NoValue {
        /// The line.
        at: Position,
        /// The directive.
        name: String,
    },
    /// The value is invalid.
    #[error("{at}: {name} {:?}: expected {expected}", broker_redact::url(value))]
    Value {
        /// The line.
        at: Position,
        /// The directive.
        name: &'static str,
        /// The actual value.
        value: String,
        /// A noun phrase that describes the expected value.
        expected: String,
    },
    /// A non-repeatable directive is repeated.
    #[error("{at}: {name} is already set at {first}; remove one of the lines")]
    Duplicate {
        /// The second line.
        at: Position,
        /// The directive.
        name: &'static str,
        /// The first line.
        first: Position,
    },
    /// The directive is outside its section.
    #[error("{at}: {name} must follow a {needs:?} line; move it there")]
    Misplaced {
        /// The line.
        at: Position,
        /// The directive.
        name: &'static str,
        /// The directive that must precede it.
        needs: &'static str,
    },
    /// The line cannot be applied, and ignoring it would weaken security.
    #[error("{at}: {name} cannot be applied or safely ignored: {why}")]
    Refused {
        /// The line.
        at: Position,
        /// The directive.
        name: String,
        /// The cause and remedy.
        why: String,
    },
    /// A line of a password or ACL file is wrong.
    #[error("{at}: {problem}")]
    Line {
        /// The line.
        at: Position,
        /// The problem and remedy.
        problem: String,
    },
}

impl ConfError {
    /// Mosquitto's message for this error, if it has one. Scripts match these.
    #[must_use]
    pub fn mosquitto_message(&self) -> Option<String> {
        let (at, words) = match self {
            Self::Unreadable { at: None, path, .. } => {
                return Some(format!("Error: Unable to open config file '{path}'."));
            }
            Self::Unknown { at, name, .. } => {
                (at, format!("Unknown configuration variable \"{name}\"."))
            }
            Self::NoValue { at, name } => (at, format!("Empty {name} value in configuration.")),
            Self::Duplicate { at, name, .. } => {
                (at, format!("Duplicate {name} value in configuration."))
            }
            Self::Value { at, name: name @ "enable_proxy_protocol", .. } => {
                (at, format!("{name} must be 1 or 2."))
            }
            Self::Value { at, name, value, .. } => {
                (at, format!("Invalid {name} value ({}).", broker_redact::url(value)))
            }
            _ => return None,
        };
        Some(format!("Error: {words}\nError found at {at}."))
    }
}

/// All errors in line order, displayed one per line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfErrors(pub Vec<ConfError>);

impl ConfErrors {
    /// Returns `Ok` if there are no errors.
    ///
    /// # Errors
    /// `self`, if it is not empty.
    pub fn into_result(self) -> Result<(), Self> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for ConfErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, fault) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(f, "{separator}{fault}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfErrors {}

fn format_position(at: &Option<Position>) -> String {
    at.as_ref().map_or_else(String::new, |at| format!("{at}: "))
}

fn advice(name: &str, nearest: Option<&str>) -> String {
    if name.contains('\t') {
        return "put a space, not a tab, between a directive and its value".to_owned();
    }
    match nearest {
        Some(nearest) => format!("did you mean {nearest:?}?"),
        None => "Mosquitto has no such directive: remove the line".to_owned(),
    }
}
