//! The error type for calls to external systems. Pure.

use std::error::Error;
use std::fmt::Display;

/// Maximum error length in characters, since servers supply part of the text.
const TEXT_CHARS_MAX: usize = 500;

/// The result of a call to an external system.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// A failure, with a text for logs and statuses. A server's reply to a request with data may quote that
/// data, so drivers put only its [redacted form](broker_redact::Sensitive) here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// It affects every user, and counts towards the circuit breaker. A client must not be able to
    /// cause it.
    Source(String),
    /// The server is healthy and rejects only this user or request.
    User(String),
}

impl Failure {
    /// Formats an error with its causes. TLS errors get a readable explanation.
    pub fn from_error(error: &(dyn Error + 'static)) -> Self {
        if let Some(words) = broker_certificates::describe_tls_error(error) {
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

    /// Prefixes the file, server or step that failed.
    pub fn context(mut self, place: impl Display) -> Self {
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
        Self::from_error(&error)
    }
}
