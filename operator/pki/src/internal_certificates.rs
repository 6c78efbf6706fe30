//! Distinguishes broker and administrator certificates from MQTT client certificates. Pure.

use broker_certificates::name;
use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use crate::certificate::{first_certificate, parse};
use crate::purpose::Purpose;

/// The common name of the operator's certificate for the admin API.
const OPERATOR: &str = "mqtt-operator";

/// Recognises a cluster's broker and administrator certificates.
#[derive(Debug)]
pub struct InternalCertificates<'a> {
    cluster_name: &'a str,
    /// The name of the admin intermediate, DER.
    admin_issuer: Option<Vec<u8>>,
}

impl<'a> InternalCertificates<'a> {
    /// `admin` is any certificate for the cluster's admin API, PEM.
    #[must_use]
    pub fn new(cluster_name: &'a str, admin: &[u8]) -> Self {
        let der = first_certificate(admin).ok();
        let admin_issuer = der.and_then(|der| Some(parse(&der).ok()?.issuer().as_raw().to_vec()));
        Self { cluster_name, admin_issuer }
    }

    /// The purpose and the common name of a certificate; `None` if it may be an MQTT client's.
    #[must_use]
    pub fn identify(&self, der: &CertificateDer<'static>) -> Option<(Purpose, String)> {
        let leaf = parse(der).ok()?;
        let name = common_name(leaf.subject());
        let names = leaf.subject_alternative_name().ok().flatten();
        let is_peer = names.iter().flat_map(|names| &names.value.general_names).any(
            |name| matches!(name, GeneralName::DNSName(name) if name.ends_with(".peer.dunlin")),
        );
        let usage = leaf.extended_key_usage().ok().flatten();
        let is_server = name == self.cluster_name && usage.is_some_and(|it| !it.value.client_auth);
        // An external CA may also sign client certificates, so check the subject.
        let has_role =
            leaf.subject().iter_organizational_unit().any(|it| text(it).starts_with("dunlin:"));
        let is_admin = common_name(leaf.issuer())
            .starts_with(&format!("{} admin CA", self.cluster_name))
            || self.admin_issuer.as_deref() == Some(leaf.issuer().as_raw())
                && (has_role || name == OPERATOR);
        let found =
            [(is_peer, Purpose::Peer), (is_server, Purpose::Server), (is_admin, Purpose::Admin)];
        found.into_iter().find(|(is, _)| *is).map(|(_, purpose)| (purpose, name))
    }
}

fn text(attribute: &AttributeTypeAndValue<'_>) -> String {
    name::text(attribute).unwrap_or_default().into_owned()
}

fn common_name(name: &X509Name<'_>) -> String {
    name::first_common_name(name).unwrap_or_default()
}
