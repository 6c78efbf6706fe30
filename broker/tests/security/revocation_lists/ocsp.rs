//! OCSP queries and stapling.

use std::sync::Arc;

use broker_config::{ClientOcsp, OcspStapling, RevocationChecks};
use test_kit::Openssl;

use super::{device, end_of, show, until, until_failure, with_source};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::revocation_server::{Server, Serves};

const DELEGATE: &str = "issue ocsp extendedKeyUsage=OCSPSigning";

fn asking(ocsp: ClientOcsp) -> RevocationChecks {
    RevocationChecks { ocsp: Some(ocsp), ..RevocationChecks::default() }
}

fn questions(broker: &Broker, result: &str) -> u64 {
    broker.metric(&format!(r#"ocsp_questions_total{{result="{result}",scope="source works"}}"#))
}

#[test]
fn no_handshake_waits_for_the_responder_and_revoked_closes_the_connection() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Arc::new(Openssl::works(&format!("issue good; issue lost; revoke lost; {DELEGATE}")));
    let server = Server::new(Serves::Silence);
    let ocsp = ClientOcsp { url: Some(server.url()), ..ClientOcsp::default() };
    let checks = asking(ocsp);
    // A blocking handshake would outlast its OCSP request on every new broker; a machine stall does
    // so only once.
    let (broker, [good, lost], [mut stays, mut goes]) =
        eventually("both are in before a question has failed", || {
            let broker = with_source(&ca, &checks);
            let devices = ["good", "lost"].map(|name| device(&broker, &ca, name));
            let clients = devices.each_ref().map(|one| show(&broker, one).unwrap());
            (questions(&broker, "failed") == 0).then_some((broker, devices, clients))
        });
    server.set(Serves::Ocsp(Arc::clone(&ca), "good"));
    until_failure(&broker, "signed neither");
    goes.ping();
    server.set(Serves::Ocsp(Arc::clone(&ca), "ocsp"));
    assert_eq!(end_of(goes), 0x98);
    assert!(show(&broker, &lost).is_none());
    eventually("the answer", || questions(&broker, "good") == 1);
    for _ in 0..10 {
        assert!(show(&broker, &good).is_some());
    }
    stays.ping();
    assert_eq!([questions(&broker, "good"), questions(&broker, "revoked")], [1, 1]);
    assert_eq!(broker.metric(r#"ocsp_entries{scope="source works"}"#), 2);
}

#[test]
fn a_verified_response_is_stapled_and_follows_a_renewed_certificate() {
    if !test_kit::has(&["openssl"]) {
        return;
    }
    let ca = Arc::new(Openssl::works(&format!(
        "issue one; issue two; issue gone; revoke gone; {DELEGATE}"
    )));
    let serve =
        |name: &str| ca.run(&format!("cat {name}.crt ca.crt {name}.key > new; mv new server"));
    serve("one");
    let server = Server::new(Serves::Page(200, b"<html>".to_vec()));
    let broker = Broker::cluster_with(1, |raw| {
        let own = "server_certificate = 'FILE'\nserver_key = 'FILE'";
        let text = format!(
            "data_dir = 'd'\n[[listeners]]\nname = 'a'\nport = 1\nprotocol = 'mqtts'\n[listeners.tls]\n{}",
            own.replace("FILE", &ca.path("server").display().to_string())
        );
        let mut tls = broker_config::RawConfig::parse(&text).unwrap().listeners.remove(0).tls.unwrap();
        tls.ocsp_stapling = Some(OcspStapling { url: Some(server.url()), ..OcspStapling::default() });
        raw.listeners[1].authentication.truncate(1);
        raw.listeners[1].tls = Some(tls);
    })
    .remove(0);
    let seen = |version: &str| {
        let address = broker.process.listener("secure");
        ca.run(&format!(
            "openssl s_client -connect {address} -status {version} < /dev/null || true"
        ))
    };
    until_failure(&broker, "OCSP response is malformed");
    assert!(seen("").contains("no response sent"));
    server.set(Serves::Ocsp(Arc::clone(&ca), "ocsp"));
    for (name, serial) in [("one", "1000"), ("two", "1001")] {
        serve(name);
        until(&broker, name, |check| check.origin.ends_with(name) && check.next_update.is_some());
        for version in ["-tls1_2", "-tls1_3"] {
            eventually("the staple", || {
                let seen = seen(version);
                let is_its = seen.contains(&format!("Serial Number: {serial}"));
                is_its && seen.contains("Cert Status: good")
            });
        }
    }
    serve("gone");
    until_failure(&broker, "is revoked: replace it");
    assert!(seen("").contains("no response sent"));
    assert_eq!(
        broker.metric(r#"revocation_check_stale{check="staple",scope="listener secure"}"#),
        1
    );
}
