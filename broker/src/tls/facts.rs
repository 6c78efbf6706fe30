//! What a certificate says, as far as it decides whom it may vouch for. Pure.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, KeyUsage, ParsedExtension};
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// What a certificate says. Names and keys are in DER, and compared as such.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) subject: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) serial: Vec<u8>,
    /// The SubjectPublicKeyInfo.
    pub(super) key: Vec<u8>,
    /// Unix seconds.
    pub(super) not_before: i64,
    /// Unix seconds.
    pub(super) not_after: i64,
    /// It has no extensions, and could have none: X.509 version 1.
    pub(super) is_version_1: bool,
    extensions: Extensions,
}

/// What its extensions say; all is absent in version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Extensions {
    basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    /// Whether the extended key usage names clients; `None`: there is none.
    for_clients: Option<bool>,
    /// One is critical and unknown here, twice there, or limits names.
    has_others: bool,
}

impl Facts {
    /// Reads a certificate, trusted or not; `None`: it is none.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (rest, parsed) = X509Certificate::from_der(certificate).ok()?;
        // What is signed must name the algorithm that it is signed by. Source: RFC 5280 section 4.1.1.2.
        let is_whole = rest.is_empty() && parsed.signature == parsed.signature_algorithm;
        is_whole.then(|| Self {
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            serial: parsed.raw_serial().to_vec(),
            key: parsed.public_key().raw.to_vec(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_version_1: parsed.version() == X509Version::V1,
            extensions: Extensions::of(&parsed),
        })
    }

    /// It names itself as its issuer, as roots do.
    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    pub(super) fn is_valid_at(&self, seconds: i64) -> bool {
        (self.not_before..=self.not_after).contains(&seconds)
    }

    /// Whether it is an authority's, by OpenSSL's rule: one that has no extensions must be a root, one that
    /// has some must say so by one of them.
    pub(super) fn is_authority(&self) -> bool {
        if self.is_version_1 {
            return self.is_self_issued();
        }
        let Extensions { basic_constraints, key_usage, .. } = &self.extensions;
        let may_sign = key_usage.as_ref().map(KeyUsage::key_cert_sign);
        may_sign != Some(false)
            && basic_constraints.as_ref().map_or(may_sign.is_some(), |basic| basic.ca)
    }

    /// Whether it may vouch for a client's certificate with so many others between. What it limits in ways
    /// that are not known here, such as names, it may not vouch for.
    pub(super) fn may_vouch(&self, between: usize) -> bool {
        let basic = self.extensions.basic_constraints.as_ref();
        let depth = basic.and_then(|basic| basic.path_len_constraint);
        self.extensions.for_clients != Some(false)
            && !self.extensions.has_others
            && depth.is_none_or(|depth| between <= depth as usize)
    }

    /// Whether it says itself that it is an authority's, as it must where nobody has listed it.
    pub(super) fn is_marked_authority(&self) -> bool {
        let basic = self.extensions.basic_constraints.as_ref();
        !self.is_version_1 && self.is_authority() && basic.is_some_and(|basic| basic.ca)
    }

    /// Whether a client may show it.
    pub(super) fn is_for_clients(&self) -> bool {
        let usage = self.extensions.key_usage.as_ref();
        let may_prove =
            usage.is_none_or(|usage| usage.digital_signature() || usage.key_agreement());
        may_prove && self.extensions.for_clients != Some(false) && !self.extensions.has_others
    }

    /// Whether a revocation list may be its own.
    pub(super) fn may_sign_lists(&self) -> bool {
        self.extensions.key_usage.as_ref().is_none_or(KeyUsage::crl_sign)
    }
}

/// Unix seconds as people read them.
pub(super) fn date(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds).map_or_else(|_| "?".to_owned(), |time| time.to_string())
}

impl Extensions {
    fn of(parsed: &X509Certificate<'_>) -> Self {
        let mut found = Self { has_others: parsed.extensions_map().is_err(), ..Self::default() };
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::BasicConstraints(basic) => {
                    found.basic_constraints = Some(basic.clone());
                }
                ParsedExtension::KeyUsage(usage) => found.key_usage = Some(*usage),
                ParsedExtension::ExtendedKeyUsage(usage) => {
                    found.for_clients = Some(usage.client_auth);
                }
                ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => {
                    found.has_others = true;
                }
                ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::AuthorityKeyIdentifier(_)
                | ParsedExtension::SubjectKeyIdentifier(_) => {}
                _ => found.has_others |= extension.critical,
            }
        }
        found
    }
}
