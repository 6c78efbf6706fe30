//! Parses and verifies X.509 v1 and v2 CRLs, in PEM or DER. Pure.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, OnceLock};

use broker_certificates::name::{printable, text};
use broker_certificates::{CertificateFields, is_signed_by, pem};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::prelude::FromDer as _;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::x509::RelativeDistinguishedName;

use broker_process::poison_free_lock::lock;

const BROKEN: &str = "a CRL is truncated or damaged: publish the complete CRL";
/// Maximum cached non-signer keys per CRL. Only CAs with the issuer's name are tried.
const REFUTED_MAX: usize = 1_024;

/// Which of the issuer's certificates a CRL covers. Source: RFC 5280 section 5.2.5.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Scope {
    /// The distribution point names; `None` covers all.
    points: Option<Vec<Point>>,
    only_authorities: bool,
}

/// One name of a distribution point.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Point {
    /// The parts of a directory name, each with the types and the values of its attributes.
    Directory(Vec<Vec<(String, Vec<u8>)>>),
    /// The tag of any other form, and its content. Source: RFC 5280 section 4.2.1.6.
    Other(u8, Vec<u8>),
}

/// A CRL. It applies to an issuer once its signature is verified.
pub(crate) struct Crl {
    pub der: Vec<u8>,
    /// The issuer's name in DER.
    pub issuer: Vec<u8>,
    /// The issuer's name for display.
    pub(super) issuer_name: String,
    /// Unix seconds.
    pub(super) this_update: i64,
    /// Unix seconds; `None` if it never expires.
    pub(super) next_update: Option<i64>,
    pub serials: HashSet<Box<[u8]>>,
    number: Option<BigUint>,
    scope: Scope,
    /// The verified signing key, cached because a CRL may be megabytes long.
    signer: OnceLock<Vec<u8>>,
    /// Keys that failed signature verification.
    failed_keys: Mutex<HashSet<Vec<u8>>>,
}

impl Crl {
    /// Parses PEM or concatenated DER CRLs. Unsupported kinds are skipped if there are others.
    ///
    /// # Errors
    /// A description of the invalid content, with a remedy.
    pub(crate) fn parse_all(bytes: &[u8]) -> Result<Vec<Arc<Self>>, String> {
        let (mut lists, mut unread) = (Vec::new(), None);
        for der in split(bytes)? {
            let Ok(([], parsed)) = CertificateRevocationList::from_der(&der) else {
                return Err("the content is not a valid CRL: publish a CRL".to_owned());
            };
            if parsed.tbs_cert_list.signature != parsed.signature_algorithm {
                return Err(BROKEN.to_owned());
            }
            match scope_of(&parsed) {
                Ok(scope) => lists.push(Arc::new(Self::of(&der, &parsed, scope))),
                Err(kind) => unread = Some(kind),
            }
        }
        match unread {
            Some(kind) if lists.is_empty() => {
                Err(format!("{kind} is not supported: specify the CA's complete CRL"))
            }
            _ => Ok(lists),
        }
    }

    fn of(der: &[u8], parsed: &CertificateRevocationList<'_>, scope: Scope) -> Self {
        Self {
            der: der.to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            issuer_name: printable(parsed.issuer()),
            this_update: parsed.last_update().timestamp(),
            next_update: parsed.next_update().map(|time| time.timestamp()),
            serials: parsed
                .iter_revoked_certificates()
                .map(|one| one.raw_serial().into())
                .collect(),
            number: parsed.crl_number().cloned(),
            scope,
            signer: OnceLock::new(),
            failed_keys: Mutex::default(),
        }
    }

    /// The signing key, if known.
    pub(super) fn signer(&self) -> Option<&[u8]> {
        self.signer.get().map(Vec::as_slice)
    }

    /// Whether the CRL was signed with this issuer name and key.
    pub(super) fn is_signed_by(&self, name: &[u8], key: &[u8]) -> bool {
        if self.issuer == name && self.signer().is_none() {
            self.verify_with_key(key);
        }
        self.issuer == name && self.signer() == Some(key)
    }

    /// Verifies the signature once per key. Other threads wait for the result.
    fn verify_with_key(&self, key: &[u8]) {
        let mut refuted = lock(&self.failed_keys);
        if self.signer().is_some() || refuted.contains(key) {
            return;
        }
        if is_signed_by(&self.der, key) {
            self.signer.get_or_init(|| key.to_vec());
        } else if refuted.len() < REFUTED_MAX {
            refuted.insert(key.to_vec());
        }
    }

    /// Whether this CA issued the CRL. A verified CRL stays valid if its CA is reissued without
    /// `cRLSign`.
    pub(super) fn is_issued_by(&self, issuer: &CertificateFields) -> bool {
        (issuer.can_sign_crls() || self.signer().is_some())
            && self.is_signed_by(&issuer.subject, &issuer.key)
    }

