//! Log messages for failed TLS handshakes, with real clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use test_kit::Openssl;

use crate::support::mosquitto::Mosquitto;

fn start(lines: &str, conf: &str) -> Option<(Mosquitto, Openssl)> {
    let mut broker = Mosquitto::new();
    let lines = format!("issue server\n{lines}");
    let openssl = Openssl::as_for_mosquitto_in(broker.directory.path(), &lines)?;
    let listener =
        "listener PORT 127.0.0.1\nallow_anonymous true\ncertfile server.crt\nkeyfile server.key\n";
    broker.start_with(&format!("{listener}{conf}"));
    Some((broker, openssl))
}

/// Waits for the close that follows a rejected handshake.
fn until_closed(mut client: &TcpStream) {
    let _ = client.read_to_end(&mut Vec::new());
}

#[test]
fn every_refused_client_is_logged_with_a_reason_and_a_remedy() {
    let Some((broker, openssl)) = start(
        "for name in server3 sha1 odd stranger; do cp server.key $name.key; done
        issue server3 -extfile $(with extendedKeyUsage=serverAuth)
        openssl x509 -req -in server.csr -CA ca.crt -CAkey ca.key -days -1 -out old.crt
        openssl genrsa -out short.key 1024; issue short
        openssl ecparam -name secp256k1 -genkey -noout -out k1.key; issue k1
        issue sha1 -sha1; issue odd -extfile $(with 1.2.3.5=critical,ASN1:NULL)
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout x.key -out self.crt -subj /CN=self
        cp ca.crt mine.crt
        openssl req -new -x509 -days 30 -nodes -newkey rsa:2048 -keyout ca.key -out ca.crt -subj '/CN=Other CA'
        issue stranger",
        "cafile mine.crt\nrequire_certificate true\n",
    ) else {
        return;
    };
    let port = format!("port-{}", broker.address.port());
    for (options, expected) in [
        ("", &["no usable certificate"][..]),
        ("-cert stranger.crt -key stranger.key", &["CN=stranger", "does not trust", "Other"]),
        ("-cert self.crt -key x.key", &["CN=self", "self-signed and not trusted"]),
        ("-cert old.crt -key server.key", &["CN=server", "has expired", "renew it"]),
        ("-cert server3.crt -key server3.key", &["CN=server3", "clientAuth"]),
        ("-cert k1.crt -key k1.key", &["no usable certificate", "P-256 or P-384"]),
        ("-cert sha1.crt -key sha1.key -cipher DEFAULT@SECLEVEL=0", &["CN=sha1", "with SHA-1"]),
        ("-cert odd.crt -key odd.key", &["CN=odd", "the critical extension 1.2.3.5"]),
        (
            "-cert short.crt -key short.key -cipher DEFAULT@SECLEVEL=0",
            &["CN=short", "RSA of 1024 bits"],
        ),
        (
            "-CAfile self.crt -verify_return_error",
            &["the client does not trust the issuer of the broker's"],
        ),
        ("-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256", &["has an RSA key"]),
        ("-tls1_1 -cipher DEFAULT@SECLEVEL=0", &["neither TLS 1.2 nor 1.3"]),
        ("-tls1_2 -cipher AES128-GCM-SHA256", &["enable ECDHE"]),
        ("-tls1_2 -cipher ECDHE-RSA-AES128-SHA256", &["enable ECDHE"]),
    ] {
        let connect =
            format!("openssl s_client -connect {} {options} < /dev/null || true", broker.address);
        let parts = [&[port.as_str(), "127.0.0.1:"][..], expected].concat();
        // The log is limited to a few lines per second.
        let line =
            crate::support::eventually(&format!("{options:?}: a line with {parts:?}"), || {
                openssl.run(&connect);
                let lines = broker.lines_with("a client's handshake failed");
                lines.into_iter().find(|line| parts.iter().all(|part| line.contains(part)))
            });
        assert!(line.len() < 700, "{line}");
    }
}

#[test]
fn an_empty_connection_is_not_logged_and_a_plaintext_client_is() {
    let Some((broker, _)) = start("", "") else { return };
    for _ in 0..3 {
        drop(TcpStream::connect(broker.address).unwrap());
    }
    let mut client = TcpStream::connect(broker.address).unwrap();
    client.write_all(&[0x10, 12, 0, 4, b'M', b'Q', b'T', b'T', 4, 2, 0, 60, 0, 0]).unwrap();
    until_closed(&client);
    broker.log("the client did not use TLS");
    assert_eq!(broker.lines_with("handshake").len(), 1);
}

#[test]
fn only_a_few_of_many_refused_clients_are_logged_and_the_others_are_counted() {
    const CLIENTS: usize = 200;
    let Some((broker, _)) = start("", "") else { return };
    for _ in 0..CLIENTS {
        let mut client = TcpStream::connect(broker.address).unwrap();
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        until_closed(&client);
    }
    let told = || {
        let counts = broker.lines_with("more client handshakes failed");
        let counts = counts.iter().map(|line| {
            let (_, count) = line.split_once("count=").unwrap();
            count.split(' ').next().unwrap().parse::<usize>().unwrap()
        });
        (broker.lines_with("the client did not use TLS").len(), counts.sum::<usize>())
    };
    crate::support::eventually("all are told or counted", || {
        let (lines, counted) = told();
        lines + counted == CLIENTS
    });
    assert!(told().1 > 0, "nobody was left out");
}
