//! Revocation tests with CRLs and OCSP responses from `openssl`, on an injected clock.

use std::path::Path;
use std::sync::Arc;

use broker_certificates::CertificateFields;
use broker_config::{RevocationChecks, WhenStale};
use rustls::CertificateError::{self, ExpiredRevocationList, Revoked, UnknownRevocationStatus};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_kit::Openssl;

use super::{RevocationChecker, delay_after_success};
use crate::clock::{SystemClock, TlsClock as _};
use crate::crl::{Crl, merge};
use crate::ocsp::{Responder, Status};

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;

/// `openssl` uses the system clock for its timestamps.
fn unix_now() -> i64 {
    SystemClock::start().unix()
}

fn certificate(ca: &Openssl, name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(ca.path(&format!("{name}.crt"))).unwrap()
}

fn by_file(ca: &Openssl, bytes: &[u8], when_stale: Option<WhenStale>) -> Arc<RevocationChecker> {
    let settings = RevocationChecks { when_stale, ..RevocationChecks::default() };
    let checker = RevocationChecker::new("tls".into(), &settings, Some(Path::new("ca.crl")), None);
    checker.set_trusted(&[certificate(ca, "ca")], &Crl::parse_all(bytes).unwrap());
    checker
}

fn by_url(ca: &Openssl, when_stale: Option<WhenStale>) -> Arc<RevocationChecker> {
    let crl_urls = vec!["http://ca.example/crl?key=secret".to_owned()];
    let settings = RevocationChecks { crl_urls, when_stale, ..RevocationChecks::default() };
    let checker = RevocationChecker::new("tls".into(), &settings, None, None);
    checker.set_trusted(&[certificate(ca, "ca")], &[]);
    checker
}

/// Returns the error, if any.
fn download(checker: &RevocationChecker, bytes: &[u8], now: i64) -> Option<String> {
    let result = merge(checker.crls().unwrap().crls_of_url(0), bytes, &checker.authorities(), now);
    checker.update_crls(|held| held.record_fetch_result(0, result.clone()));
    checker.report(now).remove(0).failure
}

fn check(
    checker: &RevocationChecker,
    ca: &Openssl,
    name: &str,
    now: i64,
) -> Option<CertificateError> {
    checker.check(&certificate(ca, name), &[], now).err()
}

#[test]
fn a_stale_crl_refuses_all_or_stays_in_effect_as_configured() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue good; issue lost; revoke lost; list a");
    let now = unix_now();
    let fetched = |when_stale| {
        let checker = by_url(&ca, when_stale);
        assert_eq!(download(&checker, &ca.read("a.der"), now), None);
        checker
    };
    for (checker, later) in [
        (by_file(&ca, &ca.read("a.pem"), None), Some(ExpiredRevocationList)),
        (by_file(&ca, &ca.read("a.der"), Some(WhenStale::Keep)), None),
        (fetched(None), None),
        (fetched(Some(WhenStale::Refuse)), Some(ExpiredRevocationList)),
    ] {
        for time in [now - HOUR, now, now + HOUR] {
            assert_eq!(check(&checker, &ca, "good", time), None);
            assert_eq!(check(&checker, &ca, "lost", time), Some(Revoked));
            assert_eq!(checker.report(time)[0].stale, None);
        }
        assert_eq!(check(&checker, &ca, "good", now + 3 * DAY), later);
        assert_eq!(check(&checker, &ca, "lost", now + 3 * DAY), Some(Revoked));
        let report = checker.report(now + 3 * DAY).remove(0);
        assert!(report.stale.unwrap().contains("\"CN=Works\" expired at"));
        assert!(!report.origin.contains("secret"));
    }
}

#[test]
fn a_sha_512_crl_is_accepted_and_a_sha_1_crl_is_refused_naming_the_algorithm() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca =
        Openssl::works("issue good; issue lost; revoke lost; list a -md sha512; list old -md sha1");
    let (checker, now) = (by_file(&ca, &ca.read("a.pem"), None), unix_now());
    assert_eq!(check(&checker, &ca, "good", now), None);
    assert_eq!(check(&checker, &ca, "lost", now), Some(Revoked));
    let failure = download(&by_url(&ca, None), &ca.read("old.pem"), now).unwrap();
    assert!(failure.contains("is signed with SHA-1"), "{failure}");
}

