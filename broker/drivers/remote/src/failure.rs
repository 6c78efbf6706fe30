//! Why a source gave no verdict. Pure.

use std::error::Error;
use std::fmt::Display;

/// Most characters of a failure's text. Servers write parts of it.
const TEXT_CHARS_MAX: usize = 500;

/// The result of a call to an outside system.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// A failure, with a text for logs and statuses. A server's reply to a request with data may quote that
/// data, so drivers put only its [redacted form](broker_redact::Sensitive) here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// It affects every user, and counts towards the circuit breaker. A client must not be able to
    /// cause it.
    Source(String),
    /// The server works, and objects to this user or request only.
    User(String),
}

impl Failure {
    /// An error with its causes. One of TLS is told in words.
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        if let Some(words) = broker_certificates::in_words(error) {
            return Self::Source(words);
        }
        let mut text = error.to_string();
        for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        Self::Source(text)
    }

    /// Names the file, server or step that failed.
    pub fn at(mut self, place: impl Display) -> Self {
        let (Self::Source(text) | Self::User(text)) = &mut self;
        *text = format!("{place}: {text}");
        self
    }

    /// One line of limited length.
    pub fn text(&self) -> String {
        let (Self::Source(text) | Self::User(text)) = self;
        text.chars().take(TEXT_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }
}

impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::of(&error)
    }
}
