//! Tracks current, replaced and revoked certificates in a user's Secret. Pure.

use std::cmp::Reverse;

use broker_revocation::{KeyId, List, Reason, Revocation};
use jiff::Timestamp;
use operator_api::user::CertificateReport;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::user::SecretData;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

/// The entry that lists the replaced certificates that are still valid, as JSON.
const EARLIER: &str = "earlierCertificates";
/// Maximum number of replaced certificates. The earliest to expire is evicted.
const EARLIER_MAX: usize = 32;
/// The entry that marks `tls.crt` as revoked. It outlives the revocation list's entry.
const REVOKED: &str = "revoked";

fn current(data: &SecretData) -> Option<Revocation> {
    let der = CertificateDer::from_pem_slice(data.get("tls.crt")?).ok()?;
    Revocation::of_certificate(&der, Reason::Unspecified).ok()
}

/// The key of a Secret's present certificate.
pub(crate) fn key_in(data: &SecretData) -> Option<KeyId> {
    operator_pki::public_key_of(data.get("tls.crt")?).map(|key| KeyId::of(&key))
}

/// The entry for the key of a Secret's revoked certificate, if the list lacks it. A serial number
/// alone does not tell the brokers the key.
pub(crate) fn unlisted_key(data: &SecretData, list: &List) -> Option<Revocation> {
    let (certificate, key) = (current(data)?, key_in(data).filter(|key| !list.has_key(*key))?);
    list.covering(&certificate).find_map(|entry| entry.with_key(key))
}

/// The certificates recorded in a Secret, the current one first.
pub(crate) fn certificates_in(data: &SecretData, reason: Reason) -> Vec<Revocation> {
    let earlier = data.get(EARLIER).and_then(|json| serde_json::from_slice(json).ok());
    let earlier: Vec<Revocation> = earlier.unwrap_or_default();
    let earlier = earlier.into_iter().filter(|entry| entry.issuer.is_some()).take(EARLIER_MAX);
    current(data).into_iter().chain(earlier).map(|entry| Revocation { reason, ..entry }).collect()
}

/// A user's certificates. Falls back to its status if the Secret is missing or unreadable.
///
/// A team's user has none: the team can write both, and could name anyone's certificate. Its
/// certificates stop working with its record.
pub(crate) fn certificates_of(
    user: &MqttUser,
    data: Option<&SecretData>,
    reason: Reason,
) -> Vec<Revocation> {
    if user.team().is_some() {
        return Vec::new();
    }
    let mut all = data.map(|data| certificates_in(data, reason)).unwrap_or_default();
    let report = user.status.as_ref().and_then(|status| status.certificate.as_ref());
    let reported = report.and_then(|report| {
        let entry = Revocation::of_serial(report.serial_number.as_ref()?.parse().ok()?, reason);
        let expires_at = report.not_after.as_ref().map(|end| end.0.as_second());
        entry.check().ok().map(|()| Revocation { expires_at, ..entry })
    });
    let reported = reported.filter(|entry| all.iter().all(|known| known.serial != entry.serial));
    all.extend(reported);
    all
}

/// Whether the serial number of a user's certificate is revoked, so its Secret needs checking.
pub(crate) fn is_serial_revoked(report: Option<&CertificateReport>, list: &List) -> bool {
    let serial = report.and_then(|report| report.serial_number.as_ref()?.parse().ok());
    serial.is_some_and(|serial| list.with_serial(&serial).next().is_some())
}

/// Drops the key of a revoked certificate, so that the next certificate gets a new one.
pub(crate) fn without_revoked_key(mut data: SecretData, list: &List) -> SecretData {
    if !list.is_empty()
        && (current(&data).is_some_and(|certificate| list.covers(&certificate))
            || key_in(&data).is_some_and(|key| list.has_key(key)))
    {
        data.remove("tls.key");
        data.insert(REVOKED.to_owned(), b"true".to_vec());
    }
    data
}

/// Whether this public key is that of a revoked certificate in the Secret. A device that keeps its
/// key must not get it signed again.
pub(crate) fn is_revoked_key(data: &SecretData, key: &[u8]) -> bool {
    let certificate = data.get("tls.crt").filter(|_| data.contains_key(REVOKED));
    certificate.and_then(|pem| operator_pki::public_key_of(pem)).is_some_and(|own| own == key)
}

/// Notes in the `next` content of a Secret which certificates it replaces, so that they can be revoked
/// with their user.
pub(crate) fn record_replaced(before: Option<&SecretData>, next: &mut SecretData, now: Timestamp) {
    let Some(before) = before else { return };
    let kept = current(next);
    let mut earlier = certificates_in(before, Reason::Unspecified);
    // A restored Secret brings its own.
    let mut own = certificates_in(next, Reason::Unspecified);
    own.retain(|entry| !earlier.contains(entry));
    earlier.append(&mut own);
    earlier.retain(|entry| Some(entry) != kept.as_ref() && !entry.has_expired(now.as_second()));
    earlier.sort_by_key(|entry| Reverse(entry.expires_at));
    earlier.truncate(EARLIER_MAX);
    if !earlier.is_empty()
        && let Ok(json) = serde_json::to_vec(&earlier)
    {
        next.insert(EARLIER.to_owned(), json);
    }
}
