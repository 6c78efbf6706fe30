//! The parsed certificate fields and extensions that chain verification needs.

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, KeyUsage, ParsedExtension};
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::chain_error::ChainError;
use crate::key::{P521, spki_problem};

/// The TLS role in which a certificate is presented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// TLS client.
    Client,
    /// TLS server.
    Server,
}

/// The parsed fields of a certificate. Names and keys are stored and compared as DER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFields {
    /// The subject name.
    pub subject: Vec<u8>,
    /// The issuer name.
    pub issuer: Vec<u8>,
    /// The raw serial number.
    pub serial: Vec<u8>,
    /// The SubjectPublicKeyInfo.
    pub key: Vec<u8>,
    /// Unix seconds.
    pub not_before: i64,
    /// Unix seconds.
    pub not_after: i64,
    /// Whether it is X.509 version 1, which has no extensions.
    is_version_1: bool,
    extensions: Extensions,
}

/// The parsed extensions; all absent in version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Extensions {
    basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    /// The extended key usages; `None` if the extension is absent.
    purposes: Option<Vec<Purpose>>,
    has_name_constraints: bool,
    /// An extension is malformed or duplicated.
    is_damaged: bool,
    /// The name of an unsupported critical extension.
    unknown: Option<String>,
}

impl CertificateFields {
    /// Parses a certificate without verifying it; `None` if it is malformed.
    pub fn parse(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (rest, parsed) = X509Certificate::from_der(certificate).ok()?;
        // The inner and outer signature algorithms must match. Source: RFC 5280 section 4.1.1.2.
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

    /// Whether the issuer equals the subject, as in a root.
    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether this Unix time is within the validity period.
    pub fn is_valid_at(&self, seconds: i64) -> bool {
        (self.not_before..=self.not_after).contains(&seconds)
    }

    /// Whether it is a CA by OpenSSL's rule: a root without extensions, or a certificate that an
    /// extension marks as a CA.
    pub fn is_ca(&self) -> bool {
        if self.is_version_1 {
            return self.is_self_issued();
        }
        let Extensions { basic_constraints, key_usage, .. } = &self.extensions;
        let may_sign = key_usage.as_ref().map(KeyUsage::key_cert_sign);
        may_sign != Some(false)
            && basic_constraints.as_ref().map_or(may_sign.is_some(), |basic| basic.ca)
    }

    /// Whether it is explicitly marked as a CA, as required unless it is a trust anchor.
    pub(crate) fn is_explicit_ca(&self) -> bool {
        !self.is_version_1 && self.is_ca() && self.has_ca_flag()
    }

    /// Whether any field marks it as a CA, even if another forbids signing.
    pub(crate) fn has_any_ca_marker(&self) -> bool {
        self.is_ca() || self.has_ca_flag()
    }

    fn has_ca_flag(&self) -> bool {
        self.extensions.basic_constraints.as_ref().is_some_and(|basic| basic.ca)
    }

    /// Whether its extended key usage allows a purpose, for itself and certificates it issues.
    pub fn eku_allows(&self, purpose: Purpose) -> bool {
        self.extensions.purposes.as_ref().is_none_or(|purposes| purposes.contains(&purpose))
    }

    /// Whether both key usage and extended key usage allow this purpose.
    pub fn is_usable_for(&self, purpose: Purpose) -> bool {
        let may_prove = |usage: &KeyUsage| match purpose {
            Purpose::Client => usage.digital_signature() || usage.key_agreement(),
            Purpose::Server => usage.digital_signature() || usage.key_encipherment(),
        };
        self.eku_allows(purpose) && self.extensions.key_usage.as_ref().is_none_or(may_prove)
    }

    /// The name of an unsupported critical extension.
    pub fn unknown_extension(&self) -> Option<&str> {
        self.extensions.unknown.as_deref()
    }

    /// A description of its key, if signatures by that key are not accepted.
    pub fn unverifiable_key(&self) -> Option<String> {
        spki_problem(&self.key).filter(|kind| kind != P521)
    }

    pub(crate) fn check_dates(&self, now: i64) -> Result<(), ChainError> {
        if now > self.not_after {
            return Err(ChainError::Expired);
        }
        if now < self.not_before { Err(ChainError::NotValidYet) } else { Ok(()) }
    }

    /// Checks the extensions of a leaf certificate.
    pub(crate) fn check_as_leaf(&self, purpose: Purpose) -> Result<(), ChainError> {
        self.check_extensions()?;
        if self.is_usable_for(purpose) { Ok(()) } else { Err(ChainError::Purpose) }
    }

    /// Checks the extensions of a CA that has `below` intermediates under it.
    pub(crate) fn check_as_issuer(&self, purpose: Purpose, below: usize) -> Result<(), ChainError> {
        self.check_extensions()?;
        let basic = self.extensions.basic_constraints.as_ref();
        if basic.and_then(|basic| basic.path_len_constraint).is_some_and(|max| below > max as usize)
        {
            return Err(ChainError::PathLength);
        }
        if self.eku_allows(purpose) { Ok(()) } else { Err(ChainError::Purpose) }
    }

    fn check_extensions(&self) -> Result<(), ChainError> {
        match &self.extensions {
            Extensions { is_damaged: true, .. } => Err(ChainError::Unreadable),
            Extensions { unknown: Some(name), .. } => {
                Err(ChainError::CriticalExtension(Some(name.clone())))
            }
            Extensions { has_name_constraints: true, .. } => Err(ChainError::UncheckedConstraints),
            _ => Ok(()),
        }
    }

    /// Whether it may sign CRLs.
    pub fn can_sign_crls(&self) -> bool {
        self.extensions.key_usage.as_ref().is_none_or(KeyUsage::crl_sign)
    }
}

/// Converts a rustls time to Unix seconds.
pub fn unix_seconds(time: UnixTime) -> i64 {
    time.as_secs().try_into().unwrap_or(i64::MAX)
}

/// Formats Unix seconds as a readable date.
pub fn format_date(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds).map_or_else(|_| "?".to_owned(), |time| time.to_string())
}

