//! The result of the `ensure` functions: unchanged, or newly issued with a reason. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;

/// The entries of a Secret: name to content, as Kubernetes keeps them once decoded.
pub type SecretData = BTreeMap<String, Vec<u8>>;

/// The result of comparing the stored value with the desired one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ensured<T> {
    /// The stored value is still valid; no write is needed.
    Unchanged(T),
    /// A new value was issued and must be stored.
    Issued {
        /// The value to store.
        value: T,
        /// Why it was issued.
        reason: IssueReason,
    },
}

impl<T> Ensured<T> {
    /// The desired value, whether or not it is already stored.
    #[must_use]
    pub fn value(&self) -> &T {
        match self {
            Self::Unchanged(value) | Self::Issued { value, .. } => value,
        }
    }

    /// As [`Ensured::value`], by value.
    #[must_use]
    pub fn into_value(self) -> T {
        match self {
            Self::Unchanged(value) | Self::Issued { value, .. } => value,
        }
    }

    /// The reason for issuing, if anything was issued.
    #[must_use]
    pub fn reason(&self) -> Option<&IssueReason> {
        match self {
            Self::Unchanged(_) => None,
            Self::Issued { reason, .. } => Some(reason),
        }
    }
}

/// Why a certificate was issued. The text goes to Events and progress lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IssueReason {
    /// No certificate existed.
    Missing,
    /// Two thirds of its lifetime have passed (slightly less, due to jitter).
    RenewalDue {
        /// When the stored certificate expires.
        not_after: Timestamp,
    },
    /// It was issued while the clock was ahead.
    NotYetValid {
        /// When the stored certificate becomes valid.
        not_before: Timestamp,
    },
    /// The desired names or lifetime differ from the stored certificate's.
    Changed {
        /// A description of the difference.
        what: String,
    },
    /// The stored certificate was signed by another CA.
    ForeignIssuer,
    /// The stored certificate is unreadable, or does not match its key.
    Broken {
        /// What is wrong with it.
        problem: String,
    },
}

impl IssueReason {
    /// The reason as one word, for Events, conditions and metrics.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Missing => "Missing",
            Self::RenewalDue { .. } => "RenewalDue",
            Self::NotYetValid { .. } => "NotYetValid",
            Self::Changed { .. } => "Changed",
            Self::ForeignIssuer => "ForeignIssuer",
            Self::Broken { .. } => "Broken",
        }
    }
}

impl std::fmt::Display for IssueReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Missing => write!(f, "no certificate existed"),
            Self::RenewalDue { not_after } => {
                write!(f, "renewed on schedule; the previous certificate expires at {not_after}")
            }
            Self::NotYetValid { not_before } => write!(
                f,
                "the previous certificate is not valid before {not_before}: the operator's clock \
                 was ahead, or is behind now. Check time synchronisation (NTP)"
            ),
            Self::Changed { what } => write!(f, "{what}"),
            Self::ForeignIssuer => write!(f, "the previous certificate was signed by another CA"),
            Self::Broken { problem } => {
                write!(f, "the previous certificate can't be used: {problem}")
            }
        }
    }
}
