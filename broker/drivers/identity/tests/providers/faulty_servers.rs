//! Tests with servers that return garbage, respond late or hang.

use broker_config::RawProvider;
use broker_identity::Driver;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::support::*;

const KINDS: [&str; 5] = ["http", "postgresql", "mysql", "redis", "ldap"];

/// A driver, and the socket that it connects to.
async fn pair(kind: &str, tls: &str, timeout_milliseconds: Option<u32>) -> (Driver, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut table = match kind {
        "http" => json!({"url": format!("http://{address}"), "response": "status"}),
        "ldap" => json!({"url": format!("ldap://{address}"), "base_dn": "dc=a"}),
        "redis" => json!({"address": address}),
        _ => json!({"address": address, "database": "d", "username": "u", "query": "$1 ?"}),
    };
    table["tls"] = json!({"mode": tls});
    let raw: RawProvider = serde_json::from_value(json!({kind: table, "requests_max": 1})).unwrap();
    (build(RawProvider { timeout_milliseconds, ..raw }), listener)
}

/// Waits until the driver waits for a reply. A MySQL server speaks first.
async fn accept(listener: &TcpListener, kind: &str) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    if kind != "mysql" {
        stream.read_u8().await.unwrap();
    }
    stream
}

#[tokio::test]
async fn a_garbage_response_makes_a_provider_unavailable() {
    // The last two are well-formed BER: an empty message, and an empty search entry.
    let replies: [&[u8]; 5] =
        [b"", b"SSH-2.0-x\r\n", b"\x01\0\0\0\x0a", b"\x30\0", b"\x30\x05\x02\x01\x01\x64\0"];
    for (kind, tls) in KINDS.into_iter().flat_map(|kind| [(kind, "disable"), (kind, "require")]) {
        for reply in replies {
            // Only the timeout ends a StartTLS that the server has abandoned.
            let timeout = ((kind, tls) == ("ldap", "require")).then_some(2_000);
            let (driver, listener) = pair(kind, tls, timeout).await;
            let serve = async {
                let mut stream = accept(&listener, kind).await;
                stream.write_all(reply).await.unwrap();
                stream.shutdown().await.unwrap();
                stream
            };
            let (outcome, _stream) = tokio::join!(login(&driver, "ada", "pw"), serve);
            assert!(outcome.starts_with("Unavailable"), "{kind} {tls} {reply:?}: {outcome}");
        }
    }
}

#[tokio::test]
async fn an_abandoned_query_closes_its_connection_so_a_late_response_is_discarded() {
    for (kind, tls) in KINDS.into_iter().flat_map(|kind| [(kind, "disable"), (kind, "require")]) {
        let (driver, listener) = pair(kind, tls, None).await;
        // More rounds than the pool has connections.
        for _ in 0..5 {
            let mut stream = tokio::select! {
                outcome = login(&driver, "ada", "pw") => panic!("{kind}: {outcome}"),
                stream = accept(&listener, kind) => stream,
            };
            let closed =
                tokio::time::timeout(DEADLINE, stream.read_to_end(&mut Vec::new())).await.is_ok();
            assert!(closed, "{kind} {tls}");
        }
    }
}
