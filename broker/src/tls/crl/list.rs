//! One revocation list, of X.509 version 1 or 2, from PEM or DER. Pure.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, OnceLock};

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::asn1_rs::Any;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::prelude::FromDer as _;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::sync::lock;
use crate::tls::facts::Facts;
use crate::tls::signature::is_signed_by;

const BROKEN: &str = "a list in it is cut short or damaged: publish the whole list";
/// Most keys that a list remembers as not its signer's. Only CAs with its issuer's name are tried.
const REFUTED_MAX: usize = 1_024;

/// Which of its issuer's certificates a list is about. Source: RFC 5280 section 5.2.5.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Scope {
    /// The URIs of its distribution point; `None`: it is about all.
    points: Option<Vec<String>>,
    only_authorities: bool,
}

/// A revocation list. It counts for an issuer once its signature is verified.
pub(in crate::tls) struct List {
    pub(in crate::tls) der: Vec<u8>,
    /// The issuer's name in DER.
    pub(in crate::tls) issuer: Vec<u8>,
    /// The same for people.
    pub(super) issuer_name: String,
    /// Unix seconds.
    pub(super) this_update: i64,
    /// Unix seconds. `None`: it doesn't end.
    pub(super) next_update: Option<i64>,
    pub(in crate::tls) serials: HashSet<Box<[u8]>>,
    number: Option<BigUint>,
    scope: Scope,
    /// The key that has signed it. A list may be megabytes long, so it is verified once.
    signer: OnceLock<Vec<u8>>,
    /// The keys that were tried, and have not signed it.
    refuted: Mutex<HashSet<Vec<u8>>>,
}

impl List {
    /// The lists of a file or a download: PEM, or DER one after the other. Lists of a kind that is not
    /// read here are left out if there are others.
    ///
    /// # Errors
    /// What it holds instead, and what to do.
    pub(in crate::tls) fn all_of(bytes: &[u8]) -> Result<Vec<Arc<Self>>, String> {
        let (mut lists, mut unread) = (Vec::new(), None);
        for der in split(bytes)? {
            let Ok(([], parsed)) = CertificateRevocationList::from_der(&der) else {
                return Err("it holds something else, or a damaged list: publish a CRL".to_owned());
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
                Err(format!("it is {kind}, which is not read: name the CA's complete list"))
            }
            _ => Ok(lists),
        }
    }

    fn of(der: &[u8], parsed: &CertificateRevocationList<'_>, scope: Scope) -> Self {
        let name = parsed.issuer().to_string();
        Self {
            der: der.to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            issuer_name: format!("{:.200}", name.replace(char::is_control, "?")),
            this_update: parsed.last_update().timestamp(),
            next_update: parsed.next_update().map(|time| time.timestamp()),
            serials: parsed
                .iter_revoked_certificates()
                .map(|one| one.raw_serial().into())
                .collect(),
            number: parsed.crl_number().cloned(),
            scope,
            signer: OnceLock::new(),
            refuted: Mutex::default(),
        }
    }

    /// The key that has signed it, if that was found.
    pub(super) fn signer(&self) -> Option<&[u8]> {
        self.signer.get().map(Vec::as_slice)
    }

    /// Whether the holder of this name and key has signed it.
    pub(super) fn is_signed_as(&self, name: &[u8], key: &[u8]) -> bool {
        if self.issuer == name && self.signer().is_none() {
            self.try_key(key);
        }
        self.issuer == name && self.signer() == Some(key)
    }

    /// Verifies the signature once for each key. Other threads wait for the verdict.
    fn try_key(&self, key: &[u8]) {
        let mut refuted = lock(&self.refuted);
        if self.signer().is_some() || refuted.contains(key) {
            return;
        }
        if is_signed_by(&self.der, key) {
            self.signer.get_or_init(|| key.to_vec());
        } else if refuted.len() < REFUTED_MAX {
            refuted.insert(key.to_vec());
        }
    }

