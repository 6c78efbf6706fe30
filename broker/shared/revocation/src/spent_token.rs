//! The record of a single-use enrolment token that has been used. Pure.

use broker_policy::records::Kind;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::id::digest;

/// How long a device may retry after losing the response.
const REPEAT_WITHIN_SECONDS: i64 = 3_600;

/// The record `spent-token/DIGEST`. It contains no device name, so it is not personal data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpentToken {
    /// The token's SHA-256 in hexadecimal.
    token: String,
    /// A digest of the name and the key that it was used for.
    request: String,
    /// Unix seconds.
    at: i64,
}

impl SpentToken {
    /// A use of the token with this SHA-256, for a name and a public key, at the Unix second `now`.
    pub fn new(token: &[u8; 32], name: &str, public_key: &[u8], now: i64) -> Self {
        let request: [u8; 16] = digest(&[name.as_bytes(), &[0], public_key].concat());
        Self { token: HEXLOWER.encode(token), request: HEXLOWER.encode(&request), at: now }
    }

    /// Whether this is a permitted retry of the `first` use.
    pub fn is_retry_of(&self, first: &Self) -> bool {
        self.request == first.request && self.at.saturating_sub(first.at) < REPEAT_WITHIN_SECONDS
    }
}

impl Kind for SpentToken {
    const KIND: &'static str = "spent-token";

    fn name(&self) -> &str {
        &self.token
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}
