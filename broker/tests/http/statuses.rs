//! A 2xx status means that the message was accepted.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use test_kit::http::HttpMessage;
use test_servers::Web;

use super::{Curl, check, column, listener};
use crate::rules::fixture::Single;

const STREAM: &str =
    "\n[[stream]]\nname = 's'\ntopics = ['t']\nretention.bytes = 65536\nwhen_full = 'refuse'\n";

#[test]
fn a_full_stream_refuses_qos_0_alone_and_in_batches() {
    let Some((table, address)) = listener("") else { return };
    let (_broker, curl, large) =
        (Single::started(&(table + STREAM)), Curl::plain(address), "x".repeat(40_000));
    let line = format!(r#"{{"topic": "t", "payload": "{large}"}}"#);
    check(&curl.post("/topics", &format!("{line}\n{line}")), 207, "429");
    check(&curl.post("/topics/t", &large), 429, "");
    check(&curl.post("/topics", &format!("no JSON\n{line}")), 429, "400");
    check(&curl.post("/topics", "no JSON"), 400, "");
    check(&curl.with("-H", "Transfer-Encoding: gzip, chunked").post("/topics/x", "x"), 415, "");
    let expiring = curl.with("-H", "Mqtt-Message-Expiry: 5");
    check(&expiring.post("/topics", r#"{"topic": "other"}"#), 400, "in each line");
}

#[test]
fn the_full_queue_of_a_refusing_rule_refuses_qos_0() {
    let Some((table, address)) = listener("") else { return };
    let service = Web::start(|_| (503, String::new()));
    let tables = format!(
        "{table}\n[[sink]]\nname = 'down'\nhttp.url = {:?}\n\
         [[rule]]\nname = 'r'\nsql = 'SELECT * FROM \"t\"'\nactions = [{{ sink.name = 'down' }}]\n\
         queue = {{ messages_max = 2, when_full = 'refuse' }}\n",
        service.url("/")
    );
    let (_broker, curl) = (Single::started(&tables), Curl::plain(address));
    for status in [200, 200, 429] {
        check(&curl.post("/topics/t", "x"), status, "");
    }
}

#[test]
fn a_listener_suits_load_balancers_and_query_encoders() {
    let Some((table, address)) = listener("http = { always_200 = true, idle_timeout_seconds = 1 }")
    else {
        return;
    };
    let (_broker, curl) = (Single::started(&table), Curl::plain(address));
    for path in ["/", "/healthz", "/readyz"] {
        check(&curl.get(path), 200, "OK");
    }
    check(
        &curl.post("/topics/t?retain=true&contentType=application/ld+json%3B+v%3D1", "x"),
        200,
        "no matching",
    );
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(b"GET /retained/t HTTP/1.1\r\nhost: h\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).expect("the idle connection is closed");
    assert!(response.contains("application/ld+json; v=1"), "{response}");
}

#[test]
fn chunked_batches_reserve_memory_as_they_arrive() {
    let Some((table, address)) = listener("") else { return };
    let (_broker, line) =
        (Single::started(&table), format!(r#"{{"topic": "t", "payload": "{:20000}"}}"#, ""));
    let streams = [(); 20].map(|()| {
        let mut stream = TcpStream::connect(address).unwrap();
        write!(stream, "POST /topics HTTP/1.1\r\nhost: h\r\ntransfer-encoding: chunked\r\n\r\n")
            .unwrap();
        write!(stream, "{:x}\r\n{line}\r\n", line.len()).unwrap();
        check(&Curl::plain(address).post("/topics/t", "x"), 202, "");
        stream
    });
    for mut stream in streams {
        stream.write_all(b"0\r\n\r\n").unwrap();
        check(&HttpMessage::read(&mut BufReader::new(stream)).unwrap(), 200, "");
    }
}

#[test]
fn a_schema_that_disconnects_rejects_only_its_line_of_a_batch() {
    let Some((table, address)) = listener("") else { return };
    let schema = "\n[[schema]]\nname = 's'\ntopics = ['t']\non_failure.action = 'disconnect'\n\
        versions = [{ version = 1, json_schema.source = 'type: number' }]\n";
    let (_broker, curl) = (Single::started(&(table + schema)), Curl::plain(address));
    let lines = ["1", "text", "3"].map(|it| format!(r#"{{"topic": "t", "payload": "{it}"}}"#));
    let response = curl.post("/topics", &lines.join("\n"));
    assert_eq!(column(&response, "status"), serde_json::json!([202, 422, 202]));
    check(&curl.post("/topics/t", "text"), 422, "schema s");
}