#[test]
fn a_distribution_point_may_have_any_form_of_name() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(
        "point() { # NAME LINE: a certificate and a list with this distribution point
          sections=$(printf '[%s_at]\\n%s\\n[one]\\n1.CN=Works\\n2.CN=1\\n[two]\\n1.CN=Works\\n2.CN=2' $1 $2)
          issue $1 crlDistributionPoints=$1_at \"$sections\"
          printf '[%s]\\nissuingDistributionPoint=critical,@%s_at\\n%s\\n' $1 $1 \"$sections\" >> ca.conf
          list $1 -crlexts $1
        }
        point first fullname=dirName:one; point second fullname=dirName:two
        point host fullname=DNS:ca.example",
    );
    let names = ["first", "second", "host"];
    for list in names {
        let checker = by_file(&ca, &ca.read(&format!("{list}.pem")), None);
        for name in names {
            let expected = (name != list).then_some(UnknownRevocationStatus);
            assert_eq!(check(&checker, &ca, name, unix_now()), expected, "{name} by {list}");
        }
    }
}

#[test]
fn a_bad_download_is_reported_and_leaves_the_crl_in_effect() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(
        "issue good; issue lost; list old -crl_lastupdate $(at '-2 hours'); revoke lost; list a
        list delta -crlexts delta; list ahead -crl_lastupdate $(at '+2 days')",
    );
    let (checker, now) = (by_url(&ca, None), unix_now());
    assert_eq!(download(&checker, &ca.read("a.pem"), now - HOUR), None, "a clock an hour behind");
    let (der, pem) = (ca.read("a.der"), ca.read("a.pem"));
    for (bytes, named) in [
        (b"\n<!DOCTYPE html><html>".to_vec(), "a web page"),
        (Vec::new(), "empty"),
        (der[..der.len() - 1].to_vec(), "truncated"),
        (pem[..pem.len() / 2].to_vec(), "truncated"),
        (ca.read("ca.crt"), "BEGIN X509 CRL"),
        (certificate(&ca, "ca").to_vec(), "not a valid CRL"),
        (Openssl::works("list a").read("a.der"), "not signed by a trusted CA"),
        (ca.read("old.der"), "older than the one in use"),
        (der.repeat(20_000), "over 64 CRLs"),
        (ca.read("delta.der"), "a delta CRL"),
        (ca.read("ahead.der"), "correct the clock"),
    ] {
        let failure = download(&checker, &bytes, now).unwrap();
        assert!(failure.contains(named), "{named}: {failure}");
        assert_eq!(check(&checker, &ca, "lost", now), Some(Revoked), "{named}");
        assert_eq!(check(&checker, &ca, "good", now), None, "{named}");
    }
    let windows = String::from_utf8(pem).unwrap().replace('\n', "\r\n");
    assert_eq!(download(&checker, windows.as_bytes(), now), None);
}

#[test]
fn before_the_first_crl_the_setting_decides_and_the_alarm_reports_the_outcome() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue good");
    for (when_stale, verdict, said) in [
        (None, None, "admitted unchecked"),
        (Some(WhenStale::Refuse), Some(UnknownRevocationStatus), "refused"),
    ] {
        let checker = by_url(&ca, when_stale);
        download(&checker, b"", 0);
        assert_eq!(check(&checker, &ca, "good", 0), verdict);
        assert!(checker.report(0).remove(0).stale.unwrap().ends_with(said));
    }
}

#[test]
fn a_file_from_a_wrong_signer_leaves_the_earlier_crl_in_effect() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue good; issue lost; revoke lost; list a");
    let (checker, now) = (by_file(&ca, &ca.read("a.pem"), None), unix_now());
    let wrong = Crl::parse_all(&Openssl::works("list a").read("a.pem")).unwrap();
    checker.set_trusted(&[certificate(&ca, "ca")], &wrong);
    assert_eq!(check(&checker, &ca, "good", now), None);
    assert_eq!(check(&checker, &ca, "lost", now), Some(Revoked));
    let report = checker.report(now).remove(0);
    assert!(report.failure.unwrap().contains("not signed") && report.stale.is_none());
}

#[test]
fn a_wrong_signature_is_verified_once_for_each_issuer() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let [ca, namesake] = [(); 2].map(|()| Openssl::works("issue good; list a"));
    let verdict = |ca: &Openssl, lists: &[Arc<Crl>]| {
        let settings = RevocationChecks::default();
        let checker =
            RevocationChecker::new("tls".into(), &settings, Some(Path::new("ca.crl")), None);
        checker.set_trusted(&[certificate(ca, "ca")], lists);
        check(&checker, ca, "good", unix_now())
    };
    let mut lists = Crl::parse_all(&namesake.read("a.der")).unwrap();
    assert_eq!(verdict(&ca, &lists), Some(UnknownRevocationStatus));
    // A second verification would find these bytes, and take them.
    Arc::get_mut(&mut lists[0]).unwrap().der = ca.read("a.der");
    assert_eq!(verdict(&ca, &lists), Some(UnknownRevocationStatus));
    Arc::get_mut(&mut lists[0]).unwrap().der = namesake.read("a.der");
    assert_eq!(verdict(&namesake, &lists), None);
}

