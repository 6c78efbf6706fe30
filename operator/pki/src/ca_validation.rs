//! Validates an external CA's dates, usages and constraints for its position in the chain. Pure.

use broker_certificates::CertificateFields;
use broker_certificates::name::printable;
use jiff::Timestamp;
use rcgen::ExtendedKeyUsagePurpose;
use x509_parser::extensions::{GeneralName, GeneralSubtree};
use x509_parser::prelude::X509Certificate;

use crate::certificate::{first_certificate, parse};
use crate::error::PkiError;
use crate::purpose::Purpose;

/// An external CA certificate and its position in the chain.
pub(crate) struct ChainLink {
    /// The entry of the Secret that holds it.
    pub(crate) entry: String,
    pub(crate) pem: String,
    /// The purpose of its leaves; `None` for the root, whose usages verifiers ignore.
    pub(crate) purpose: Option<Purpose>,
    /// The number of CA tiers below it.
    pub(crate) tiers_below: usize,
    /// Whether it is in the server certificate's chain.
    pub(crate) is_above_server: bool,
}

pub(crate) fn bad_ca(entry: &str, problem: impl Into<String>) -> PkiError {
    PkiError::GivenAuthorityUnfit { entry: entry.to_owned(), problem: problem.into() }
}

impl ChainLink {
    /// `server_names` are the names in the brokers' server certificate.
    ///
    /// # Errors
    /// [`PkiError::GivenAuthorityUnfit`], with what to do.
    pub(crate) fn validate(&self, server_names: &[String], now: Timestamp) -> Result<(), PkiError> {
        let damaged = |problem| bad_ca(&self.entry, problem);
        let der = first_certificate(self.pem.as_bytes()).map_err(damaged)?;
        let ca = parse(&der).map_err(damaged)?;
        let names = if self.is_above_server { server_names } else { &[] };
        let problem = signing_problem(&ca, self.tiers_below)
            .or_else(|| usage_problem(&ca, self.purpose?))
            .or_else(|| name_problem(&ca, names))
            .or_else(|| not_before_problem(&ca, now));
        match problem {
            None => Ok(()),
            Some(problem) => {
                Err(bad_ca(&self.entry, format!("\"{}\" {problem}", printable(ca.subject()))))
            }
        }
    }

    /// Finds a property of this CA that may explain why a test certificate was rejected.
    pub(crate) fn rejection_cause(&self) -> Option<PkiError> {
        let der = first_certificate(self.pem.as_bytes()).ok()?;
        let ca = parse(&der).ok()?;
        let problem =
            self.purpose.and_then(|_| extension_problem(&CertificateFields::parse(&der)?));
        let problem = problem.or_else(|| constraint_problem(&ca, self.purpose))?;
        Some(bad_ca(&self.entry, format!("\"{}\" {problem}", printable(ca.subject()))))
    }
}

fn extension_problem(ca: &CertificateFields) -> Option<String> {
    let name = ca.unknown_extension()?;
    Some(format!(
        "has the critical extension {name}, which brokers and the operator can't verify: have it \
         issued without that, or with it not critical"
    ))
}

fn constraint_problem(ca: &X509Certificate<'_>, purpose: Option<Purpose>) -> Option<String> {
    let constraints = ca.name_constraints().ok()??.value;
    let trees = constraints.permitted_subtrees.iter().chain(&constraints.excluded_subtrees);
    let bases: Vec<_> = trees.flatten().map(|tree| &tree.base).collect();
    let problem = if bases.iter().any(|base| matches!(base, GeneralName::DirectoryName(_))) {
        "on directory names, which brokers and the operator can't verify: have it issued without them"
    } else if bases.iter().any(|base| matches!(base, GeneralName::IPAddress(_))) {
        "that forbid an address of the brokers: have it issued with constraints that permit their \
         IP addresses, 127.0.0.1 and ::1 included"
    } else if purpose == Some(Purpose::Peer) {
        "that forbid a name of the brokers: have it issued with constraints that permit their DNS \
         names, peer.dunlin included"
    } else {
        return None;
    };
    Some(format!("has name constraints {problem}"))
}

/// The path length constraint; `None` if unlimited.
pub(crate) fn path_length(ca: &X509Certificate<'_>) -> Option<usize> {
    usize::try_from(ca.basic_constraints().ok()??.value.path_len_constraint?).ok()
}

fn signing_problem(ca: &X509Certificate<'_>, tiers_below: usize) -> Option<String> {
    if !ca.is_ca() {
        return Some(
            "is not a CA: have it issued with basicConstraints CA:TRUE (isCA in cert-manager)"
                .into(),
        );
    }
    if ca.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Some(
            "may not sign certificates: have it issued with the key usage keyCertSign".into(),
        );
    }
    let length = path_length(ca).filter(|length| *length < tiers_below)?;
    Some(format!(
        "has a path length of {length}, which forbids the intermediates below it: have it issued \
         with a path length of at least {tiers_below}"
    ))
}

fn usage_problem(ca: &X509Certificate<'_>, purpose: Purpose) -> Option<String> {
    let has = ca.extended_key_usage().ok()??.value;
    let lacking = purpose.extended_key_usages().into_iter().find_map(|usage| match usage {
        ExtendedKeyUsagePurpose::ServerAuth if !has.server_auth => Some("serverAuth"),
        ExtendedKeyUsagePurpose::ClientAuth if !has.client_auth => Some("clientAuth"),
        _ => None,
    })?;
    Some(format!(
        "is for another purpose: have it issued with the extended key usage {lacking}, or with none"
    ))
}

/// Constraints of DNS names. Spec: RFC 5280 section 4.2.1.10.
fn name_problem(ca: &X509Certificate<'_>, names: &[String]) -> Option<String> {
    let constraints = ca.name_constraints().ok()??.value;
    let domains = |trees: Option<&[GeneralSubtree<'_>]>| -> Vec<String> {
        let domains = trees.into_iter().flatten().filter_map(|tree| match &tree.base {
            GeneralName::DNSName(domain) => Some(domain.to_ascii_lowercase()),
            _ => None,
        });
        domains.collect()
    };
    let permitted = domains(constraints.permitted_subtrees.as_deref());
    let excluded = domains(constraints.excluded_subtrees.as_deref());
    let is_in = |name: &str, domains: &[String]| {
        domains.iter().any(|domain| {
            name.to_ascii_lowercase().strip_suffix(domain.as_str()).is_some_and(|front| {
                front.is_empty()
                    || front.ends_with('.')
                    || domain.is_empty()
                    || domain.starts_with('.')
            })
        })
    };
    let mut dns_names = names.iter().filter(|name| name.parse::<std::net::IpAddr>().is_err());
    let name = dns_names
        .find(|name| is_in(name, &excluded) || !permitted.is_empty() && !is_in(name, &permitted))?;
    Some(format!(
        "has name constraints that forbid {name}, a name of the brokers: have it issued with \
         constraints that permit it"
    ))
}

fn not_before_problem(ca: &X509Certificate<'_>, now: Timestamp) -> Option<String> {
    let begins = Timestamp::from_second(ca.validity().not_before.timestamp()).ok()?;
    (now < begins).then(|| {
        format!(
            "is not valid before {begins}: it will be used from then on. If that time has passed, \
             correct the clock of the operator's host; if it was only just issued, correct the \
             issuer's clock"
        )
    })
}
