//! Encodes EST responses as certificates-only CMS messages. Pure.
//!
//! Spec: RFC 7030 section 4.1.3, RFC 5652 section 5.1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_certificates::der::element;
use rustls::pki_types::CertificateDer;

const INTEGER: u8 = 0x02;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const CONTEXT_0: u8 = 0xA0;

/// 1.2.840.113549.1.7.1.
const DATA: [u8; 9] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x07, 0x01];
/// 1.2.840.113549.1.7.2.
const SIGNED_DATA: [u8; 9] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x07, 0x02];

/// Input bytes per 64-character line. OpenSSL rejects long lines by default.
const LINE_BYTES: usize = 48;

/// The message in base64.
pub(super) fn certs_only(certificates: &[CertificateDer<'_>]) -> String {
    let certificates: Vec<&[u8]> = certificates.iter().map(|der| &der[..]).collect();
    let signed_data = [
        element(INTEGER, &[1]),
        element(SET, &[]),
        element(SEQUENCE, &element(OBJECT_IDENTIFIER, &DATA)),
        element(CONTEXT_0, &certificates.concat()),
        element(SET, &[]),
    ];
    let content = element(CONTEXT_0, &element(SEQUENCE, &signed_data.concat()));
    let message = element(SEQUENCE, &[element(OBJECT_IDENTIFIER, &SIGNED_DATA), content].concat());
    message.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect()
}
