//! Cluster spec errors that CRD validation cannot detect. Pure data.

use operator_api::MqttCluster;

/// Why a well-formed spec cannot be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemReason {
    /// A field can't be decoded.
    Unreadable,
    /// A referenced Secret does not exist.
    SecretMissing,
    /// A Secret lacks an entry that the spec needs.
    SecretIncomplete,
    /// The API server's ServiceAccount signing keys cannot be read.
    SigningKeysUnavailable,
    /// The installed CRDs lack fields of this operator.
    CrdsOutdated,
    /// A Secret contains a certificate that brokers cannot serve.
    CertificateUnusable,
    /// cert-manager can't issue a certificate.
    CertificateNotIssued,
    /// cert-manager has not issued a certificate yet.
    CertificatePending,
    /// The cluster is older than the previous release.
    BrokersTooOld,
    /// `podTemplate` can't be merged.
    InvalidPodTemplate,
    /// The brokers would refuse the configuration.
    InvalidConfiguration,
    /// A value is invalid, although the CRD schema should have rejected it.
    InvalidValue,
    /// The version can't form a cluster with the running one.
    VersionSkipRefused,
    /// The version can't read the cluster's data.
    DowngradeRefused,
    /// The image failed in another cluster.
    ImageFailedElsewhere,
}

impl ProblemReason {
    /// Whether only a spec edit resolves the problem, rather than a change to another object.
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
                | Self::BrokersTooOld
        )
    }

    /// The reason of a condition.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreadable => "Unreadable",
            Self::SecretMissing => "SecretMissing",
            Self::SecretIncomplete => "SecretIncomplete",
            Self::SigningKeysUnavailable => "SigningKeysUnavailable",
            Self::CrdsOutdated => "CrdsOutdated",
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
    /// The condition reason.
    pub reason: ProblemReason,
    /// What to change.
    pub message: String,
}

impl Problem {
    /// The problem of a cluster whose spec is [unreadable](crate::lenient_decode).
    pub fn unreadable(cluster: &MqttCluster) -> Option<Self> {
        Some(Self::new(
            ProblemReason::Unreadable,
            crate::lenient_decode::unreadable(&cluster.metadata)?,
        ))
    }

    /// A problem.
    pub fn new(reason: ProblemReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}
