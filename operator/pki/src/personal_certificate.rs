//! Personal certificates for the admin API. The holder keeps the key and sends a signing request.

use std::time::Duration;

use jiff::Timestamp;
use rcgen::{CertificateParams, CertificateSigningRequestParams, DnType};
use zeroize::Zeroizing;

use crate::{Authority, LeafRequest, PkiError, Purpose, SecretData, ca_set, leaf};

/// A new key, and the request to certify it.
pub struct SigningRequest {
    /// The request, PEM of PKCS#10.
    pub pem: String,
    key: Zeroizing<String>,
}

impl SigningRequest {
    /// Generates the key and the request.
    ///
    /// # Errors
    /// [`PkiError::Issue`].
    pub fn new() -> Result<Self, PkiError> {
        let key = ca_set::generate_key("personal key")?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "kubectl-mqtt");
        let pem = params.serialize_request(&key).and_then(|request| request.pem());
        let pem =
            pem.map_err(|source| PkiError::Issue { what: "signing request".into(), source })?;
        Ok(Self { pem, key: Zeroizing::new(key.serialize_pem()) })
    }

    /// Joins the key with a chain from [`sign_personal`]: `tls.crt`, `tls.key` and `ca.crt`.
    /// `None` if the chain has no root.
    #[must_use]
    pub fn secret_data(&self, chain: &str) -> Option<SecretData> {
        let (root, _) = chain.match_indices("-----BEGIN CERTIFICATE-----").nth(2)?;
        let (own, root) = chain.split_at(root);
        let entries = [("tls.crt", own), ("tls.key", self.key.as_str()), ("ca.crt", root)];
        Some(entries.map(|(name, pem)| (name.to_owned(), pem.as_bytes().to_vec())).into())
    }
}

/// The contents of a personal certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// The subject's common name.
    pub common_name: String,
    /// The subject's organisational unit, which names the role.
    pub unit: String,
    /// The subject's organisation, which names the cluster.
    pub organisation: String,
    /// The validity period.
    pub lifetime: Duration,
}

/// Certifies the key of `request` for the admin API. Returns leaf, intermediate and roots, PEM.
/// The request's own subject and extensions are ignored.
///
/// # Errors
/// [`PkiError::Issue`] for a damaged request, [`PkiError::KeyMissing`] for an authority without keys.
pub fn sign_personal(
    authority: &Authority,
    request: &str,
    holder: &Holder,
    now: Timestamp,
) -> Result<String, PkiError> {
    let failed =
        |source| PkiError::Issue { what: format!("certificate of {}", holder.common_name), source };
    let key = CertificateSigningRequestParams::from_pem(request).map_err(failed)?.public_key;
    let mut params =
        leaf::leaf_params(&LeafRequest::admin(&holder.common_name, holder.lifetime), now)?;
    params.distinguished_name.push(DnType::OrganizationalUnitName, holder.unit.as_str());
    params.distinguished_name.push(DnType::OrganizationName, holder.organisation.as_str());
    let leaf = params.signed_by(&key, &authority.issuer(Purpose::Admin)?).map_err(failed)?.pem();
    let roots = authority.root_bundle_pem();
    let chain = [&leaf, authority.trust_anchor_pem(Purpose::Admin), &roots];
    // External CA files may lack a trailing newline.
    Ok(chain.map(|pem| pem.trim_end().to_owned() + "\n").concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{first_certificate, parse};
    use crate::{AuthorityRequest, ensure_authority};

    fn sign(request: &str) -> Result<String, PkiError> {
        let (wanted, now) = (AuthorityRequest { cluster_name: "fleet".into() }, Timestamp::now());
        let lifetime = Duration::from_hours(1);
        let holder = Holder {
            common_name: "ada".into(),
            unit: "dunlin:viewer".into(),
            organisation: "dunlin:01K".into(),
            lifetime,
        };
        sign_personal(ensure_authority(None, &wanted, now)?.value(), request, &holder, now)
    }

    #[test]
    fn a_csr_determines_only_the_key_of_the_certificate() {
        let mut desired = CertificateParams::new(["fleet.example".to_owned()]).unwrap();
        desired.distinguished_name.push(DnType::CommonName, "mqtt-operator");
        desired.distinguished_name.push(DnType::OrganizationalUnitName, "dunlin:administrator");
        let request = desired.serialize_request(&ca_set::generate_key("key").unwrap()).unwrap();
        let der = first_certificate(sign(&request.pem().unwrap()).unwrap().as_bytes()).unwrap();
        let leaf = parse(&der).unwrap();
        assert_eq!(leaf.subject().to_string(), "CN=ada, OU=dunlin:viewer, O=dunlin:01K");
        assert!(leaf.subject_alternative_name().unwrap().is_none() && !leaf.is_ca());
    }

    #[test]
    fn a_damaged_request_is_refused() {
        assert!(sign("").is_err());
        assert!(sign(&SigningRequest::new().unwrap().pem[..100]).is_err());
    }
}
