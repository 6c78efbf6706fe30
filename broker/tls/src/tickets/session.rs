//! Parses the session state that rustls stores in a ticket. Pure.
//!
//! rustls has no API for this and does not guarantee the layout, so the parser accounts for every
//! byte. If the layout changes, no tickets are issued and the resumption tests fail. Cargo.toml
//! pins the rustls version for this reason.

use rustls::ProtocolVersion;
use rustls::pki_types::CertificateDer;

use crate::wire_reader::WireReader;

/// The client details stored in a ticket.
pub(super) struct Session<'a> {
    pub(super) version: ProtocolVersion,
    /// Empty if the client presented no certificate.
    pub(super) chain: Vec<CertificateDer<'a>>,
}

impl<'a> Session<'a> {
    pub(super) fn read(encoded: &'a [u8]) -> Option<Self> {
        let mut rest = WireReader(encoded);
        let _server_name = rest.optional(1)?;
        let version = ProtocolVersion::from(u16::try_from(rest.number(2)?).ok()?);
        let _suite = rest.take(2)?;
        let _secret = rest.counted(1)?;
        let _is_secret_extended = rest.take(1)?;
        let mut certificates = WireReader(rest.optional(3)?);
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
