//! CRLs from files and URLs.

use broker_config::{Config, RevocationChecks, WhenStale};
use broker_tls::revoked::{CertificateId, Revoked};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use test_kit::Openssl;

use super::{device, end_of, show, until, until_failure, with_source};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::revocation_server::{Server, Serves};

const STALE: &str = "list stale -crl_lastupdate $(at '-3 days') -crl_nextupdate $(at '-1 hour')";

fn by_url(server: &Server, when_stale: Option<WhenStale>) -> RevocationChecks {
    let crl_urls = vec![server.url()];
    RevocationChecks { crl_urls, crl_refresh_seconds: Some(1), when_stale, ocsp: None }
}

/// A broker whose built-in user `pump` has a certificate from the CA, with CRLs in `ca.crl`.
fn with_file(ca: &Openssl, when_stale: Option<WhenStale>) -> Broker {
    let mut brokers = Broker::cluster_with(1, |raw| {
        let tls = raw.tls.as_mut().unwrap();
        (tls.client_ca, tls.client_crl) = (Some(ca.path("ca.crt")), Some(ca.path("ca.crl")));
        tls.client_revocation.when_stale = when_stale;
    });
    brokers.remove(0)
}

#[test]
fn a_fetched_crl_closes_connections_and_survives_bad_responses_and_a_restart() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue good; issue lost; list first; revoke lost; list second");
    let server = Server::new(Serves::Page(200, ca.read("first.der")));
    let mut broker = with_source(&ca, &by_url(&server, Some(WhenStale::Refuse)));
    let [good, lost] = ["good", "lost"].map(|name| device(&broker, &ca, name));
    let [mut stays, goes] = [&good, &lost].map(|one| eventually("a list", || show(&broker, one)));
    server.set(Serves::Page(200, ca.read("second.pem")));
    assert_eq!(end_of(goes), 0x98);
    stays.ping();
    for (serves, named) in [
        (Serves::Page(200, b"<html>Please log in</html>".to_vec()), "a web page"),
        (Serves::Page(200, ca.read("first.der")), "older than the one in use"),
        (Serves::Page(200, Openssl::works("list a").read("a.der")), "not signed by a trusted CA"),
        (Serves::Page(200, ca.read("second.der")[..99].to_vec()), "truncated"),
        (Serves::Page(200, vec![0; 33 << 20]), "longer than"),
        (Serves::Page(302, Vec::new()), "redirects are not followed"),
        (Serves::Page(503, Vec::new()), "status 503"),
    ] {
        server.set(serves);
        until_failure(&broker, named);
        assert!(show(&broker, &lost).is_none() && show(&broker, &good).is_some(), "{named}");
    }
    assert_eq!(broker.metric(r#"revocation_check_failing{check="list",scope="source works"}"#), 1);
    server.set(Serves::Nothing);
    broker.process.kill();
    broker.restart();
    eventually("the kept list admits", || show(&broker, &good));
    assert!(show(&broker, &lost).is_none());
}

#[test]
fn a_missing_or_stale_crl_from_a_url_raises_the_alarm_and_locks_no_client_out() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(&format!("issue good; issue lost; revoke lost; {STALE}; list fresh"));
    let server = Server::new(Serves::Nothing);
    let broker = with_source(&ca, &by_url(&server, None));
    let says =
        |text: &str| until(&broker, text, |c| c.stale.iter().any(|said| said.contains(text)));
    says("admitted unchecked");
    let unchecked = show(&broker, &device(&broker, &ca, "lost")).unwrap();
    server.set(Serves::Page(200, ca.read("stale.der")));
    assert_eq!(end_of(unchecked), 0x98);
    says("it remains in effect");
    assert!(show(&broker, &device(&broker, &ca, "good")).is_some());
    let stale = r#"revocation_check_stale{check="list",scope="source works"}"#;
    assert_eq!(broker.metric(stale), 1);
    broker.process.log("a revocation check is out of date");
    server.set(Serves::Page(200, ca.read("fresh.der")));
    broker.process.log("a revocation check is current again");
    assert_eq!(broker.metric(stale), 0);
}