    /// Whether both are versions of the same CRL.
    pub(super) fn is_version_of(&self, other: &Self) -> bool {
        self.issuer == other.issuer && self.scope == other.scope && self.signer() == other.signer()
    }

    /// Compares dates first, because a CA restored from a backup reuses CRL numbers.
    pub(super) fn is_newer_than(&self, other: &Self) -> bool {
        self.is_version_of(other)
            && (self.this_update, &self.number) > (other.this_update, &other.number)
    }

    pub(super) fn is_stale(&self, now: i64) -> bool {
        self.next_update.is_some_and(|next| next < now)
    }

    /// Whether this certificate of the same issuer is within the CRL's scope.
    pub(super) fn covers(&self, certificate: &[u8]) -> bool {
        let Some(own) = &self.scope.points else { return !self.scope.only_authorities };
        let is_named = |named: Vec<Point>| named.iter().any(|point| own.contains(point));
        !self.scope.only_authorities && distribution_points(certificate).is_none_or(is_named)
    }
}

fn split(bytes: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let lists = pem::parse_crls(bytes).ok_or(BROKEN)?;
    let instead = match bytes.trim_ascii() {
        _ if !lists.is_empty() => return Ok(lists),
        [] => "the content is empty",
        [b'<', ..] => "the content is a web page",
        _ => "the content is not DER, and has no line -----BEGIN X509 CRL-----",
    };
    Err(format!("{instead}: specify the CA's CRL, in PEM or DER"))
}

/// # Errors
/// The kind of CRL, if it cannot serve as a complete CRL.
fn scope_of(list: &CertificateRevocationList<'_>) -> Result<Scope, &'static str> {
    let mut scope = Scope::default();
    for extension in list.extensions() {
        match extension.parsed_extension() {
            _ if extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR => return Err("a delta CRL"),
            ParsedExtension::IssuingDistributionPoint(point) => {
                if point.indirect_crl {
                    return Err("an indirect CRL");
                }
                if point.only_some_reasons.is_some() || point.only_contains_attribute_certs {
                    return Err("a CRL limited to some reasons or to attribute certificates");
                }
                scope.points = point.distribution_point.as_ref().map(names);
                scope.only_authorities = point.only_contains_ca_certs;
            }
            ParsedExtension::CRLNumber(_) | ParsedExtension::AuthorityKeyIdentifier(_) => {}
            _ if extension.critical => return Err("a CRL with an unknown critical extension"),
            _ => {}
        }
    }
    Ok(scope)
}

/// The names of a certificate's distribution points; `None`: it has none.
fn distribution_points(certificate: &[u8]) -> Option<Vec<Point>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::CRLDistributionPoints(points) => {
            let whole =
                points.iter().filter(|one| one.crl_issuer.is_none() && one.reasons.is_none());
            Some(whole.filter_map(|one| one.distribution_point.as_ref()).flat_map(names).collect())
        }
        _ => None,
    })
}

/// Source: RFC 5280 sections 4.2.1.13 and 6.3.3.
fn names(point: &DistributionPointName<'_>) -> Vec<Point> {
    let DistributionPointName::FullName(names) = point else { return Vec::new() };
    let points = names.iter().filter_map(|name| {
        Some(match name {
            GeneralName::OtherName(id, value) => Point::Other(0, [id.as_bytes(), value].concat()),
            GeneralName::RFC822Name(name) => Point::Other(1, name.as_bytes().to_vec()),
            GeneralName::DNSName(name) => Point::Other(2, name.as_bytes().to_vec()),
            GeneralName::X400Address(any) => Point::Other(3, any.data.to_vec()),
            GeneralName::DirectoryName(name) => {
                Point::Directory(name.iter().map(attributes).collect())
            }
            GeneralName::EDIPartyName(any) => Point::Other(5, any.data.to_vec()),
            GeneralName::URI(uri) => Point::Other(6, uri.as_bytes().to_vec()),
            GeneralName::IPAddress(address) => Point::Other(7, address.to_vec()),
            GeneralName::RegisteredID(id) => Point::Other(8, id.as_bytes().to_vec()),
            GeneralName::Invalid(..) => return None,
        })
    });
    points.collect()
}

/// Normalises attributes, so that the ASN.1 string type does not affect comparison.
fn attributes(part: &RelativeDistinguishedName<'_>) -> Vec<(String, Vec<u8>)> {
    let all = part.iter().map(|one| {
        let value =
            text(one).map_or_else(|| one.as_slice().to_vec(), |text| text.as_bytes().into());
        (one.attr_type().to_id_string(), value)
    });
    all.collect()
}
