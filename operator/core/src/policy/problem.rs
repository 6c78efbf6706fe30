//! Object errors, each with a condition reason and message. Pure data.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// An error in an object, and its remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The reason of the condition.
    pub reason: ProblemReason,
    /// The condition message: the field, the error and the remedy.
    pub message: String,
}

impl From<&Problem> for super::Enforcement {
    fn from(problem: &Problem) -> Self {
        Self::Pending { reason: problem.reason.as_str(), message: problem.message.clone() }
    }
}

impl Problem {
    pub(crate) fn new(reason: ProblemReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// The problem of an object whose spec is [unreadable](crate::lenient_decode).
    pub fn unreadable(metadata: &ObjectMeta) -> Option<Self> {
        Some(Self::new(ProblemReason::Unreadable, crate::lenient_decode::unreadable(metadata)?))
    }

    /// The object refers to a cluster that does not exist.
    pub fn unknown_cluster(namespace: &str, cluster: &str) -> Self {
        let message = format!(
            "spec.clusterRef: the operator finds no MqttCluster {cluster:?} in namespace \
             {namespace}; create it or correct the reference"
        );
        Self::new(ProblemReason::UnknownCluster, message)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason.as_str(), self.message)
    }
}

/// The kind of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemReason {
    /// A field of the spec can't be decoded.
    Unreadable,
    /// The cluster does not exist.
    UnknownCluster,
    /// The cluster does not admit the object's namespace.
    NamespaceNotAllowed,
    /// A topic is outside the prefixes of the object's namespace.
    TopicNotAllowed,
    /// Another, older MqttUser has the username.
    UsernameTaken,
    /// Another writer, such as dynamic security, has a record of the name.
    OwnedByAnother,
    /// The username is invalid.
    InvalidUsername,
    /// A client ID is invalid.
    InvalidClientId,
    /// A group name is invalid.
    InvalidGroup,
    /// A quota is invalid.
    InvalidQuota,
    /// The credential does not exist yet.
    CredentialsMissing,
    /// The cluster does not offer the user's issuer.
    IssuerNotOffered,
    /// cert-manager can't issue the user's certificate.
    CertificateNotIssued,
    /// cert-manager has not issued it yet.
    CertificatePending,
    /// A subject sets no selector, or more than one.
    InvalidSubject,
    /// A rule is invalid.
    InvalidRule,
    /// A topic filter is invalid.
    InvalidTopic,
    /// A declared object's ConfigMap does not exist.
    ConfigMapMissing,
    /// Such a ConfigMap lacks an entry.
    ConfigMapIncomplete,
    /// A field of a declared object is wrong.
    InvalidSpec,
    /// The Secret of a sink or bridge does not exist.
    SecretMissing,
    /// Such a Secret lacks an entry.
    SecretIncomplete,
    /// The cluster has too many integrations, or their Secrets are too large.
    LimitReached,
    /// An input is not available yet.
    Propagating,
    /// A reason that a declared kind defines in its own module.
    OfKind(&'static str, Remedy),
}

/// What resolves a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Remedy {
    /// An edit of the object, which is `Stalled` until then.
    Edit,
    /// A change to another object or server.
    External,
    /// Another object, such as "a schema", which may in turn wait for this one.
    Dependency(&'static str),
    /// The end of a check that is in progress.
    Wait,
}

impl ProblemReason {
    /// Whether only an edit of the object resolves it, rather than another object in the same
    /// commit.
    pub const fn needs_edit(self) -> bool {
        matches!(
            self,
            Self::InvalidUsername
                | Self::InvalidClientId
                | Self::InvalidGroup
                | Self::InvalidQuota
                | Self::InvalidSubject
                | Self::InvalidRule
                | Self::InvalidTopic
                | Self::InvalidSpec
                | Self::Unreadable
                | Self::OfKind(_, Remedy::Edit)
        )
    }

    /// The condition reason.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unreadable => "Unreadable",
            Self::UnknownCluster => "UnknownCluster",
            Self::NamespaceNotAllowed => "NamespaceNotAllowed",
            Self::TopicNotAllowed => "TopicNotAllowed",
            Self::UsernameTaken => "UsernameTaken",
            Self::OwnedByAnother => "OwnedByAnother",
            Self::InvalidUsername => "InvalidUsername",
            Self::InvalidClientId => "InvalidClientId",
            Self::InvalidGroup => "InvalidGroup",
            Self::InvalidQuota => "InvalidQuota",
            Self::CredentialsMissing => "CredentialsMissing",
            Self::IssuerNotOffered => "IssuerNotOffered",
            Self::CertificateNotIssued => "CertificateNotIssued",
            Self::CertificatePending => "CertificatePending",
            Self::InvalidSubject => "InvalidSubject",
            Self::InvalidRule => "InvalidRule",
            Self::InvalidTopic => "InvalidTopic",
            Self::ConfigMapMissing => "ConfigMapMissing",
            Self::ConfigMapIncomplete => "ConfigMapIncomplete",
            Self::InvalidSpec => "InvalidSpec",
            Self::SecretMissing => "SecretMissing",
            Self::SecretIncomplete => "SecretIncomplete",
            Self::LimitReached => "LimitReached",
            Self::Propagating => "Propagating",
            Self::OfKind(reason, _) => reason,
        }
    }
}
