//! Tolerant PEM parsing, with diagnostics for unusable files.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::{Error, PemObject as _};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _, Tag};
use zeroize::Zeroizing;

use crate::der::is_der;

/// The maximum file size: thousands of certificates, far more than any chain.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A PEM file does not have the expected content.
#[derive(Debug, thiserror::Error)]
#[error("{} contains no usable {what}: {reason}", path.display())]
pub struct PemFileError {
    /// The file.
    pub path: PathBuf,
    /// `certificate`, `private key` or `trust anchor`.
    pub what: &'static str,
    /// The problem and its remedy.
    pub reason: String,
}

const CERTIFICATE: &str = "certificate";
const ANCHOR: &str = "trust anchor";
const KEY: &str = "private key";

const BEGIN: &[u8] = b"-----BEGIN ";
const MARK: &[u8] = b"\xEF\xBB\xBF";

/// Converts a file to ASCII, undoing the UTF-16 and byte-order marks of Windows editors and shells.
/// Concatenated files have one mark each.
pub fn to_ascii(bytes: Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> {
    let decode = |read: fn([u8; 2]) -> u16| {
        let units = bytes[2..].as_chunks().0.iter().copied().map(read);
        let units = units.filter(|unit| *unit != 0xFEFF);
        Zeroizing::new(units.map(|unit| u8::try_from(unit).unwrap_or(b'?')).collect())
    };
    match bytes[..] {
        [0xFF, 0xFE, ..] => decode(u16::from_le_bytes),
        [0xFE, 0xFF, ..] => decode(u16::from_be_bytes),
        _ => strip_boms(&bytes),
    }
}

/// Strips byte-order marks from a UTF-8 file. DER is unchanged.
pub fn strip_boms(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    if is_der(bytes) {
        return Zeroizing::new(bytes.to_vec());
    }
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        text.extend_from_slice(line.strip_prefix(MARK).unwrap_or(line));
    }
    text
}

/// Encodes DER as a PEM block with this label.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Whether every PEM block is complete, regardless of its type.
pub fn is_complete(pem: &[u8]) -> bool {
    let lines = || pem.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii_end);
    let ends = lines().filter(|line| line.starts_with(b"-----END ") && line.ends_with(b"-----"));
    find_malformed(pem).is_none()
        && ends.count() == lines().filter(|line| line.starts_with(BEGIN)).count()
}

/// The CRLs in a PEM or concatenated DER file; `None` if one is truncated.
pub fn parse_crls(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    if !is_der(bytes) {
        let lists = CertificateRevocationListDer::pem_slice_iter(bytes);
        return lists.map(|list| list.ok().map(|der| der.to_vec())).collect();
    }
    let (mut rest, mut lists) = (bytes, Vec::new());
    while !rest.trim_ascii().is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        lists.push(rest[..rest.len() - after.len()].to_vec());
        rest = after;
    }
    Some(lists)
}

/// Finds a malformed section that the parser would silently skip. Returns its location and a
/// remedy, worded to follow the file name.
pub fn find_malformed(pem: &[u8]) -> Option<String> {
    if is_der(pem) {
        return None;
    }
    let mut is_open = false;
    for (number, whole) in (1_usize..).zip(pem.split_inclusive(|byte| *byte == b'\n')) {
        for line in whole.split(|byte| *byte == b'\r').map(<[u8]>::trim_ascii_end) {
            let is_damaged = if line.starts_with(BEGIN) {
                std::mem::replace(&mut is_open, true)
            } else if line.starts_with(b"-----END ") {
                !std::mem::take(&mut is_open) || contains(line, "-----BEGIN")
            } else {
                // A complete line of dashes is only a separator.
                let is_cut = line.contains(&b'B') || whole.ends_with(b"-");
                is_cut && !line.is_empty() && BEGIN.starts_with(line)
            };
            if is_damaged {
                return Some(format!(
                    "is truncated or malformed at line {number}: rewrite the whole file, with each \
                     -----BEGIN and -----END on its own line"
                ));
            }
        }
    }
    None
}

/// Parses one or more certificates from PEM.
pub fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemFileError> {
    Ok(parse_with_trust(path, CERTIFICATE, pem)?.into_iter().map(|(der, _)| der).collect())
}