impl Extensions {
    fn of(parsed: &X509Certificate<'_>) -> Self {
        let mut found = Self { is_damaged: parsed.extensions_map().is_err(), ..Self::default() };
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::BasicConstraints(basic) => {
                    found.basic_constraints = Some(basic.clone());
                }
                ParsedExtension::KeyUsage(usage) => found.key_usage = Some(*usage),
                ParsedExtension::ExtendedKeyUsage(usage) => {
                    let all = [
                        (Purpose::Client, usage.client_auth),
                        (Purpose::Server, usage.server_auth),
                    ];
                    let named = all.into_iter().filter_map(|(purpose, is)| is.then_some(purpose));
                    found.purposes = Some(named.collect());
                }
                ParsedExtension::NameConstraints(_) => found.has_name_constraints = true,
                ParsedExtension::ParseError { .. } => found.is_damaged = true,
                // Any policy is accepted: a CA requires one through a different extension. Source:
                // RFC 5280 section 6.1.5.
                ParsedExtension::CertificatePolicies(_)
                | ParsedExtension::CRLDistributionPoints(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::AuthorityKeyIdentifier(_)
                | ParsedExtension::SubjectKeyIdentifier(_) => {}
                _ if extension.critical => {
                    found.unknown = Some(extension_name(&extension.oid.to_id_string()));
                }
                _ => {}
            }
        }
        found
    }
}

/// OpenSSL's name for an extension.
fn extension_name(id: &str) -> String {
    match id {
        "2.5.29.33" => "policyMappings".to_owned(),
        "2.5.29.36" => "policyConstraints".to_owned(),
        "2.5.29.54" => "inhibitAnyPolicy".to_owned(),
        other => format!("{other:.80}"),
    }
}
