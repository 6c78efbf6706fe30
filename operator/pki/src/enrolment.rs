//! The CA that brokers sign enrolled devices' certificates with.
//!
//! Brokers hold its key. So it is a root of its own: nothing that trusts the cluster's root or its
//! intermediates trusts it.

use std::time::Duration;

use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

use crate::certificate::{self, CertificateFacts};
use crate::ensure::{Ensured, IssueReason, SecretData};
use crate::error::PkiError;

/// A third of it is left at the renewal, which is longer than most certificates of devices.
const LIFETIME: Duration = Duration::from_hours(20 * 365 * 24);

const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// Makes the CA when `existing` is `None`, and otherwise checks and keeps it. After two thirds of its
/// life it is signed anew with the same key and name, so devices' certificates stay valid.
///
/// # Errors
/// [`PkiError::EnrolmentCaBroken`] when an entry is missing or damaged: it is never replaced, because
/// that would lock out all enrolled devices. [`PkiError::Issue`] and [`PkiError::TimeOutOfBounds`].
pub fn ensure_enrolment_ca(
    existing: Option<&SecretData>,
    cluster_name: &str,
    now: Timestamp,
) -> Result<Ensured<SecretData>, PkiError> {
    let Some(data) = existing else {
        let key = KeyPair::generate().map_err(failed)?;
        // Revocation goes by the issuer's name, so each new CA gets another one.
        let mark = certificate::hex(&certificate::random_serial_number()?.to_bytes()[..4]);
        let pem = sign(&format!("{cluster_name} enrolment CA {mark}"), &key, now)?;
        let value = [(CERTIFICATE.into(), pem), (KEY.into(), key.serialize_pem().into_bytes())];
        return Ok(Ensured::Issued { value: value.into(), reason: IssueReason::Missing });
    };
    let broken = |problem| PkiError::EnrolmentCaBroken { problem };
    let entry = |name: &str| data.get(name).ok_or_else(|| broken(format!("{name} is missing")));
    let (_, key) = certificate::read_pair(entry(CERTIFICATE)?, entry(KEY)?).map_err(broken)?;
    let facts = CertificateFacts::from_pem(entry(CERTIFICATE)?).map_err(broken)?;
    let mut value = data.clone();
    if now < facts.renew_at() {
        return Ok(Ensured::Unchanged(value));
    }
    value.insert(CERTIFICATE.into(), sign(&facts.common_name, &key, now)?);
    Ok(Ensured::Issued { value, reason: IssueReason::RenewalDue { not_after: facts.not_after } })
}

fn sign(name: &str, key: &KeyPair, now: Timestamp) -> Result<Vec<u8>, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Dunlin");
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.serial_number = Some(certificate::random_serial_number()?);
    certificate::set_validity(&mut params, now, LIFETIME)?;
    Ok(params.self_signed(key).map_err(failed)?.pem().into_bytes())
}

fn failed(source: rcgen::Error) -> PkiError {
    PkiError::Issue { what: "enrolment CA".to_owned(), source }
}
