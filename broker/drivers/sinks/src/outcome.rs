//! What a sink is given, and what becomes of it. Pure.

use std::sync::Arc;

use broker_pipeline::Request;
use broker_redact::Sensitive;
use broker_remote::Failure;

/// One rendered action for one row of a rule.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    /// The message's number in the cluster.
    pub id: u64,
    /// Which of the message's rows this is, from 0. Only `FOREACH` gives several.
    pub row: u32,
    /// Tells the action from all others that get this message. Letters and digits.
    pub action: &'a str,
    /// What to write.
    pub request: &'a Request,
}

impl Item<'_> {
    /// A receiver recognises a repetition by this text.
    pub(crate) fn key(&self) -> String {
        match self.row {
            0 => self.id.to_string(),
            row => format!("{}-{row}", self.id),
        }
    }
}

/// What became of one item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The target has confirmed it.
    Delivered,
    /// The target refuses this item for good, for the given reason.
    Refused(Sensitive),
    /// It must be written again. The target may already have it.
    Retry(Fault),
    /// The target has turned it down, and either of them may be at fault.
    Doubted(Doubt),
    /// It was not written, since an item before it is in doubt.
    Untried,
}

/// An answer that may blame one item, or all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// One line.
    pub reason: Sensitive,
    /// Whether the target gives this answer every time, and not by chance.
    pub is_firm: bool,
    /// Whether this write has shown already that the item fails while others pass.
    pub is_singled_out: bool,
}

impl Outcome {
    /// A refusal. The reason becomes one line of limited length.
    pub(crate) fn refused(reason: impl Into<Sensitive>) -> Self {
        Self::Refused(reason.into().map(|text| Failure::User(text.into()).text()))
    }

    /// A doubt, whose reason is cut in the same way.
    pub(crate) fn doubted(reason: impl Into<Sensitive>, is_firm: bool) -> Self {
        let reason = reason.into().map(|text| Failure::User(text.into()).text());
        Self::Doubted(Doubt { reason, is_firm, is_singled_out: false })
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self::Retry(failure.into())
    }
}

/// Why a target takes nothing at present. The text is one line without payloads or secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The connection or the login fails, or the target is overloaded.
    #[error("{0}")]
    Unavailable(Arc<str>),
    /// The target answers, but lacks a table, column, topic or right.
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
