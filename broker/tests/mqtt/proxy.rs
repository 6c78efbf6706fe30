//! Client identity from the PROXY protocol header.

use crate::support::client::{CONNACK, Client, connect};
use crate::support::metrics::number;
use crate::support::mosquitto::{Mosquitto, publish};

/// Version 2 of the header, with the command PROXY. Source: HAProxy's PROXY protocol, section 2.2.
fn version_2(family: u8, addresses: &[u8]) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n".to_vec();
    header.extend([0x21, family]);
    header.extend(u16::try_from(addresses.len()).unwrap().to_be_bytes());
    header.extend(addresses);
    header
}

/// Headers of both versions and families, with the client that each names.
fn headers() -> [(Vec<u8>, &'static str); 4] {
    let v4 = [192, 0, 2, 9, 198, 51, 100, 1, 0x12, 0x67, 0x07, 0x5B];
    let v6 = |last| [&[0x20, 1, 0x0D, 0xB8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0][..], &[last]].concat();
    let v6 = [v6(9), v6(1), vec![0x12, 0x67, 0x07, 0x5B]].concat();
    [
        (b"PROXY TCP4 192.0.2.7 198.51.100.1 4711 1883\r\n".to_vec(), "192.0.2.7:4711"),
        (b"PROXY TCP6 2001:db8::7 2001:db8::1 4711 1883\r\n".to_vec(), "[2001:db8::7]:4711"),
        (version_2(0x11, &v4), "192.0.2.9:4711"),
        (version_2(0x21, &v6), "[2001:db8::9]:4711"),
    ]
}

fn started(protocol: &str) -> Mosquitto {
    let mut broker = Mosquitto::new();
    broker.start_with_toml(
        &"data_dir = 'data'\nworkers = 1\n[log]\nlevel = 'debug'\n\
         [limits]\nconnections_per_address_max = 1\n[policy]\n[[listeners]]\nname = 'a'\n\
         protocol = 'PROTOCOL'\naddress = '127.0.0.1'\nport = PORT\nanonymous = true\n\
         proxy_protocol = true\nacknowledge_plaintext = true\n"
            .replace("PROTOCOL", protocol),
    );
    broker
}

#[test]
fn the_proxied_client_address_is_counted_and_logged_for_any_header_version() {
    let broker = started("mqtt");
    for (header, client) in headers() {
        let connects = |client_id: &str| {
            let mut connection = Client::plain(broker.address);
            connection.send(&[&header[..], &connect(client_id, None, b"", true)].concat());
            (connection.expect(CONNACK).body[1], connection)
        };
        let (accepted, first) = connects("first");
        assert_eq!(accepted, 0, "{client}");
        // Only connections from the same client exceed the limit.
        let (refused, _second) = connects("second");
        assert_eq!(refused, 0x97, "{client}");
        let line = |text: &str| broker.log_with(&[text, client]);
        line("client authenticated");
        drop(first);
        line("connection ended");
    }
    let limit = r#"limits_applied_total{limit="connections_per_address"}"#;
    assert_eq!(number(broker.metrics, limit), 4);
}

#[test]
fn a_handshake_that_fails_is_logged_with_the_client_that_the_proxy_names() {
    let broker = started("ws");
    for (header, client) in headers() {
        let mut stranger = Client::plain(broker.address);
        stranger.send(&[&header[..], b"no HTTP\r\n\r\n"].concat());
        stranger.until_closed();
        broker.log_with(&["handshake failed", client]);
    }
}

/// A header with the TLS TLV: flags, verification result and common name.
fn with_tls(flags: u8, verdict: u8, name: &str) -> Vec<u8> {
    let length = u8::try_from(name.len()).unwrap();
    let addresses = [192, 0, 2, 9, 198, 51, 100, 1, 0x12, 0x67, 0x07, 0x5B];
    let tls = [0x20, 0, length + 8, flags, 0, 0, 0, verdict, 0x22, 0, length];
    version_2(0x11, &[&addresses[..], &tls, name.as_bytes()].concat())
}

#[test]
fn a_tls_terminating_proxy_supplies_the_username_only_from_a_verified_certificate() {
    let mut broker = Mosquitto::new();
    broker.write("acl", "user pump\ntopic t\n");
    broker.start_with(
        "user root\nlistener PORT\nbind_interface lo\nenable_proxy_protocol 2\nacl_file acl\n\
         require_certificate true\nuse_identity_as_username true\nclientid_prefixes p-\n",
    );
    let answer = |header: &[u8], client_id| {
        let mut client = Client::plain(broker.address);
        client.send(&[header, &connect(client_id, Some("other"), b"", true)].concat());
        (client.receive().map(|connack| connack.body[1]), client)
    };
    let (accepted, mut pump) = answer(&with_tls(5, 0, "pump"), "p-1");
    assert_eq!(accepted, Some(0));
    assert_ne!(publish(&mut pump, "t", false), 0x87);
    for (header, cause) in [
        (headers()[0].0.clone(), "did not connect using TLS"),
        (headers()[2].0.clone(), "did not connect using TLS"),
        (with_tls(4, 0, "pump"), "did not connect using TLS"),
        (with_tls(1, 0, "pump"), "did not provide a certificate"),
        (with_tls(5, 1, "pump"), "did not provide a certificate"),
    ] {
        assert_eq!(answer(&header, "p-2").0, None, "{cause}");
        broker.log(cause);
    }
    assert_eq!(answer(&with_tls(5, 0, "\0realm\0pump"), "p-2").0, Some(0x86));
    assert_eq!(answer(&with_tls(5, 0, "pump"), "q").0, Some(0x87));
    broker.log("must start with a prefix from clientid_prefixes");
    assert!(std::net::TcpStream::connect(("127.0.0.2", broker.address.port())).is_err());
}