#[test]
fn a_crl_of_one_distribution_point_covers_only_its_certificates() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(
        "issue one crlDistributionPoints=URI:http://ca.example/1.crl; issue plain
        issue two crlDistributionPoints=URI:http://ca.example/2.crl; list a -crlexts part",
    );
    let checker = by_file(&ca, &ca.read("a.der"), None);
    let verdicts = ["one", "plain", "two"].map(|name| check(&checker, &ca, name, unix_now()));
    assert_eq!(verdicts, [None, None, Some(UnknownRevocationStatus)]);
}

#[test]
fn the_crl_of_an_intermediate_sent_only_by_clients_applies_from_its_first_client() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let root = Openssl::works("");
    let ca = Openssl::works(&format!(
        "openssl req -new -key ca.key -subj /CN=Plant -out ca.csr; echo basicConstraints=CA:TRUE > e
        openssl x509 -req -in ca.csr -CA {0}.crt -CAkey {0}.key -extfile e -out ca.crt
        issue lost; list a; revoke lost; list b",
        root.path("ca").display()
    ));
    let (checker, now) = (by_file(&root, &ca.read("a.pem"), None), unix_now());
    assert_eq!(checker.check(&certificate(&ca, "lost"), &[certificate(&ca, "ca")], now), Ok(()));
    checker.set_trusted(&[certificate(&root, "ca")], &Crl::parse_all(&ca.read("b.pem")).unwrap());
    assert_eq!(checker.crls().unwrap().in_effect(now)[0].serials.len(), 1);
}

#[test]
fn a_crl_is_refetched_at_half_its_remaining_lifetime_or_sooner() {
    let wait = |left: Option<i64>| delay_after_success(left.map(|left| 5_000 + left), 3_600, 5_000);
    assert_eq!(
        [None, Some(DAY), Some(600), Some(1), Some(-1)].map(wait),
        [3_600, 3_600, 300, 10, 60]
    );
}

#[test]
fn an_ocsp_response_must_be_current_match_the_certificate_and_come_from_issuer_or_delegate() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let stranger = Openssl::works("issue ocsp extendedKeyUsage=OCSPSigning");
    let ca = Openssl::works(
        "issue good; issue lost; revoke lost; issue ocsp extendedKeyUsage=OCSPSigning",
    );
    let facts = |name| CertificateFields::parse(&certificate(&ca, name)).unwrap();
    let responder = Responder::of(&[], &facts("ca"), Some("http://ca.example"), false).unwrap();
    let respond = |serial: &[u8], signer: &str| {
        ca.respond(&responder.encode_request(serial).unwrap(), signer)
    };
    let verdict = |response: &[u8], serial: &[u8], off: i64| {
        responder.verify(response, serial, unix_now() + off).map(|answer| answer.status)
    };
    let (good, lost) = (facts("good").serial, facts("lost").serial);
    for signer in ["ca", "ocsp"] {
        assert_eq!(verdict(&respond(&good, signer), &good, 0), Ok(Status::Good));
        assert_eq!(verdict(&respond(&lost, signer), &lost, 0), Ok(Status::Revoked));
        assert_eq!(verdict(&respond(&[7], signer), &[7], 0), Ok(Status::Unknown));
    }
    let fine = respond(&good, "ca");
    let foreign = |name| stranger.path(name).display().to_string();
    for (response, off, named) in [
        (respond(&good, "good"), 0, "signed neither"),
        (respond(&good, &foreign("ca")), 0, "signed neither"),
        (respond(&good, &foreign("ocsp")), 0, "signed neither"),
        (respond(&good, "ocsp"), 31 * DAY, "signed neither"),
        (respond(&lost, "ca"), 0, "another certificate"),
        (fine.clone(), -HOUR, "check the clocks"),
        (fine.clone(), HOUR + 1, "check the clocks"),
        (fine[..fine.len() - 1].to_vec(), 0, "truncated"),
        (b"<html>".to_vec(), 0, "OCSP response is malformed"),
        (vec![0x30, 3, 0x0A, 1, 3], 0, "TryLater"),
    ] {
        let failure = verdict(&response, &good, off).unwrap_err();
        assert!(failure.contains(named), "{named}: {failure}");
    }
}

#[test]
fn a_ca_may_be_removed_before_its_crl_without_an_alarm() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let old = Openssl::works("list a");
    let new =
        Openssl::works("openssl req -new -x509 -key ca.key -out ca.crt -subj /CN=Next; list a");
    let both = [old.read("a.pem"), new.read("a.pem")].concat();
    let checker = by_file(&old, &both, None);
    for bytes in [&both, &both, &new.read("a.pem")] {
        checker.set_trusted(&[certificate(&new, "ca")], &Crl::parse_all(bytes).unwrap());
        assert_eq!(checker.report(0).remove(0).failure, None);
    }
}
