//! Reads the session that rustls puts into a ticket. Pure.
//!
//! rustls has no function for this, and does not promise the layout. So every byte must be accounted
//! for. With another layout no ticket is issued, and the tests of resumption fail. Cargo.toml pins the
//! version of rustls for this.

use rustls::ProtocolVersion;
use rustls::pki_types::CertificateDer;

/// What a ticket says of its client.
pub(super) struct Session<'a> {
    pub(super) version: ProtocolVersion,
    /// Empty: the client showed no certificate.
    pub(super) chain: Vec<CertificateDer<'a>>,
}

impl<'a> Session<'a> {
    pub(super) fn read(encoded: &'a [u8]) -> Option<Self> {
        let mut rest = Rest(encoded);
        let _server_name = rest.optional(1)?;
        let version = ProtocolVersion::from(u16::try_from(rest.number(2)?).ok()?);
        let _suite = rest.take(2)?;
        let _secret = rest.counted(1)?;
        let _is_secret_extended = rest.take(1)?;
        let mut certificates = Rest(rest.optional(3)?);
        let _protocol = rest.optional(1)?;
        let _application_data = rest.counted(2)?;
        let _time_and_age_offset = rest.take(8 + 4)?;
        let mut chain = Vec::new();
        while !certificates.0.is_empty() {
            chain.push(CertificateDer::from(certificates.counted(3)?));
        }
        rest.0.is_empty().then_some(Self { version, chain })
    }
}

/// What is not read yet.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    /// Bytes behind their length.
    fn counted(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }

    /// The same behind a flag; empty without it.
    fn optional(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        match self.number(1)? {
            0 => Some(&[]),
            1 => self.counted(length_bytes),
            _ => None,
        }
    }
}
