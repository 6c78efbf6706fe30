//! Tests when a CRL is re-signed, and its contents.

use std::time::Duration;

use jiff::Timestamp;
use operator_pki::{Authority, AuthorityRequest, CrlEntry, Crls, ensure_authority, ensure_crls};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject as _;

const START: i64 = 1_800_000_000;
const LIFETIME: i64 = 7_200;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(START + seconds).unwrap()
}

fn authority() -> Authority {
    let wanted = AuthorityRequest { cluster_name: "fleet".to_owned() };
    ensure_authority(None, &wanted, at(0)).unwrap().into_value()
}

fn ensure(published: &str, authority: &Authority, serials: &[u8], seconds: i64) -> Crls {
    let entry = |serial: &u8| CrlEntry { serial: vec![*serial], reason: 6, revoked_at: None };
    let entries = |_: &[u8]| serials.iter().map(entry).collect::<Vec<_>>();
    let lifetime = Duration::from_secs(LIFETIME.unsigned_abs());
    ensure_crls(published, authority, entries, lifetime, at(seconds)).unwrap()
}

/// The CRL number, and the times of its entries after [`START`].
fn read(crls: &Crls) -> (u64, Vec<i64>) {
    let der = CertificateRevocationListDer::from_pem_slice(crls.pem.as_bytes()).unwrap();
    let (_, list) = x509_parser::parse_x509_crl(&der).unwrap();
    let times = list.iter_revoked_certificates().map(|e| e.revocation_date.timestamp() - START);
    (u64::try_from(list.crl_number().unwrap()).unwrap(), times.collect())
}

#[test]
fn an_unchanged_list_is_signed_again_after_half_of_its_lifetime() {
    let authority = authority();
    let first = ensure("", &authority, &[0x80], 0);
    assert_eq!(first.renew_at, at(LIFETIME / 2));
    assert_eq!(ensure(&first.pem, &authority, &[0x80], LIFETIME / 2 - 1), first);
    let second = ensure(&first.pem, &authority, &[0x80], LIFETIME / 2);
    assert!(read(&second).0 > read(&first).0);
    assert_eq!((second.renew_at, read(&second).1), (at(LIFETIME), vec![0]));
}

#[test]
fn a_change_is_signed_at_once_and_old_entries_keep_their_dates() {
    let authority = authority();
    let first = ensure("", &authority, &[1], 0);
    let second = ensure(&first.pem, &authority, &[1, 2], 10);
    assert_eq!(read(&second).1, [0, 10]);
    assert_eq!(read(&ensure(&second.pem, &authority, &[2], 20)).1, [10]);
}

#[test]
fn the_number_grows_when_the_clock_goes_back_or_the_list_is_lost() {
    let authority = authority();
    let first = ensure("", &authority, &[], 3_600);
    assert_eq!(read(&ensure(&first.pem, &authority, &[], 0)).0, read(&first).0 + 1);
    assert!(read(&ensure(&first.pem[..100], &authority, &[], 3_601)).0 > read(&first).0);
}

#[test]
fn a_crl_signed_by_another_key_is_not_trusted() {
    let forged = ensure("", &authority(), &[1], 0);
    assert_eq!(read(&ensure(&forged.pem, &authority(), &[1], 5)).1, [5]);
}
