//! What PEM files hold, as people save them, and what is wrong with one that can't be used.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::{Error, PemObject as _};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _, Tag};
use zeroize::Zeroizing;

use crate::der::is_der;

/// Longest file read: thousands of certificates, far above any chain.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A file does not hold what it should.
#[derive(Debug, thiserror::Error)]
#[error("{} holds no usable {what}: {reason}", path.display())]
pub struct Unusable {
    /// The file.
    pub path: PathBuf,
    /// `certificate`, `private key` or `trust anchor`.
    pub what: &'static str,
    /// What it holds instead, and what to do.
    pub reason: String,
}

const CERTIFICATE: &str = "certificate";
const ANCHOR: &str = "trust anchor";
const KEY: &str = "private key";

const BEGIN: &[u8] = b"-----BEGIN ";
const MARK: &[u8] = b"\xEF\xBB\xBF";

/// A file's bytes as ASCII: without byte-order marks, and not in UTF-16, as editors and shells of Windows
/// write them. Files that were joined have a mark each.
pub fn plain(bytes: Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> {
    let decode = |read: fn([u8; 2]) -> u16| {
        let units = bytes[2..].chunks_exact(2).map(|unit| read([unit[0], unit[1]]));
        let units = units.filter(|unit| *unit != 0xFEFF);
        Zeroizing::new(units.map(|unit| u8::try_from(unit).unwrap_or(b'?')).collect())
    };
    match bytes[..] {
        [0xFF, 0xFE, ..] => decode(u16::from_le_bytes),
        [0xFE, 0xFF, ..] => decode(u16::from_be_bytes),
        _ => without_marks(&bytes),
    }
}

/// A file in UTF-8 without its byte-order marks. DER stays as it is.
pub fn without_marks(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    if is_der(bytes) {
        return Zeroizing::new(bytes.to_vec());
    }
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        text.extend_from_slice(line.strip_prefix(MARK).unwrap_or(line));
    }
    text
}

/// DER as a block of PEM with this label.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Whether every block of a text is whole, whatever it holds.
pub fn is_whole(pem: &[u8]) -> bool {
    let lines = || pem.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii_end);
    let ends = lines().filter(|line| line.starts_with(b"-----END ") && line.ends_with(b"-----"));
    damage(pem).is_none() && ends.count() == lines().filter(|line| line.starts_with(BEGIN)).count()
}

/// The revocation lists of a file: PEM, or DER one after the other. `None`: one is cut short.
pub fn lists(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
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

/// Finds a section that the parser would pass over in silence. Says where it is and what to do, in words
/// that follow the name of the file.
pub fn damage(pem: &[u8]) -> Option<String> {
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
                // A whole line of dashes is somebody's ornament.
                let is_cut = line.contains(&b'B') || whole.ends_with(b"-");
                is_cut && !line.is_empty() && BEGIN.starts_with(line)
            };
            if is_damaged {
                return Some(format!(
                    "is half written or damaged at line {number}: write the whole file again, with \
                     each -----BEGIN and -----END on a line of its own"
                ));
            }
        }
    }
    None
}

/// The certificates of a PEM text, at least one.
pub fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    Ok(with_settings(path, CERTIFICATE, pem)?.into_iter().map(|(der, _)| der).collect())
}

/// The certificates of authorities in a PEM text, at least one.
pub fn authorities(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let found = with_settings(path, ANCHOR, pem)?;
    if found.iter().any(|(_, is_limited)| *is_limited) {
        let command = format!("openssl x509 -in {} -out {}", path.display(), beside(path, "plain"));
        let reason = format!(
            "it limits what a certificate is trusted for (TRUSTED CERTIFICATE), which is not read: \
             `{command}` writes it without"
        );
        return Err(unusable(path, ANCHOR, reason));
    }
    Ok(found.into_iter().map(|(der, _)| der).collect())
}

fn with_settings(
    path: &Path,
    what: &'static str,
    pem: &[u8],
) -> Result<Vec<(CertificateDer<'static>, bool)>, Unusable> {
    match blocks(pem).map_err(|error| unusable(path, what, broken(&error)))? {
        found if found.is_empty() => Err(unusable(path, what, instead(path, what, pem))),
        found => Ok(found),
    }
}

/// The certificates of a PEM text, and whether a user of OpenSSL has limited what each is trusted for.
/// OpenSSL's other labels are known too. Source: openssl-format-options(1), openssl-x509(1).
///
/// # Errors
/// A block is damaged.
pub fn blocks(pem: &[u8]) -> Result<Vec<(CertificateDer<'static>, bool)>, Error> {
    let text = with_usual_labels(pem);
    CertificateDer::pem_slice_iter(&text).map(|der| der.map(without_settings)).collect()
}

