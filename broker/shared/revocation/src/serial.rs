//! Serial numbers of certificates. Pure.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Longest serial number. RFC 5280 section 4.1.2.2 allows 20 bytes, and some CAs exceed that.
const BYTES_MAX: usize = 64;
/// Serial numbers of at least this length are assumed to be random and unique across CAs.
const UNIQUE_BYTES_MIN: usize = 8;

/// A serial number without leading zeros. Its text is lower-case hexadecimal.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct Serial(Box<[u8]>);

impl Serial {
    /// Creates a serial number from big-endian bytes.
    ///
    /// # Errors
    /// The input is empty or longer than 64 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        match strip_leading_zeros(bytes) {
            bytes if (1..=BYTES_MAX).contains(&bytes.len()) => Ok(Self(bytes.into())),
            _ => Err(format!("a serial number must have 1 to {BYTES_MAX} bytes")),
        }
    }

    /// Creates a serial number from 1 to 64 big-endian bytes.
    pub(crate) fn from_valid_bytes(bytes: &[u8]) -> Self {
        Self(strip_leading_zeros(bytes).into())
    }

    /// The big-endian bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether it is long enough to identify a certificate without its issuer.
    pub fn is_unique(&self) -> bool {
        self.0.len() >= UNIQUE_BYTES_MIN
    }
}

/// The bytes without leading zeros. The number 0 keeps one.
pub(crate) fn strip_leading_zeros(mut bytes: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = bytes
        && !rest.is_empty()
    {
        bytes = rest;
    }
    bytes
}

impl FromStr for Serial {
    type Err = String;

    /// Accepts `4f0a`, `4F:0A`, `4f 0a`, `4f-0a`, `0x4F0A` and OpenSSL's `serial=4F0A`.
    fn from_str(text: &str) -> Result<Self, String> {
        let bare = text.trim();
        let bare = bare.strip_prefix("serial=").unwrap_or(bare);
        let bare = bare.strip_prefix("0x").or_else(|| bare.strip_prefix("0X")).unwrap_or(bare);
        let digits = bare.chars().filter(|c| !matches!(c, ':' | '-') && !c.is_whitespace());
        let digits: Option<Vec<u8>> = digits.map(|c| Some(c.to_digit(16)? as u8)).collect();
        let digits =
            digits.ok_or("a serial number must be hexadecimal, such as 4f0a… or 4F:0A:…")?;
        let pairs = digits.rchunks(2).rev();
        let bytes: Vec<u8> =
            pairs.map(|pair| pair.iter().fold(0, |sum, d| (sum << 4) | d)).collect();
        Self::from_bytes(&bytes)
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl TryFrom<String> for Serial {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Serial> for String {
    fn from(serial: Serial) -> Self {
        serial.to_string()
    }
}
