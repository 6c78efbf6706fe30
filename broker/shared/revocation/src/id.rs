//! Certificate IDs, derived from the issuer name and serial number. Pure.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use x509_parser::asn1_rs::{Any, Class, FromDer as _};

use crate::serial::strip_leading_zeros;
use crate::shard::SHARD_COUNT;

/// The first 8 bytes of the SHA-256 of an issuer's name in DER. Its text is 16 hexadecimal digits.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct IssuerId(u64);

impl IssuerId {
    /// Matches any issuer in a [`CertificateId`].
    const ANY: Self = Self(0);
    /// Marks the entries that are keys.
    pub(crate) const OF_KEYS: Self = Self(u64::MAX);

    /// The issuer with this name: the whole DER element, with its tag and length.
    pub fn of_name(name: &[u8]) -> Self {
        Self(u64::from_be_bytes(digest(name)))
    }
}

impl fmt::Display for IssuerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for IssuerId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
        let issuer = number.map(Self).filter(|issuer| *issuer != Self::ANY);
        issuer.ok_or("an issuer must be the first 16 hexadecimal digits of the SHA-256 of its name")
    }
}

impl TryFrom<String> for IssuerId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<IssuerId> for String {
    fn from(issuer: IssuerId) -> Self {
        issuer.to_string()
    }
}

/// Digests of a certificate's issuer and serial number: 24 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CertificateId {
    serial: [u8; 16],
    issuer: IssuerId,
}

impl CertificateId {
    /// The ID for a big-endian serial number, ignoring leading zeros. Without an issuer, it matches
    /// that number from any issuer.
    pub fn new(issuer: Option<IssuerId>, serial: &[u8]) -> Self {
        Self {
            serial: digest(strip_leading_zeros(serial)),
            issuer: issuer.unwrap_or(IssuerId::ANY),
        }
    }

    /// The ID of a DER certificate; `None` if it is malformed. Parses only the first fields,
    /// because a broker calls this for every connection when the list changes.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        // Source: RFC 5280 section 4.1.
        let (_, whole) = Any::from_der(certificate).ok()?;
        let (_, signed) = Any::from_der(whole.data).ok()?;
        let (mut rest, mut serial) = Any::from_der(signed.data).ok()?;
        if serial.class() == Class::ContextSpecific {
            // Skip the version field.
            (rest, serial) = Any::from_der(rest).ok()?;
        }
        let (from_issuer, _algorithm) = Any::from_der(rest).ok()?;
        let (behind_issuer, _) = Any::from_der(from_issuer).ok()?;
        let name = from_issuer.get(..from_issuer.len() - behind_issuer.len())?;
        Some(Self::new(Some(IssuerId::of_name(name)), serial.data))
    }

    /// The same serial number from any issuer.
    #[must_use]
    pub const fn of_any_issuer(self) -> Self {
        Self { serial: self.serial, issuer: IssuerId::ANY }
    }

    /// Whether it identifies a key rather than a certificate.
    pub fn is_key(&self) -> bool {
        self.issuer == IssuerId::OF_KEYS
    }

    /// The number of its shard, which does not depend on the issuer.
    pub fn shard(&self) -> usize {
        usize::from(u16::from_be_bytes([self.serial[0], self.serial[1]])) % SHARD_COUNT
    }
}

/// The first bytes of the SHA-256.
pub(crate) fn digest<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let whole = Sha256::digest(bytes);
    std::array::from_fn(|at| whole[at])
}