fn with_usual_labels(pem: &[u8]) -> Zeroizing<Vec<u8>> {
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

/// A certificate without what OpenSSL has put behind it, and whether that limits it.
fn without_settings(der: CertificateDer<'static>) -> (CertificateDer<'static>, bool) {
    let Ok((behind, _)) = Any::from_der(&der) else { return (der, false) };
    let Ok(([], settings)) = Any::from_der(behind) else { return (der, false) };
    // Purposes that it is trusted for, and [0] those that it is not, come first.
    let first = Any::from_der(settings.data).ok().map(|(_, first)| first.header.tag());
    let is_limited = first.is_some_and(|tag| tag == Tag::Sequence || tag == Tag(0));
    let certificate = der[..der.len() - behind.len()].to_vec();
    (certificate.into(), is_limited)
}

/// The private key of a PEM text.
pub fn private_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    let is_encrypted = contains(pem, "ENCRYPTED PRIVATE KEY-----") || contains(pem, "4,ENCRYPTED");
    if is_encrypted {
        let command = format!("openssl pkey -in {} -out {}", path.display(), beside(path, "plain"));
        let reason = format!(
            "it is encrypted, and nobody is there to type its passphrase: write it without one by \
             `{command}`, and name that file"
        );
        return Err(unusable(path, KEY, reason));
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| match error {
        Error::NoItemsFound => unusable(path, KEY, instead(path, KEY, pem)),
        other => unusable(path, KEY, broken(&other)),
    })
}

fn unusable(path: &Path, what: &'static str, reason: String) -> Unusable {
    Unusable { path: path.to_owned(), what, reason }
}

/// What is wrong with a PEM text that the parser gives up on, and what to do.
fn broken(error: &Error) -> String {
    match error {
        Error::MissingSectionEnd { .. } | Error::IllegalSectionStart { .. } => {
            "it is half written, as a -----BEGIN or -----END line is cut off or missing: write the \
             whole file again"
                .to_owned()
        }
        _ => "it is damaged, as a block is no base64: write the whole file again".to_owned(),
    }
}

fn contains(pem: &[u8], text: &str) -> bool {
    pem.windows(text.len()).any(|part| part == text.as_bytes())
}

/// The name of a file beside another, for a command that writes it.
fn beside(path: &Path, kind: &str) -> String {
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    let new: PathBuf = path.with_extension(format!("{kind}.{extension}"));
    new.display().to_string().trim_end_matches('.').to_owned()
}

/// What a file has that does not have `what`, and what to do.
fn instead(path: &Path, what: &'static str, pem: &[u8]) -> String {
    if pem.trim_ascii().is_empty() {
        return "it is empty: write the whole file again".to_owned();
    }
    let labels = labels(pem);
    let has = |kind: &str| labels.iter().any(|label| label.ends_with(kind));
    if labels.is_empty() {
        return without_labels(path, what, pem);
    }
    if what == KEY && has("DSA PRIVATE KEY") {
        return format!("DSA keys can't be used: {}", crate::key::USABLE);
    }
    if (what == KEY && has("CERTIFICATE")) || (what == CERTIFICATE && has("PRIVATE KEY")) {
        return format!(
            "it holds a {} instead: are certfile and keyfile (server_certificate, server_key) swapped?",
            if what == KEY { CERTIFICATE } else { KEY }
        );
    }
    if has("CERTIFICATE REQUEST") {
        return "it holds a request for a certificate: have an authority sign it, and name what comes \
                back"
            .to_owned();
    }
    if has("PKCS7") {
        let new = beside(path, "pem");
        return format!(
            "it is in PKCS #7: `openssl pkcs7 -print_certs -in {} -out {new}` writes it as it is needed",
            path.display()
        );
    }
    format!("it holds {} instead", labels.join(", "))
}

fn labels(pem: &[u8]) -> Vec<String> {
    let lines = pem.split(|byte| matches!(byte, b'\n' | b'\r'));
    let labels = lines.filter_map(|line| line.strip_prefix(b"-----BEGIN ")?.strip_suffix(b"-----"));
    labels.map(|label| String::from_utf8_lossy(label).into_owned()).collect()
}

/// The file is no PEM: is it DER?
fn without_labels(path: &Path, what: &'static str, pem: &[u8]) -> String {
    if !matches!(Any::from_der(pem), Ok((_, any)) if any.header.tag() == Tag::Sequence) {
        return "it is no PEM file: it has no line that begins with -----BEGIN".to_owned();
    }
    let command = match what {
        KEY => "openssl pkey",
        _ => "openssl x509",
    };
    format!(
        "it is in DER: `{command} -inform der -in {} -out {}` writes it as PEM, and \
         `openssl pkcs12 -nodes` does where it is a .p12 or .pfx",
        path.display(),
        beside(path, "pem")
    )
}
