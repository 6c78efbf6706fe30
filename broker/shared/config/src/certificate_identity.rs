//! Which name in a client certificate is the user name. Pure.

use serde::{Deserialize, Serialize};

use crate::CertificateUsername;

/// Selects the user name among the names of a client certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateIdentity {
    /// The kind of name. If the certificate has several, the first that matches `pattern` is used.
    pub field: CertificateField,
    /// The form of the name, with one `*` for the part that becomes the user name, such as
    /// `spiffe://example.org/device/*`. Default: `*`, the whole name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
}

/// A kind of name in a certificate.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateField {
    /// A Common Name of the subject.
    #[default]
    CommonName,
    /// The same, starting with the last, which is the most specific in Active Directory.
    LastCommonName,
    /// A DNS name in the Subject Alternative Name, in lower case.
    Dns,
    /// A URI in the Subject Alternative Name, such as a SPIFFE ID.
    Uri,
    /// An email address in the Subject Alternative Name, with its domain in lower case.
    Email,
}

impl CertificateIdentity {
    /// What to change, if it is invalid or contradicts `username`.
    pub(crate) fn advice(&self, username: CertificateUsername) -> Option<&'static str> {
        if username == CertificateUsername::Subject {
            return Some("the user name is also set to the whole subject; remove one of the two");
        }
        let is_valid = self.pattern.as_ref().is_none_or(|it| it.matches('*').count() == 1);
        (!is_valid).then_some("put exactly one * into its pattern, where the user name is")
    }
}
