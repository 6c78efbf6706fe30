//! Signs CRLs, one for each client intermediate. Source: RFC 5280 section 5.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use rcgen::{
    CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevocationReason,
    RevokedCertParams, SerialNumber,
};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{CertificateRevocationList, X509Certificate};

use crate::ca_set::Authority;
use crate::certificate::{KeyPairPem, first_certificate, parse};
use crate::error::PkiError;
use crate::purpose::Purpose;

/// How far a CRL is backdated, to allow for clock skew.
const BACKDATED_SECONDS: i64 = 300;
/// 9999-12-31T23:59:59Z, the last moment that X.509 can express.
const LAST_SECOND: i64 = 253_402_300_799;

/// A CRL entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrlEntry {
    /// Its serial number: big-endian, without leading zeros.
    pub serial: Vec<u8>,
    /// The reason code of RFC 5280 section 5.3.1.
    pub reason: u8,
    /// The revocation time in Unix seconds. Defaults to when the entry was first published.
    pub revoked_at: Option<i64>,
}

/// The CRLs of a cluster's CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Crls {
    /// One PEM block for each client intermediate.
    pub pem: String,
    /// When the CRLs must be re-signed even if unchanged.
    pub renew_at: Timestamp,
}

/// Reason code and Unix second, by serial number.
type Rows = BTreeMap<Vec<u8>, (u8, i64)>;

/// The contents of a published CRL.
#[derive(Default)]
struct Published {
    rows: Rows,
    number: u64,
    signed_at: i64,
    next_update: i64,
}

/// Keeps the `published` CRLs while their entries are current and half their lifetime remains;
/// otherwise signs new ones. `entries` receives an intermediate's DER name; the first entry for a
/// serial number wins.
///
/// A list's number is the time in milliseconds, or its predecessor's number plus one if that is
/// higher. So it grows even if the published list is lost.
///
/// # Errors
/// [`PkiError::KeyMissing`] without the intermediate's key, [`PkiError::Issue`] if it may not sign
/// lists, and [`PkiError::TimeOutOfBounds`].
pub fn ensure_crls(
    published: &str,
    authority: &Authority,
    entries: impl Fn(&[u8]) -> Vec<CrlEntry>,
    lifetime: Duration,
    now: Timestamp,
) -> Result<Crls, PkiError> {
    let out_of_bounds = || PkiError::TimeOutOfBounds { at: now };
    let (second, lifetime) =
        (now.as_second(), i64::try_from(lifetime.as_secs()).unwrap_or(i64::MAX));
    if second < BACKDATED_SECONDS || second.saturating_add(lifetime) > LAST_SECOND {
        return Err(out_of_bounds());
    }
    let (mut pem, mut renew_at) = (String::new(), second + lifetime / 2);
    let intermediates = authority.client_authorities();
    if intermediates.is_empty() {
        return Err(PkiError::KeyMissing { purpose: Purpose::Client.to_string() });
    }
    for pair in &intermediates {
        let broken =
            |problem| PkiError::AuthorityBroken { entry: "client.crt".to_owned(), problem };
        let der = first_certificate(pair.certificate.as_bytes()).map_err(broken)?;
        let certificate = parse(&der).map_err(broken)?;
        let (block, before) = find_crl(published, &certificate).unwrap_or_default();
        let mut rows = Rows::new();
        for CrlEntry { serial, reason, revoked_at } in entries(certificate.subject().as_raw()) {
            let at = revoked_at.or_else(|| Some(before.rows.get(&serial)?.1)).unwrap_or(second);
            rows.entry(serial).or_insert((reason, at.clamp(0, LAST_SECOND)));
        }
        let half = before.signed_at + lifetime / 2;
        let is_young = (before.signed_at - BACKDATED_SECONDS..half).contains(&second);
        if is_young && before.next_update - before.signed_at == lifetime && before.rows == rows {
            pem.extend([block.trim(), "\n"]);
            renew_at = renew_at.min(half);
            continue;
        }
        let number = before.number.saturating_add(1).max(now.as_millisecond().unsigned_abs());
        let next = Published { rows, number, signed_at: second, next_update: second + lifetime };
        let what = "revocation list".to_owned();
        let signed = sign_crl(&next, pair, &certificate);
        pem.push_str(&signed.map_err(|source| PkiError::Issue { what, source })?);
    }
    Ok(Crls { pem, renew_at: Timestamp::from_second(renew_at).map_err(|_| out_of_bounds())? })
}

/// Finds and parses the PEM block that this intermediate signed.
fn find_crl<'a>(pem: &'a str, issuer: &X509Certificate<'_>) -> Option<(&'a str, Published)> {
    pem.split_inclusive("-----END X509 CRL-----").find_map(|block| {
        let der = CertificateRevocationListDer::from_pem_slice(block.as_bytes()).ok()?;
        let (_, list) = x509_parser::parse_x509_crl(&der).ok()?;
        list.verify_signature(issuer.public_key()).ok()?;
        Some((block, parse_crl(&list).filter(|_| list.issuer() == issuer.subject())?))
    })
}

fn parse_crl(list: &CertificateRevocationList<'_>) -> Option<Published> {
    let rows = list.iter_revoked_certificates().map(|entry| {
        let reason = entry.reason_code().map_or(0, |(_, code)| code.0);
        (entry.serial().to_bytes_be(), (reason, entry.revocation_date.timestamp()))
    });
    Some(Published {
        rows: rows.collect(),
        number: u64::try_from(list.crl_number()?).ok()?,
        signed_at: list.last_update().timestamp() + BACKDATED_SECONDS,
        next_update: list.next_update()?.timestamp(),
    })
}

fn sign_crl(
    list: &Published,
    pair: &KeyPairPem,
    certificate: &X509Certificate<'_>,
) -> Result<String, rcgen::Error> {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let date = |second: i64| epoch + Duration::from_secs(second.unsigned_abs());
    let key_id = certificate.iter_extensions().find_map(|one| match one.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(KeyIdMethod::PreSpecified(id.0.to_vec())),
        _ => None,
    });
    let revoked = list.rows.iter().map(|(serial, (reason, at))| RevokedCertParams {
        serial_number: SerialNumber::from_slice(serial),
        revocation_time: date(*at),
        reason_code: REASONS.into_iter().find(|known| *known as u8 == *reason),
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        this_update: date(list.signed_at - BACKDATED_SECONDS),
        next_update: date(list.next_update),
        crl_number: SerialNumber::from(list.number),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: key_id.unwrap_or(KeyIdMethod::Sha256),
    };
    let issuer = Issuer::from_ca_cert_pem(&pair.certificate, KeyPair::from_pem(&pair.key)?)?;
    params.signed_by(&issuer)?.pem()
}

/// The reasons that a client's certificate can have.
const REASONS: [RevocationReason; 6] = [
    RevocationReason::KeyCompromise,
    RevocationReason::AffiliationChanged,
    RevocationReason::Superseded,
    RevocationReason::CessationOfOperation,
    RevocationReason::CertificateHold,
    RevocationReason::PrivilegeWithdrawn,
];