#[test]
fn a_new_der_crl_file_closes_the_connections_that_it_revokes() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue pump; list a; cp a.der ca.crl");
    let broker = with_file(&ca, None);
    let pump = device(&broker, &ca, "pump");
    let (full, resumed) = (show(&broker, &pump).unwrap(), show(&broker, &pump).unwrap());
    assert!(resumed.is_resumed());
    ca.run("head -c 99 a.der > new; mv new ca.crl");
    let error = eventually("a refusal", || broker.status().certificates.last_reload_error).message;
    assert!(error.contains("ca.crl") && error.contains("truncated"), "{error}");
    assert!(show(&broker, &pump).is_some());
    ca.run("revoke pump; list b; mv b.der ca.crl");
    assert_eq!([end_of(full), end_of(resumed)], [0x98; 2]);
    assert!(show(&broker, &pump).is_none());
    ca.run("mv a.der ca.crl");
    eventually("a file may take a revocation back", || show(&broker, &pump));
}

#[test]
fn a_root_with_the_serial_number_of_a_revoked_device_locks_no_other_device_out() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(
        "openssl req -new -x509 -key ca.key -days 60 -set_serial 0x1000 -out ca.crt -subj /CN=Works
        issue lost; issue pump",
    );
    let [root, lost, pump] = ["ca", "lost", "pump"]
        .map(|name| CertificateDer::from_pem_file(ca.path(&format!("{name}.crt"))).unwrap());
    assert_eq!(CertificateId::of(&root), CertificateId::of(&lost));
    let revoked = Revoked::default();
    revoked.replace_source("works", CertificateId::of(&lost).into_iter().collect());
    assert!(!revoked.snapshot().is_chain_revoked(&[pump.clone(), root.clone()]));
    assert!(revoked.snapshot().is_chain_revoked(&[lost.clone(), root.clone()]));
    assert!(revoked.snapshot().is_chain_revoked(&[pump, lost]), "as an intermediate");
    assert!(revoked.snapshot().is_chain_revoked(&[root]), "as a device that is its own issuer");
}

#[test]
fn a_ca_reissued_without_crl_signing_usage_locks_no_client_out_and_raises_the_alarm() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works("issue pump; list a; cp a.pem ca.crl");
    let broker = with_file(&ca, None);
    let pump = device(&broker, &ca, "pump");
    eventually("the list is read", || show(&broker, &pump));
    ca.run(
        "openssl req -new -x509 -key ca.key -days 60 -subj /CN=Works -addext keyUsage=keyCertSign -out new
        mv new ca.crt",
    );
    until_failure(&broker, "reissue it with the key usage cRLSign");
    assert!(show(&broker, &device(&broker, &ca, "pump")).is_some());
}

#[test]
fn a_stale_crl_file_refuses_all_unless_configured_to_stay_in_effect() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(&format!("issue pump; {STALE}; cp stale.pem ca.crl"));
    for (when_stale, is_admitted) in [(None, false), (Some(WhenStale::Keep), true)] {
        let broker = with_file(&ca, when_stale);
        assert_eq!(show(&broker, &device(&broker, &ca, "pump")).is_some(), is_admitted);
        until(&broker, "the alarm", |check| check.stale.is_some() && check.scope == "tls");
    }
}

