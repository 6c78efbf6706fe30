//! Revoked keys, for which no new certificates are issued. Pure.
//!
//! A key is stored as a list entry under a reserved issuer. Every broker that supports the list
//! therefore stores it, but no handshake or CRL matches it.

use crate::entry::{Reason, Revocation};
use crate::id::{IssuerId, digest};
use crate::serial::Serial;

const KEY_BYTES: usize = 10;
/// The prefix of a serial number that embeds a key ID.
const SERIAL_MARK: [u8; 2] = [0x4b, 0xe9];
/// The length of the random suffix, which fills the 20 bytes that RFC 5280 allows.
const RANDOM_BYTES: usize = 8;

/// The first 10 bytes of the SHA-256 of a public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId([u8; KEY_BYTES]);

impl KeyId {
    /// The key with this `SubjectPublicKeyInfo` in DER.
    pub fn of(public_key: &[u8]) -> Self {
        Self(digest(public_key))
    }

    /// The key ID of a DER certificate; `None` if it is malformed.
    pub fn of_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        Some(Self::of(certificate.public_key().raw))
    }

    /// A serial number that embeds this key ID. Revoking it also revokes the key, so the issuer
    /// needs no record of issued certificates.
    pub fn serial(self, random: [u8; RANDOM_BYTES]) -> Serial {
        Serial::from_valid_bytes(&[&SERIAL_MARK[..], &self.0, &random].concat())
    }

    pub(crate) fn in_serial(serial: &Serial) -> Option<Self> {
        let (key, random) = serial.as_bytes().strip_prefix(&SERIAL_MARK)?.split_first_chunk()?;
        (random.len() == RANDOM_BYTES).then_some(Self(*key))
    }

    /// The key's entry. It never expires, because keys do not.
    pub fn entry(self, reason: Reason) -> Revocation {
        let entry = Revocation::of_serial(Serial::from_valid_bytes(&self.0), reason);
        Revocation { issuer: Some(IssuerId::OF_KEYS), ..entry }
    }
}