/// Parses one or more CA certificates from PEM.
pub fn ca_certificates(
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, PemFileError> {
    let found = parse_with_trust(path, ANCHOR, pem)?;
    if found.iter().any(|(_, is_limited)| *is_limited) {
        let command =
            format!("openssl x509 -in {} -out {}", path.display(), sibling_name(path, "plain"));
        let reason = format!(
            "it has trust restrictions (TRUSTED CERTIFICATE), which are not supported: remove them \
             with `{command}`"
        );
        return Err(file_error(path, ANCHOR, reason));
    }
    Ok(found.into_iter().map(|(der, _)| der).collect())
}

fn parse_with_trust(
    path: &Path,
    what: &'static str,
    pem: &[u8],
) -> Result<Vec<(CertificateDer<'static>, bool)>, PemFileError> {
    match parse_blocks(pem).map_err(|error| file_error(path, what, describe_error(&error)))? {
        found if found.is_empty() => {
            Err(file_error(path, what, describe_wrong_content(path, what, pem)))
        }
        found => Ok(found),
    }
}

/// Parses the certificates in PEM, each with whether it has OpenSSL trust restrictions. Also
/// accepts OpenSSL's other labels. Source: openssl-format-options(1), openssl-x509(1).
///
/// # Errors
/// A block is damaged.
pub fn parse_blocks(pem: &[u8]) -> Result<Vec<(CertificateDer<'static>, bool)>, Error> {
    let text = normalize_labels(pem);
    CertificateDer::pem_slice_iter(&text).map(|der| der.map(strip_trust_settings)).collect()
}

fn normalize_labels(pem: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut text = Zeroizing::new(Vec::with_capacity(pem.len()));
    for line in pem.split_inclusive(|byte| *byte == b'\n') {
        let label =
            ["TRUSTED CERTIFICATE-----", "X509 CERTIFICATE-----"].iter().find_map(|label| {
                let at = line.windows(label.len()).position(|part| part == label.as_bytes())?;
                line.starts_with(b"-----").then_some((at, label.len()))
            });
        match label {
            None => text.extend_from_slice(line),
            Some((at, length)) => {
                text.extend_from_slice(&line[..at]);
                text.extend_from_slice(b"CERTIFICATE-----");
                text.extend_from_slice(&line[at + length..]);
            }
        }
    }
    text
}

/// Strips OpenSSL's trailing trust settings, and returns whether they restrict the certificate.
fn strip_trust_settings(der: CertificateDer<'static>) -> (CertificateDer<'static>, bool) {
    let Ok((behind, _)) = Any::from_der(&der) else { return (der, false) };
    let Ok(([], settings)) = Any::from_der(behind) else { return (der, false) };
    // The trusted purposes and the rejected purposes (tag [0]) come first.
    let first = Any::from_der(settings.data).ok().map(|(_, first)| first.header.tag());
    let is_limited = first.is_some_and(|tag| tag == Tag::Sequence || tag == Tag(0));
    let certificate = der[..der.len() - behind.len()].to_vec();
    (certificate.into(), is_limited)
}

/// Parses a private key from PEM.
pub fn private_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, PemFileError> {
    let is_encrypted = contains(pem, "ENCRYPTED PRIVATE KEY-----") || contains(pem, "4,ENCRYPTED");
    if is_encrypted {
        let command =
            format!("openssl pkey -in {} -out {}", path.display(), sibling_name(path, "plain"));
        let reason = format!(
            "it is encrypted, and passphrases are not supported: decrypt it with `{command}`, and \
             use that file"
        );
        return Err(file_error(path, KEY, reason));
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| match error {
        Error::NoItemsFound => file_error(path, KEY, describe_wrong_content(path, KEY, pem)),
        other => file_error(path, KEY, describe_error(&other)),
    })
}

fn file_error(path: &Path, what: &'static str, reason: String) -> PemFileError {
    PemFileError { path: path.to_owned(), what, reason }
}

/// Describes a PEM parse error and its remedy.
fn describe_error(error: &Error) -> String {
    match error {
        Error::MissingSectionEnd { .. } | Error::IllegalSectionStart { .. } => {
            "it is truncated (a -----BEGIN or -----END line is incomplete or missing): rewrite the \
             whole file"
                .to_owned()
        }
        _ => "it is malformed (a block is not valid base64): rewrite the whole file".to_owned(),
    }
}

fn contains(pem: &[u8], text: &str) -> bool {
    pem.windows(text.len()).any(|part| part == text.as_bytes())
}

/// A sibling file name, for the output of a suggested command.
fn sibling_name(path: &Path, kind: &str) -> String {
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    let new: PathBuf = path.with_extension(format!("{kind}.{extension}"));
    new.display().to_string().trim_end_matches('.').to_owned()
}

/// Describes the content found in place of `what`, and the remedy.
fn describe_wrong_content(path: &Path, what: &'static str, pem: &[u8]) -> String {
    if pem.trim_ascii().is_empty() {
        return "it is empty: rewrite the whole file".to_owned();
    }
    let labels = labels(pem);
    let has = |kind: &str| labels.iter().any(|label| label.ends_with(kind));
    if labels.is_empty() {
        return diagnose_unlabelled(path, what, pem);
    }
    if what == KEY && has("DSA PRIVATE KEY") {
        return format!("DSA keys can't be used: {}", crate::key::USABLE);
    }
    if (what == KEY && has("CERTIFICATE")) || (what == CERTIFICATE && has("PRIVATE KEY")) {
        return format!(
            "it contains a {} instead: are certfile and keyfile (server_certificate, server_key) swapped?",
            if what == KEY { CERTIFICATE } else { KEY }
        );
    }
    if has("CERTIFICATE REQUEST") {
        return "it contains a certificate signing request: have a CA sign it, and use the issued \
            certificate"
            .to_owned();
    }
    if has("PKCS7") {
        let new = sibling_name(path, "pem");
        return format!(
            "it is in PKCS #7 format: convert it with `openssl pkcs7 -print_certs -in {} -out {new}`",
            path.display()
        );
    }
    format!("it contains {} instead", labels.join(", "))
}

fn labels(pem: &[u8]) -> Vec<String> {
    let lines = pem.split(|byte| matches!(byte, b'\n' | b'\r'));
    let labels = lines.filter_map(|line| line.strip_prefix(b"-----BEGIN ")?.strip_suffix(b"-----"));
    labels.map(|label| String::from_utf8_lossy(label).into_owned()).collect()
}

/// Diagnoses a file without PEM labels, which may be DER.
fn diagnose_unlabelled(path: &Path, what: &'static str, pem: &[u8]) -> String {
    if !matches!(Any::from_der(pem), Ok((_, any)) if any.header.tag() == Tag::Sequence) {
        return "it is not a PEM file: no line starts with -----BEGIN".to_owned();
    }
    let command = match what {
        KEY => "openssl pkey",
        _ => "openssl x509",
    };
    format!(
        "it is in DER format: convert it to PEM with `{command} -inform der -in {} -out {}`, or \
         with `openssl pkcs12 -nodes` if it is a .p12 or .pfx file",
        path.display(),
        sibling_name(path, "pem")
    )
}
