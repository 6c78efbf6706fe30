//! The console's port and page. These tests also pass with the page built without Node.js.

use std::io::{BufReader, Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use broker_admin_api::{TokenCreated, path};
use test_kit::http::{Http, HttpMessage, connect_tcp, get};
use test_kit::{DEADLINE, free_address};

use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::mosquitto::Mosquitto;
use crate::support::process::{connection, request};

const TOKEN: &str = r#"{"name": "ci", "role": "operator"}"#;

fn fetch(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> HttpMessage {
    let http = Http::over(connect_tcp(address, DEADLINE).unwrap());
    let http = headers.iter().fold(http, |http, (name, value)| http.with_header(name, value));
    http.once("GET", path, b"").unwrap()
}

fn header<'a>(answer: &'a HttpMessage, name: &str) -> &'a str {
    answer.headers().find(|header| header.0 == name).map_or("", |header| header.1)
}

/// A broker with a `mosquitto.conf` without persistence, and its logged console address.
fn alone(lines: &str) -> (Mosquitto, SocketAddr) {
    let broker = Mosquitto::started(&format!(
        "console_listen 127.0.0.1:0\n{lines}\nlistener PORT 127.0.0.1\n"
    ));
    let address = eventually("the console's address is logged", || {
        let line = broker.lines().into_iter().find(|line| line.contains("console="))?;
        line.split("console=").nth(1)?.split(' ').next()?.parse::<SocketAddr>().ok()
    });
    (broker, address)
}

#[test]
fn the_page_is_confined_compressed_and_cached_under_any_sub_path() {
    let (_broker, console) = alone("");
    let page = fetch(console, "/", &[]);
    assert!(page.status() == 200 && page.text().contains("<title>"), "{page:?}");
    assert_eq!(header(&page, "content-type"), "text/html; charset=utf-8");
    assert_eq!(header(&page, "cache-control"), "no-cache");
    let refusal = fetch(console, "/a/b/v1/status", &[]);
    assert_eq!((refusal.status(), header(&refusal, "cache-control")), (401, "no-store"));
    for answer in [&page, &refusal] {
        let policy = header(answer, "content-security-policy");
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert!(policy.contains("frame-ancestors 'none'"), "{policy}");
        assert_eq!(header(answer, "x-content-type-options"), "nosniff");
    }
    let packed = fetch(console, "/a/b/", &[("accept-encoding", "br, gzip;q=0.5")]);
    assert_eq!(header(&packed, "content-encoding"), "gzip");
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(&*packed.body).read_to_end(&mut unpacked).unwrap();
    assert_eq!(unpacked, page.body);
    assert_eq!(fetch(console, "/", &[("accept-encoding", "gzip;q=0")]).body, page.body);
    assert_eq!(fetch(console, "/", &[("if-none-match", header(&page, "etag"))]).status(), 304);
    assert_eq!(fetch(console, "/", &[("if-none-match", "W/\"0\"")]).status(), 200);
    for asset in page.text().split('"').filter_map(|text| text.strip_prefix("./assets/")) {
        let answer = fetch(console, &format!("/a/b/assets/{asset}"), &[]);
        assert!(header(&answer, "cache-control").contains("immutable"), "{}", answer.head);
        assert_ne!(header(&answer, "content-type"), "application/octet-stream", "{asset}");
    }
    let gone = fetch(console, "/a/b/assets/gone.js", &[]);
    assert_eq!((gone.status(), header(&gone, "cache-control")), (404, "no-store"));
    for (path, location) in [("/a/b", "./b/"), ("//other.example", "./other.example/")] {
        let moved = fetch(console, path, &[]);
        assert_eq!((moved.status(), header(&moved, "location")), (307, location));
    }
}

#[test]
fn the_console_accepts_only_its_own_host_names() {
    let (_broker, console) = alone("console_external_url https://mqtt.example.com/x");
    let ask = |host: &str| {
        let mut tcp = connect_tcp(console, DEADLINE).unwrap();
        write!(tcp, "GET /x/ HTTP/1.1\r\nhost: {host}\r\n\r\n").unwrap();
        HttpMessage::read(&mut BufReader::new(tcp)).unwrap()
    };
    for host in ["mqtt.example.com", "localhost:9000", &console.to_string()] {
        assert_eq!(ask(host).status(), 200, "{host}");
    }
    let refusal = ask("other.example.com");
    assert!(refusal.status() == 403 && refusal.text().contains("console.hosts"), "{refusal:?}");
}

#[test]
fn a_broker_without_persistence_names_its_socket_and_has_no_cluster_routes() {
    let (mut broker, console) = alone("");
    let line = broker.lines().into_iter().find(|line| line.contains("console-link")).unwrap();
    let socket = line.split("--socket ").nth(1).unwrap().split('"').next().unwrap().to_owned();
    let call = |path, body| {
        let stream = eventually("the socket is open", || UnixStream::connect(&socket).ok());
        Http::over(stream).call("POST", path, body).unwrap()
    };
    for path in [path::BOOTSTRAP, path::LEARNERS, path::REMOVE, path::RESTORE] {
        let (status, text) = call(path, "");
        assert!(status == 404 && text.contains("is stand-alone"), "{path}: {text}");
    }
    let created: TokenCreated =
        eventually("a token is made", || serde_json::from_str(&call(path::TOKENS, TOKEN).1).ok());
    let bearer = format!("Bearer {}", created.token);
    for path in [path::STATUS, path::METRICS, "/mqtt/v1/audit?limit=1"] {
        assert_eq!(fetch(console, path, &[]).status(), 401, "{path}");
        assert_eq!(fetch(console, path, &[("authorization", &bearer)]).status(), 200, "{path}");
    }
    assert_eq!(get(console, path::HEALTHZ).unwrap().0, 200);
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn idle_connections_are_evicted_for_new_ones() {
    let (_broker, console) = alone("");
    let mut idle: Vec<_> = (0..150).map(|_| connect_tcp(console, DEADLINE).unwrap()).collect();
    assert_eq!(get(console, "/").unwrap().0, 200);
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_member_serves_the_page_on_its_admin_port_and_with_its_certificate_on_the_console_port() {
    let console = free_address();
    let brokers = Broker::cluster_with(1, |raw| {
        (raw.console.listen, raw.console.tls) = (Some(console), true);
    });
    let (broker, stranger) = (&brokers[0], brokers[0].pki.device());
    assert_eq!(broker.process.log("started")["console"], console.to_string());
    let ask = |address, path| request(address, &stranger, "GET", path, "").unwrap();
    let admin = broker.process.admin;
    assert_eq!((ask(console, "/").0, ask(console, "/").1), (200, ask(admin, "/mqtt/").1));
    assert_eq!((ask(console, path::METRICS).0, ask(admin, path::METRICS).0), (401, 200));
    assert_eq!((ask(console, "/mqtt").0, ask(admin, "/mqtt").0), (307, 404));
    let browser = connection(admin, &stranger).unwrap().with_header("accept", "text/html, */*");
    assert_eq!(browser.call("GET", "/mqtt", "").unwrap().0, 307);
    let certified = request(console, &broker.pki.administrator(), "GET", path::STATUS, "");
    assert_eq!(certified.unwrap().0, 401, "this port asks for no certificate");
}
