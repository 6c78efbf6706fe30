//! Errors from issuing certificates and reading stored ones.

/// An error from using a CA or issuing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A CA Secret that devices depend on is missing or empty.
    #[error("it is missing or empty")]
    CaGone,
    /// A Secret lacks an active CA, for example because it is an outdated copy.
    #[error("it lacks {id}, which is in use")]
    CaLacking {
        /// The CA's ID in the status.
        id: String,
    },
    /// A stored CA is unusable. It is never replaced automatically, because that would invalidate
    /// its certificates and lock out every device that trusts it.
    #[error(
        "the stored certificate authority can't be used: {entry}: {problem}; restore the entry from \
         a backup"
    )]
    AuthorityBroken {
        /// The entry of the Secret that is wrong, such as `peer.key`.
        entry: String,
        /// What is wrong with it.
        problem: String,
    },
    /// Only the root is missing or offline, and an intermediate has to be renewed.
    #[error(
        "the {intermediate} intermediate certificate must be renewed by {not_after}, which \
         requires root.key in the CA Secret; provide the key or a renewed {intermediate}.crt"
    )]
    RootKeyMissing {
        /// The intermediate to renew.
        intermediate: String,
        /// When it expires.
        not_after: jiff::Timestamp,
    },
    /// A certificate of an external CA has expired.
    #[error(
        "{entry} of the external CA expired at {not_after}: replace it with a renewed certificate"
    )]
    GivenAuthorityEnded {
        /// The expired Secret entry, such as `peer.crt`.
        entry: String,
        /// When it expired.
        not_after: jiff::Timestamp,
    },
    /// An external CA failed validation.
    #[error("{entry} of the external CA can't be used: {problem}")]
    GivenAuthorityUnfit {
        /// The entry of the Secret that is wrong, such as `tls.key`.
        entry: String,
        /// What is wrong with it, and what to do.
        problem: String,
    },
    /// A certificate is due, and the key that would sign it can't be used.
    #[error("no {purpose} certificate can be issued while the CA is unusable; repair the CA first")]
    KeyMissing {
        /// What the certificate would be for.
        purpose: String,
    },
    /// A name is not valid in a certificate.
    #[error("{name:?} is not a valid name for a certificate; use a DNS name or an IP address")]
    InvalidName {
        /// The name as given.
        name: String,
    },
    /// A leaf without a common name would be refused by the brokers.
    #[error("a certificate needs a common name; give the user a non-empty username")]
    EmptyCommonName,
    /// A lifetime that is out of bounds.
    #[error("a leaf lifetime of {hours} h is out of bounds; use between 1h and 87600h")]
    LifetimeOutOfBounds {
        /// The lifetime as given, in whole hours.
        hours: u64,
    },
    /// The time given is outside what certificates can express.
    #[error("the time {at} is out of range for a certificate; correct the system clock")]
    TimeOutOfBounds {
        /// The time.
        at: jiff::Timestamp,
    },
    /// Key generation or signing failed.
    #[error("cannot create the {what}")]
    Issue {
        /// The item being created.
        what: String,
        /// Why it failed.
        source: rcgen::Error,
    },
}

impl PkiError {
    /// Whether an operator-managed Secret has lost a CA, which the user must restore or replace.
    #[must_use]
    pub fn is_ca_loss(&self) -> bool {
        matches!(self, Self::CaGone | Self::CaLacking { .. } | Self::AuthorityBroken { .. })
    }

    /// Whether the error concerns the user's Secret rather than an operator-managed one.
    #[must_use]
    pub fn is_external_ca_error(&self) -> bool {
        matches!(self, Self::GivenAuthorityEnded { .. } | Self::GivenAuthorityUnfit { .. })
    }
}
