//! Tests that session tickets resume on any broker and bypass no checks.

use std::sync::{Arc, OnceLock};

use broker_config::ClientCertificates::{self, Optional, Required};
use broker_core::cluster_state::ClusterSecret;
use broker_tls::TlsStore;
use rustls::ClientConfig;
use rustls::version::{TLS12, TLS13};
use test_kit::certificates::{ALWAYS, Ca, DAY, HOUR};

use super::rig::{Files, Trusted as _, listener, reload, shake};
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;

fn sharing(store: TlsStore, secret: u8) -> TlsStore {
    store.share_tickets(Arc::new(OnceLock::from(ClusterSecret([secret; 32]))));
    store
}

/// Whether the client resumes; `None`: it is refused.
fn comes(store: &TlsStore, asks: ClientCertificates, client: &Arc<ClientConfig>) -> Option<bool> {
    let shaken = shake(store.listener(0, asks).unwrap(), client, "localhost");
    shaken.ok().map(|shaken| shaken.is_resumed)
}

/// Runs a test with each version of TLS, and a device that has a ticket of the store.
fn with_ticket(dates: (i64, i64), test: impl Fn(&Files, &TlsStore, &Arc<ClientConfig>)) {
    for version in [&TLS12, &TLS13] {
        let files = Files::new();
        let store = sharing(files.member(""), 1);
        let device = files.root.client(version, Some(&files.root.localhost(dates)));
        assert_eq!(comes(&store, Required, &device), Some(false));
        test(&files, &store, &device);
    }
}

#[test]
fn a_ticket_needs_the_secret_of_its_cluster_and_the_key_of_its_server() {
    with_ticket(ALWAYS, |files, store, device| {
        let other = sharing(files.member(""), 1).listener(0, Required).unwrap();
        let shaken = shake(other, device, "localhost").unwrap();
        assert!(shaken.is_resumed && shaken.knows_client);
        assert_eq!(comes(&sharing(files.member(""), 2), Required, device), Some(false));
        comes(store, Required, device);
        files.put("tls", &files.servers.localhost(ALWAYS));
        assert_eq!(comes(&sharing(files.member(""), 1), Required, device), Some(false));
    });
}

#[test]
fn a_ticket_lasts_a_week_and_tolerates_an_hour_of_clock_skew() {
    for (later, resumes) in [
        (-HOUR - 1, true),
        (-3 * HOUR, false),
        (HOUR, true),
        (7 * DAY, true),
        (7 * DAY + HOUR, false),
    ] {
        with_ticket(ALWAYS, |files, store, device| {
            files.clock.set(later);
            assert_eq!(comes(store, Required, device), Some(resumes), "{later}");
        });
    }
}

#[test]
fn a_ticket_outlives_the_key_of_its_server_by_a_day() {
    for (later, resumes) in [(DAY, true), (DAY + 1, false)] {
        with_ticket(ALWAYS, |files, store, device| {
            files.put("tls", &files.servers.localhost(ALWAYS));
            assert_eq!((reload(store), reload(store)), (None, None));
            files.clock.set(later);
            assert_eq!(comes(store, Required, device), Some(resumes), "{later}");
        });
    }
}

#[test]
fn a_ticket_ends_with_the_certificate_in_it_however_often_it_was_renewed() {
    with_ticket((-DAY, HOUR), |files, store, device| {
        files.clock.set(HOUR);
        assert_eq!(comes(store, Required, device), Some(true));
        files.clock.set(HOUR + 1);
        assert_eq!(comes(store, Required, device), None);
    });
}

#[test]
fn a_ticket_survives_adding_a_ca_but_not_removing_its_own() {
    with_ticket(ALWAYS, |files, store, device| {
        let next = Ca::root("next");
        for (trusted, expected) in
            [(format!("{}{}", next.pem, files.root.pem), Some(true)), (next.pem.clone(), None)]
        {
            files.write("client-ca.crt", &trusted);
            assert_eq!(reload(store), None);
            assert_eq!(comes(store, Required, device), expected);
        }
    });
}

#[test]
fn a_session_without_a_client_certificate_does_not_resume_where_one_is_requested() {
    with_ticket(ALWAYS, |_, store, device| {
        for asking in [store.listener(0, Optional).unwrap(), store.listener(0, Required).unwrap()] {
            assert!(!shake(listener(store), device, "localhost").unwrap().knows_client);
            let shaken = shake(asking, device, "localhost").unwrap();
            assert!(!shaken.is_resumed && shaken.knows_client);
        }
        assert!(!shake(store.admin_config().unwrap(), device, "localhost").unwrap().is_resumed);
    });
}

#[test]
fn tls_12_tickets_of_a_standalone_broker_do_not_survive_a_restart() {
    for (version, outlives) in [(&TLS12, false), (&TLS13, true)] {
        let files = Files::new();
        let start = || sharing(files.alone("").unwrap(), 1);
        let (first, device) = (start(), files.root.client(version, None));
        assert_eq!([(); 2].map(|()| comes(&first, Optional, &device)), [Some(false), Some(true)]);
        assert_eq!(comes(&start(), Optional, &device), Some(outlives));
    }
}

#[test]
fn invalid_ticket_bytes_are_rejected() {
    let server = listener(&sharing(Files::new().member(""), 1));
    for (first, fill) in [(0, 0), (1, 0), (1, 0x80), (1, 0xFF), (2, 7)] {
        for length in 0..80 {
            let bytes = [vec![first], vec![fill; length]].concat();
            assert_eq!(server.ticketer.decrypt(&bytes), None);
        }
    }
    assert_eq!(server.ticketer.decrypt(&[]), None);
}

#[test]
fn a_device_resumes_at_each_of_three_brokers_and_after_a_restart_under_its_own_name() {
    let mut brokers = Broker::cluster(3);
    let pki = Arc::clone(&brokers[0].pki);
    let devices = [&TLS12, &TLS13].map(|version| {
        let provider = test_kit::certificates::provider();
        let roots = test_kit::certificates::roots(pki.root_pem().as_bytes()).unwrap();
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let shows = Arc::clone(&pki.device_named("pump").client_auth_cert_resolver);
        Arc::new(builder.with_root_certificates(roots).with_client_cert_resolver(shows))
    });
    // A broker may briefly have no leader, but still sends its ticket.
    let resumes = |broker: &Broker, device: &Arc<ClientConfig>| {
        let mut first = None;
        eventually("the device is let in by its certificate", || {
            let mut client = Client::try_secure(broker.process.listener("secure"), device).ok()?;
            first.get_or_insert(client.is_resumed());
            (client.connect("", None, b"") == 0).then_some(())
        });
        first.unwrap()
    };
    for device in &devices {
        let resumed: Vec<_> = brokers.iter().map(|broker| resumes(broker, device)).collect();
        assert_eq!(resumed, [false, true, true]);
    }
    brokers[2].process.kill();
    brokers[2].restart();
    assert!(devices.iter().all(|device| resumes(&brokers[2], device)));
}
