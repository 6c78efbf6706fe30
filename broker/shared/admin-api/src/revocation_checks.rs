//! What a broker says of other CAs' revocation lists, and of OCSP.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One file or URL of revocation lists, one responder, or one staple.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RevocationCheck {
    /// `list`, `ocsp` or `staple`.
    pub check: String,
    /// Whose it is: `tls`, `listener NAME` or `source NAME`.
    pub scope: String,
    /// The file, the URL without its query, or the subject of the stapled certificate.
    pub origin: String,
    /// The certificates that it names as revoked.
    pub revoked: u64,
    /// When what is in use runs out, Unix seconds; `None`: never, or nothing is in use.
    pub next_update: Option<i64>,
    /// What is out of date or missing, and what follows for clients; `None`: it is current.
    pub stale: Option<String>,
    /// Why the latest attempt to refresh it failed; `None` after a success.
    pub failure: Option<String>,
}
