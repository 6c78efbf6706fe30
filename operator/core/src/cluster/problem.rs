//! A problem with a spec that only the operator can see. Pure data.

use operator_api::latest::MqttCluster;

/// Why a spec, although well-formed, can't be acted upon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemReason {
    /// A field can't be decoded.
    Unreadable,
    /// A Secret that the spec names is not there.
    SecretMissing,
    /// A Secret lacks an entry that the spec needs.
    SecretIncomplete,
    /// A Secret holds a certificate that brokers can't show.
    CertificateUnusable,
    /// cert-manager can't issue a certificate.
    CertificateNotIssued,
    /// cert-manager has not issued a certificate yet.
    CertificatePending,
    /// Some fields wait for an upgrade of the brokers.
    BrokersTooOld,
    /// `podTemplate` can't be merged.
    InvalidPodTemplate,
    /// The brokers would refuse the configuration.
    InvalidConfiguration,
    /// A value is outside of what the schema should have held it to.
    InvalidValue,
    /// The version can't form a cluster with the running one.
    VersionSkipRefused,
    /// The version can't read the cluster's data.
    DowngradeRefused,
    /// The image failed in another cluster.
    ImageFailedElsewhere,
}

impl ProblemReason {
    /// Whether only an edit of the spec ends it. The others wait for another object.
    #[must_use]
    pub fn needs_edit(self) -> bool {
        matches!(
            self,
            Self::InvalidPodTemplate
                | Self::InvalidConfiguration
                | Self::InvalidValue
                | Self::Unreadable
                | Self::VersionSkipRefused
                | Self::DowngradeRefused
        )
    }

    /// The reason of a condition.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreadable => "Unreadable",
            Self::SecretMissing => "SecretMissing",
            Self::SecretIncomplete => "SecretIncomplete",
            Self::CertificateUnusable => "CertificateUnusable",
            Self::CertificateNotIssued => "CertificateNotIssued",
            Self::CertificatePending => "CertificatePending",
            Self::BrokersTooOld => "BrokersTooOld",
            Self::InvalidPodTemplate => "InvalidPodTemplate",
            Self::InvalidConfiguration => "InvalidConfiguration",
            Self::InvalidValue => "InvalidValue",
            Self::VersionSkipRefused => "VersionSkipRefused",
            Self::DowngradeRefused => "DowngradeRefused",
            Self::ImageFailedElsewhere => "ImageFailedElsewhere",
        }
    }
}

/// A problem with a spec, and what to change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// What sort it is.
    pub reason: ProblemReason,
    /// What to change.
    pub message: String,
}

impl Problem {
    /// The problem of a cluster whose spec is [unreadable](crate::decode).
    pub fn unreadable(cluster: &MqttCluster) -> Option<Self> {
        Some(Self::new(ProblemReason::Unreadable, crate::decode::unreadable(&cluster.metadata)?))
    }

    /// A problem.
    pub fn new(reason: ProblemReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}
