//! Signs CA certificates: roots, intermediates and cross-certificates.

use std::time::Duration;

use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose,
};
use x509_parser::extensions::ParsedExtension;

use crate::certificate::{self, first_certificate, parse};
use crate::der;
use crate::error::PkiError;
use crate::purpose::Purpose;

const DAY: Duration = Duration::from_secs(86_400);
/// The lifetime of a root. It is installed on devices, so it must outlive them.
const ROOT_LIFETIME: Duration = DAY.saturating_mul(20 * 365);
/// The lifetime of an intermediate.
const INTERMEDIATE_LIFETIME: Duration = DAY.saturating_mul(5 * 365);

/// A CA that signs other CAs.
pub(crate) struct Signer {
    /// Its certificate, PEM.
    pub(crate) certificate: String,
    pub(crate) key: KeyPair,
}

impl Signer {
    /// The certificate of an intermediate.
    pub(crate) fn intermediate(
        &self,
        name: &str,
        purpose: Purpose,
        key: &KeyPair,
        now: Timestamp,
    ) -> Result<String, PkiError> {
        let mut params =
            ca_params(name, BasicConstraints::Constrained(0), now, INTERMEDIATE_LIFETIME)?;
        params.extended_key_usages = purpose.extended_key_usages();
        self.sign(params, key)
            .map_err(|source| PkiError::Issue { what: format!("{purpose} intermediate"), source })
    }

    /// Cross-signs another root, for devices that trust only this one.
    pub(crate) fn cross_sign(
        &self,
        name: &str,
        key: &KeyPair,
        now: Timestamp,
    ) -> Result<String, PkiError> {
        self.sign(ca_params(name, BasicConstraints::Unconstrained, now, ROOT_LIFETIME)?, key)
            .map_err(|source| PkiError::Issue { what: "cross-certificate".to_owned(), source })
    }

    fn sign(&self, mut params: CertificateParams, key: &KeyPair) -> Result<String, rcgen::Error> {
        let damaged = || rcgen::Error::CouldNotParseCertificate;
        let own = first_certificate(self.certificate.as_bytes()).map_err(|_| damaged())?;
        let own = parse(&own).map_err(|_| damaged())?;
        let mut issuer = CertificateParams::default();
        for extension in own.extensions() {
            if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
                issuer.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
                params.use_authority_key_identifier_extension = true;
            }
        }
        let draft = params.signed_by(key, &Issuer::new(issuer, &self.key))?;
        let signed = der::resign_with_issuer(draft.der(), own.subject().as_raw(), &self.key);
        Ok(der::certificate_pem(&signed.ok_or_else(damaged)?))
    }
}

/// The certificate of a root.
pub(crate) fn self_sign_root(
    name: &str,
    key: &KeyPair,
    now: Timestamp,
) -> Result<String, PkiError> {
    ca_params(name, BasicConstraints::Unconstrained, now, ROOT_LIFETIME)?
        .self_signed(key)
        .map(|certificate| certificate.pem())
        .map_err(|source| PkiError::Issue { what: "root certificate".to_owned(), source })
}

fn ca_params(
    name: &str,
    constraints: BasicConstraints,
    now: Timestamp,
    lifetime: Duration,
) -> Result<CertificateParams, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Dunlin");
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(constraints);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    params.serial_number = Some(certificate::random_serial_number()?);
    certificate::set_validity(&mut params, now, lifetime)?;
    Ok(params)
}
