//! Revoked keys, which get no further certificate. Pure.
//!
//! A key is an entry of the list under an issuer that no certificate has. So every broker that keeps
//! the list stores it, and no handshake or CRL matches it.

use crate::entry::{Reason, Revocation};
use crate::id::{IssuerId, digest};
use crate::serial::Serial;

const KEY_BYTES: usize = 10;
/// Begins a serial number that names its certificate's key.
const SERIAL_MARK: [u8; 2] = [0x4b, 0xe9];
/// The random end of such a serial number. With it, it has the 20 bytes that RFC 5280 allows.
const RANDOM_BYTES: usize = 8;

/// The first 10 bytes of the SHA-256 of a public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId([u8; KEY_BYTES]);

impl KeyId {
    /// The key with this `SubjectPublicKeyInfo` in DER.
    pub fn of(public_key: &[u8]) -> Self {
        Self(digest(public_key))
    }

    /// The key of a certificate in DER; `None` if it is no certificate.
    pub fn of_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        Some(Self::of(certificate.public_key().raw))
    }

    /// A serial number for a certificate of this key. To revoke that number revokes the key too, so
    /// its issuer need not remember what it has signed.
    pub fn serial(self, random: [u8; RANDOM_BYTES]) -> Serial {
        Serial::of_short(&[&SERIAL_MARK[..], &self.0, &random].concat())
    }

    pub(crate) fn in_serial(serial: &Serial) -> Option<Self> {
        let (key, random) = serial.as_bytes().strip_prefix(&SERIAL_MARK)?.split_first_chunk()?;
        (random.len() == RANDOM_BYTES).then_some(Self(*key))
    }

    /// The key's entry. It has no end, because a key has none.
    pub fn entry(self, reason: Reason) -> Revocation {
        let entry = Revocation::of_serial(Serial::of_short(&self.0), reason);
        Revocation { issuer: Some(IssuerId::OF_KEYS), ..entry }
    }
}
