//! DER helpers that the libraries lack: other key formats, and exact issuer names. Pure.

use broker_certificates::der::element;
use rcgen::{KeyPair, SigningKey as _};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _};
use zeroize::Zeroizing;

const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
/// The contents of an AlgorithmIdentifier. Spec: RFC 8017 appendix A.1, RFC 5480 section 2.1.1.
const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
const P256: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";

/// A certificate as PEM.
pub(crate) fn certificate_pem(der: &[u8]) -> String {
    broker_certificates::pem::encode("CERTIFICATE", der)
}

/// Reads a key as PKCS#8, or as PKCS#1 or SEC 1, which cert-manager writes by default; PEM or DER.
pub(crate) fn parse_private_key(content: &[u8]) -> Option<KeyPair> {
    let key = PrivateKeyDer::from_pem_slice(content).ok();
    let key = Zeroizing::new(key.or_else(|| PrivateKeyDer::try_from(content.to_vec()).ok())?);
    let read = |der: &[u8]| KeyPair::try_from(&PrivatePkcs8KeyDer::from(der)).ok();
    let wrapped = |algorithm: &[u8]| {
        let version = vec![0x02, 0x01, 0x00];
        let parts =
            [version, element(SEQUENCE, algorithm), element(OCTET_STRING, key.secret_der())];
        let parts = Zeroizing::new(parts);
        read(&Zeroizing::new(element(SEQUENCE, &Zeroizing::new(parts.concat()))))
    };
    match &*key {
        PrivateKeyDer::Pkcs1(_) => wrapped(RSA),
        PrivateKeyDer::Sec1(_) => wrapped(P256).or_else(|| wrapped(P384)),
        _ => read(key.secret_der()),
    }
}

/// Signs a certificate again with `issuer` as its issuer's name. rcgen keeps one attribute of each
/// type, and so can't write a name such as `DC=com, DC=example, CN=Plant CA`.
pub(crate) fn resign_with_issuer(
    certificate: &[u8],
    issuer: &[u8],
    key: &KeyPair,
) -> Option<Vec<u8>> {
    let [signed, algorithm, _] = sequence_elements(certificate)?[..] else { return None };
    let mut fields = sequence_elements(signed)?;
    // Version, serial number and algorithm come first. Spec: RFC 5280 section 4.1.
    *fields.get_mut(3)? = issuer;
    let signed = element(SEQUENCE, &fields.concat());
    let signature = [vec![0], key.sign(&signed).ok()?].concat();
    Some(element(SEQUENCE, &[signed, algorithm.to_vec(), element(BIT_STRING, &signature)].concat()))
}

/// The elements of a sequence, each with its header.
fn sequence_elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        found.push(rest.get(..rest.len() - after.len())?);
        rest = after;
    }
    Some(found)
}
