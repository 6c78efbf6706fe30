//! Settings that derive the username from a client certificate. Pure.

use serde::{Deserialize, Serialize};

use crate::CertificateUsername;

/// Selects the client certificate field used as the username.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateIdentity {
    /// The certificate field. Of several values, the first that matches `pattern` is used.
    pub field: CertificateField,
    /// A pattern with one `*` that captures the username, such as `spiffe://example.org/device/*`;
    /// default: `*`, the whole value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
}

/// A certificate field that contains a name.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateField {
    /// A Common Name of the subject.
    #[default]
    CommonName,
    /// A Common Name, searching from the last, which is the most specific in Active Directory.
    LastCommonName,
    /// All Common Names, joined with commas as in EMQX.
    AllCommonNames,
    /// A DNS name in the Subject Alternative Name, in lower case.
    Dns,
    /// A URI in the Subject Alternative Name, such as a SPIFFE ID.
    Uri,
    /// An email address in the Subject Alternative Name, with its domain in lower case.
    Email,
}

impl CertificateIdentity {
    /// Returns an error message if the setting is invalid or conflicts with `username`.
    pub(crate) fn validation_error(&self, username: CertificateUsername) -> Option<&'static str> {
        if username == CertificateUsername::Subject {
            return Some("the username is also set to the whole subject; remove one of the two");
        }
        let is_valid = self.pattern.as_ref().is_none_or(|it| it.matches('*').count() == 1);
        (!is_valid).then_some("the pattern must contain exactly one *, which captures the username")
    }
}
