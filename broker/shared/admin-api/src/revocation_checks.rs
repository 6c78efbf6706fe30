//! The status of external CRLs and OCSP checks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The status of one CRL file or URL, OCSP responder or OCSP staple.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RevocationCheck {
    /// `list`, `ocsp` or `staple`.
    pub check: String,
    /// Where the check is configured: `tls`, `listener NAME` or `source NAME`.
    pub scope: String,
    /// The file, the URL without its query, or the subject of the stapled certificate.
    pub origin: String,
    /// The number of certificates reported as revoked.
    pub revoked: u64,
    /// When the loaded data expires, in Unix seconds; `null` if it never does or none is loaded.
    pub next_update: Option<i64>,
    /// Describes stale or missing data and the impact on clients; `null` if up to date.
    pub stale: Option<String>,
    /// Why the last refresh failed; `null` after a success.
    pub failure: Option<String>,
}
