//! Sink input items and their delivery outcomes. Pure.

use std::sync::Arc;

use broker_integration_spec::Request;
use broker_redact::Sensitive;
use broker_remote::Failure;

/// One rendered action for one row of a rule.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    /// The cluster-wide message ID.
    pub id: u64,
    /// The zero-based row index within the message. Only `FOREACH` yields several rows.
    pub row: u32,
    /// An alphanumeric action ID, unique among the actions that receive this message.
    pub action: &'a str,
    /// The rendered request.
    pub request: &'a Request,
}

impl Item<'_> {
    /// The idempotency key, which lets a receiver detect duplicates.
    pub(crate) fn key(&self) -> String {
        match self.row {
            0 => self.id.to_string(),
            row => format!("{}-{row}", self.id),
        }
    }
}

/// The result of writing one item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The target has confirmed it.
    Delivered,
    /// The target permanently rejected the item, for the given reason.
    Refused(Sensitive),
    /// It must be written again. The target may already have it.
    Retry(Fault),
    /// Rejected, but the fault may lie with either the item or the target.
    Doubted(AmbiguousError),
    /// Not attempted, because an earlier item's rejection was ambiguous.
    Untried,
}

/// A rejection that may be specific to one item or affect all items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmbiguousError {
    /// A single-line description.
    pub reason: Sensitive,
    /// Whether the rejection is deterministic.
    pub is_deterministic: bool,
    /// Whether this write already showed that the item fails while others succeed.
    pub is_isolated: bool,
}

impl Outcome {
    /// A permanent rejection. The reason is truncated to one line.
    pub(crate) fn refused(reason: impl Into<Sensitive>) -> Self {
        Self::Refused(reason.into().map(|text| Failure::User(text.into()).text()))
    }

    /// An ambiguous rejection. The reason is truncated to one line.
    pub(crate) fn ambiguous(reason: impl Into<Sensitive>, is_deterministic: bool) -> Self {
        let reason = reason.into().map(|text| Failure::User(text.into()).text());
        Self::Doubted(AmbiguousError { reason, is_deterministic, is_isolated: false })
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self::Retry(failure.into())
    }
}

/// Why a target currently accepts no writes. The text is one line without payloads or secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The connection or the login fails, or the target is overloaded.
    #[error("{0}")]
    Unavailable(Arc<str>),
    /// The target responds, but a table, column, topic or permission is missing.
    #[error("{0}")]
    Setup(Arc<str>),
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Source(_) => Self::Unavailable(failure.text().into()),
            Failure::User(_) => Self::Setup(failure.text().into()),
        }
    }
}