#[test]
fn settings_that_cannot_work_are_refused_with_their_key() {
    let files = "data_dir = 'd'\n[policy]\n[[listeners]]\nname = 'a'\nport = 1\n\
                 [tls]\nserver_certificate = 'c'\nserver_key = 'k'\n";
    for (lines, named) in [
        ("client_revocation.crl_urls = ['http://a']", "tls.client_revocation: set client_ca"),
        ("client_ca = 'c'\nclient_revocation.crl_urls = ['ldap://a']", "crl_urls: must be an http"),
        ("client_ca = 'c'\nclient_revocation.crl_urls = ['http://u:p@a']", "without credentials"),
        ("client_ca = 'c'\nclient_revocation.when_stale = 'keep'", "when_stale: configure a CRL"),
        ("client_ca = 'c'\n[tls.client_revocation.ocsp]", "ocsp.url: specify the responder"),
        ("[tls.ocsp_stapling]", "tls.ocsp_stapling.url: specify the responder"),
    ] {
        let error = format!(
            "{:#}",
            anyhow::Error::from(Config::parse(&format!("{files}{lines}")).unwrap_err())
        );
        assert!(error.contains(named), "{error}");
    }
}

#[test]
fn a_file_that_loses_the_crl_of_a_trusted_ca_locks_no_client_out_and_raises_the_alarm() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Openssl::works(
        "issue pump; list works; mv ca.crt works.crt; mv ca.key works.key
        openssl req -new -x509 $KEY -days 60 -keyout ca.key -out ca.crt -subj /CN=Other; list other
        cp ca.crt other.crt; cat works.crt >> ca.crt
        for name in other works; do printf '\\357\\273\\277'; cat $name.pem; done > ca.crl",
    );
    let broker = with_file(&ca, None);
    let pump = device(&broker, &ca, "pump");
    eventually("both lists are read", || show(&broker, &pump));
    ca.run("(cat other.pem; printf -- -----BE) > new; mv new ca.crl");
    eventually("the cut file is refused", || {
        let error = broker.status().certificates.last_reload_error;
        error.filter(|error| error.message.contains("ca.crl is truncated"))
    });
    ca.run("cp other.pem new; mv new ca.crl");
    until_failure(&broker, "ca.crl no longer contains a CRL of \"CN=Works\"");
    assert!(show(&broker, &pump).is_some());
    ca.run("mv other.crt ca.crt");
    until(&broker, "the alarm ends with the CA", |check| check.failure.is_none());
    eventually("its devices are refused", || show(&broker, &pump).is_none());
}

/// A trusted root with its CRL, and `pump` under an intermediate whose `plant.pem` `list` creates.
fn below_an_intermediate(list: &str) -> Openssl {
    Openssl::works(&format!(
        "list root; mv ca.crt root.crt; mv ca.key root.key; echo basicConstraints=CA:TRUE > e
        openssl req -new $KEY -keyout ca.key -subj /CN=Plant -out ca.csr
        openssl x509 -req -in ca.csr -CA root.crt -CAkey root.key -extfile e -out ca.crt
        issue pump; {list}; cat ca.crt >> pump.crt; cp root.crt ca.crt; cp plant.pem ca.crl",
    ))
}

#[test]
fn the_alarm_for_a_replaced_intermediate_ends_with_its_last_crl() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = below_an_intermediate(&format!("{STALE}; mv stale.pem plant.pem"));
    let broker = with_file(&ca, Some(WhenStale::Keep));
    let pump = device(&broker, &ca, "pump");
    eventually("the list admits", || show(&broker, &pump));
    until(&broker, "it is stale", |check| check.stale.is_some());
    ca.run("mv root.pem ca.crl");
    until(&broker, "the alarm ends", |check| check.stale.is_none() && check.failure.is_none());
}

#[test]
fn the_root_crl_does_not_displace_that_of_an_intermediate_sent_only_by_clients() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = below_an_intermediate("list plant");
    let broker = with_file(&ca, None);
    let pump = device(&broker, &ca, "pump");
    eventually("the list admits", || show(&broker, &pump));
    ca.run("mv root.pem ca.crl");
    until_failure(&broker, "no longer contains a CRL of \"CN=Plant\"");
    assert!(show(&broker, &pump).is_some());
    ca.run("mv plant.pem ca.crl");
    until(&broker, "the alarm ends", |check| check.failure.is_none());
}
