//! What a certificate says, as far as it decides whom it may vouch for.

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, KeyUsage, ParsedExtension};
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::fault::Fault;
use crate::key::{P521, unusable};

/// What a certificate is shown as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The side that connects.
    Client,
    /// The side that listens.
    Server,
}

/// What a certificate says. Names and keys are in DER, and compared as such.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Its own name.
    pub subject: Vec<u8>,
    /// Its issuer's name.
    pub issuer: Vec<u8>,
    /// The serial number, as it is written.
    pub serial: Vec<u8>,
    /// The SubjectPublicKeyInfo.
    pub key: Vec<u8>,
    /// Unix seconds.
    pub not_before: i64,
    /// Unix seconds.
    pub not_after: i64,
    /// It has no extensions, and could have none: X.509 version 1.
    is_version_1: bool,
    extensions: Extensions,
}

/// What its extensions say; all is absent in version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Extensions {
    basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    /// The purposes of the extended key usage; `None`: there is none.
    purposes: Option<Vec<Purpose>>,
    has_name_constraints: bool,
    /// One is damaged, or there twice.
    is_damaged: bool,
    /// The name of one that is critical, and not verified here.
    unknown: Option<String>,
}

impl Facts {
    /// Reads a certificate, trusted or not; `None`: it is none.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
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
    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether this Unix second is within its dates.
    pub fn is_valid_at(&self, seconds: i64) -> bool {
        (self.not_before..=self.not_after).contains(&seconds)
    }

    /// Whether it is an authority's, by OpenSSL's rule: one that has no extensions must be a root, one that
    /// has some must say so by one of them.
    pub fn is_authority(&self) -> bool {
        if self.is_version_1 {
            return self.is_self_issued();
        }
        let Extensions { basic_constraints, key_usage, .. } = &self.extensions;
        let may_sign = key_usage.as_ref().map(KeyUsage::key_cert_sign);
        may_sign != Some(false)
            && basic_constraints.as_ref().map_or(may_sign.is_some(), |basic| basic.ca)
    }

    /// Whether it says itself that it is an authority's, as it must where nobody has listed it.
    pub(crate) fn is_marked_authority(&self) -> bool {
        !self.is_version_1 && self.is_authority() && self.has_ca_flag()
    }

    /// Whether anything in it says so, even if another part forbids it to sign.
    pub(crate) fn claims_authority(&self) -> bool {
        self.is_authority() || self.has_ca_flag()
    }

    fn has_ca_flag(&self) -> bool {
        self.extensions.basic_constraints.as_ref().is_some_and(|basic| basic.ca)
    }

    /// Whether its extended key usage allows a purpose, for itself and for what it issues.
    pub fn allows(&self, purpose: Purpose) -> bool {
        self.extensions.purposes.as_ref().is_none_or(|purposes| purposes.contains(&purpose))
    }

    /// Whether its holder may show it, by both kinds of key usage.
    pub fn is_for(&self, purpose: Purpose) -> bool {
        let may_prove = |usage: &KeyUsage| match purpose {
            Purpose::Client => usage.digital_signature() || usage.key_agreement(),
            Purpose::Server => usage.digital_signature() || usage.key_encipherment(),
        };
        self.allows(purpose) && self.extensions.key_usage.as_ref().is_none_or(may_prove)
    }

    /// The name of an extension that is critical, and can't be verified.
    pub fn unknown_extension(&self) -> Option<&str> {
        self.extensions.unknown.as_deref()
    }

    /// What its key is, if no signature by that key is accepted.
    pub fn unverifiable_key(&self) -> Option<String> {
        unusable(&self.key).filter(|kind| kind != P521)
    }

    pub(crate) fn check_dates(&self, now: i64) -> Result<(), Fault> {
        if now > self.not_after {
            return Err(Fault::Expired);
        }
        if now < self.not_before { Err(Fault::NotValidYet) } else { Ok(()) }
    }

    /// Checks the extensions of the first certificate of a chain.
    pub(crate) fn check_as_holder(&self, purpose: Purpose) -> Result<(), Fault> {
        self.check_extensions()?;
        if self.is_for(purpose) { Ok(()) } else { Err(Fault::Purpose) }
    }

    /// Checks the extensions of an authority with so many intermediates `below` it.
    pub(crate) fn check_as_issuer(&self, purpose: Purpose, below: usize) -> Result<(), Fault> {
        self.check_extensions()?;
        let basic = self.extensions.basic_constraints.as_ref();
        if basic.and_then(|basic| basic.path_len_constraint).is_some_and(|max| below > max as usize)
        {
            return Err(Fault::PathLength);
        }
        if self.allows(purpose) { Ok(()) } else { Err(Fault::Purpose) }
    }

    fn check_extensions(&self) -> Result<(), Fault> {
        match &self.extensions {
            Extensions { is_damaged: true, .. } => Err(Fault::Unreadable),
            Extensions { unknown: Some(name), .. } => {
                Err(Fault::CriticalExtension(Some(name.clone())))
            }
            Extensions { has_name_constraints: true, .. } => Err(Fault::UncheckedConstraints),
            _ => Ok(()),
        }
    }

    /// Whether a revocation list may be its own.
    pub fn may_sign_lists(&self) -> bool {
        self.extensions.key_usage.as_ref().is_none_or(KeyUsage::crl_sign)
    }
}

/// A time of rustls in Unix seconds.
pub fn unix_seconds(time: UnixTime) -> i64 {
    time.as_secs().try_into().unwrap_or(i64::MAX)
}

/// Unix seconds as people read them.
pub fn date(seconds: i64) -> String {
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
                // Any policy is good enough here. A CA that demands one does so by another extension.
                // Source: RFC 5280 section 6.1.5.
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

/// As OpenSSL calls it.
fn extension_name(id: &str) -> String {
    match id {
        "2.5.29.33" => "policyMappings".to_owned(),
        "2.5.29.36" => "policyConstraints".to_owned(),
        "2.5.29.54" => "inhibitAnyPolicy".to_owned(),
        other => format!("{other:.80}"),
    }
}