    /// Whether it is a list of this authority. One that was verified stays so when its CA is reissued
    /// without the right to sign lists.
    pub(super) fn is_of(&self, issuer: &Facts) -> bool {
        (issuer.may_sign_lists() || self.signer().is_some())
            && self.is_signed_as(&issuer.subject, &issuer.key)
    }

    /// Whether both are editions of one list.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.issuer == other.issuer && self.scope == other.scope && self.signer() == other.signer()
    }

    /// The date comes first, because a CA that is restored from a backup counts again.
    pub(super) fn is_newer_than(&self, other: &Self) -> bool {
        self.is_like(other) && (self.this_update, &self.number) > (other.this_update, &other.number)
    }

    pub(super) fn is_stale(&self, now: i64) -> bool {
        self.next_update.is_some_and(|next| next < now)
    }

    /// Whether it would name this certificate of its issuer, if that were revoked.
    pub(super) fn covers(&self, certificate: &[u8]) -> bool {
        let Some(own) = &self.scope.points else { return !self.scope.only_authorities };
        let is_named = |named: Vec<String>| named.iter().any(|point| own.contains(point));
        !self.scope.only_authorities && points_of(certificate).is_none_or(is_named)
    }
}

fn split(bytes: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    // The tag of a SEQUENCE, and the long form of its length.
    if matches!(bytes, [0x30, 0x81..=0x84, ..]) {
        let (mut rest, mut lists) = (bytes, Vec::new());
        while !rest.trim_ascii().is_empty() {
            let (after, _) = Any::from_der(rest).map_err(|_| BROKEN)?;
            lists.push(rest[..rest.len() - after.len()].to_vec());
            rest = after;
        }
        return Ok(lists);
    }
    let lists = CertificateRevocationListDer::pem_slice_iter(bytes);
    let lists: Result<Vec<_>, _> = lists.map(|list| list.map(|der| der.to_vec())).collect();
    let lists = lists.map_err(|_| BROKEN)?;
    let instead = match bytes.trim_ascii() {
        _ if !lists.is_empty() => return Ok(lists),
        [] => "it is empty",
        [b'<', ..] => "it is a web page",
        _ => "it is not in DER, and has no line -----BEGIN X509 CRL-----",
    };
    Err(format!("{instead}: name the CA's CRL, in PEM or DER"))
}

/// # Errors
/// The kind of list that it is, where that can't stand for a complete one.
fn scope_of(list: &CertificateRevocationList<'_>) -> Result<Scope, &'static str> {
    let mut scope = Scope::default();
    for extension in list.extensions() {
        match extension.parsed_extension() {
            _ if extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR => return Err("a delta list"),
            ParsedExtension::IssuingDistributionPoint(point) => {
                if point.indirect_crl {
                    return Err("an indirect list");
                }
                if point.only_some_reasons.is_some() || point.only_contains_attribute_certs {
                    return Err("a list of some reasons, or of attribute certificates");
                }
                scope.points = point.distribution_point.as_ref().map(uris);
                scope.only_authorities = point.only_contains_ca_certs;
            }
            ParsedExtension::CRLNumber(_) | ParsedExtension::AuthorityKeyIdentifier(_) => {}
            _ if extension.critical => return Err("a list with an unknown critical extension"),
            _ => {}
        }
    }
    Ok(scope)
}

/// The URIs of a certificate's distribution points; `None`: it has none.
fn points_of(certificate: &[u8]) -> Option<Vec<String>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::CRLDistributionPoints(points) => {
            let whole =
                points.iter().filter(|one| one.crl_issuer.is_none() && one.reasons.is_none());
            Some(whole.filter_map(|one| one.distribution_point.as_ref()).flat_map(uris).collect())
        }
        _ => None,
    })
}

fn uris(point: &DistributionPointName<'_>) -> Vec<String> {
    let DistributionPointName::FullName(names) = point else { return Vec::new() };
    let uris = names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    uris.collect()
}
