//! Tests of the configuration rendered for external CRLs and OCSP.

use broker_config::{Config, ProviderKind, WhenStale};

use super::SecretFiles;
use super::configuration::{Placement, render};
use super::fixture::{cluster, validated};

const PLAIN: &str = "{version: 0.1.0, authentication: [{name: works,
    certificates: {caSecretRef: {name: ca}, crlSecretRef: {name: ca}}}]}";

fn all() -> String {
    let more = "crlURLs: ['http://ca/crl'], crlRefresh: 5m, whenStale: Keep,
        ocsp: {urlFromCertificate: true, refresh: 1h}, caSecretRef";
    let stapling = "tls: {ocspStapling: {url: 'http://ca/ocsp'}}, authentication";
    PLAIN.replace("caSecretRef", more).replace("authentication", stapling)
}

#[test]
fn the_fields_reach_the_brokers_and_a_spec_without_them_has_no_new_key() {
    let text = |spec: &str| {
        let cluster = validated(spec);
        render(&cluster, &Placement::kubernetes(&cluster)).unwrap().text
    };
    assert!(!text(PLAIN).contains("revocation") && !text(PLAIN).contains("ocsp"));
    let config = Config::parse(&text(&all())).unwrap();
    assert_eq!(config.tls.unwrap().ocsp_stapling.unwrap().url.unwrap(), "http://ca/ocsp");
    let ProviderKind::Certificates(source) = &config.authentication[0].kind else { panic!() };
    let checks = source.revocation.clone();
    assert_eq!(checks.crl_urls, ["http://ca/crl"]);
    assert_eq!((checks.crl_refresh_seconds, checks.when_stale), (Some(300), Some(WhenStale::Keep)));
    assert_eq!(checks.ocsp.unwrap().refresh_seconds, Some(3_600));
}

#[test]
fn a_list_of_factory_certificates_alone_gives_the_condition() {
    let has_condition = |more: &str| {
        let spec =
            format!("{{version: 0.1.0, enrolment: {{factoryCaSecretRef: {{name: f}}{more}}}}}");
        super::revocation_checks::revocation_condition(&validated(&spec), std::iter::empty())
            .is_some()
    };
    assert!(has_condition(", factoryCrlSecretRef: {name: f}"));
    assert!(!has_condition(""));
}

#[test]
fn a_crl_in_a_secret_is_copied_to_the_file_that_the_provider_names() {
    let valid = validated(PLAIN);
    let text = render(&valid, &Placement::kubernetes(&valid)).unwrap().text;
    let config = Config::parse(&text).unwrap();
    let ProviderKind::Certificates(source) = &config.authentication[0].kind else { panic!() };
    let file = source.crl_file.as_ref().unwrap();
    assert_eq!(file.parent(), source.ca_file.parent());

    let list = &b"-----BEGIN X509 CRL-----"[..];
    let entries = [("ca.crt", &b"-----BEGIN CERTIFICATE-----"[..]), ("ca.crl", list)];
    let secret = |_: &str| Some(entries.map(|(key, value)| (key.into(), value.into())).into());
    let copies = SecretFiles::of(&valid).copy(&cluster(PLAIN), [].into(), secret);
    assert_eq!(copies[file.file_name().unwrap().to_str().unwrap()], list);
}

#[test]
fn a_secret_may_hold_its_crl_in_der_but_not_a_web_page() {
    let check = |list: &[u8]| {
        let entries = [("ca.crt", &b"-----BEGIN CERTIFICATE-----"[..]), ("ca.crl", list)];
        let secret = |_: &str| Some(entries.map(|(key, value)| (key.into(), value.into())).into());
        SecretFiles::of(&validated(PLAIN)).check(secret)
    };
    assert!(check(b"-----BEGIN X509 CRL-----").is_ok() && check(&[0x30, 0x82, 1, 0]).is_ok());
    let problem = check(b"<html>").unwrap_err().remove(0);
    assert!(problem.message.contains("a CRL in PEM or DER under the key \"ca.crl\""), "{problem}");
}
