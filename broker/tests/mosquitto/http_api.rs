//! Mosquitto 2.1's HTTP API.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_policy::PasswordHash;
use serde_json::{Value, json};
use test_kit::http::{Http, HttpMessage, connect_tcp, get};
use test_kit::{DEADLINE, free_address};
use test_servers::Pki;

use crate::support::eventually;
use crate::support::mosquitto::Mosquitto;
use crate::support::process::request;

fn conf(http: SocketAddr, lines: &str) -> String {
    let port = http.port();
    format!("listener {port} 127.0.0.1\nprotocol http_api\n{lines}\nlistener PORT 127.0.0.1\n")
}

fn start(broker: &mut Mosquitto, lines: &str) -> SocketAddr {
    let http = free_address();
    broker.start_with(&conf(http, lines));
    eventually("the HTTP API listens", || connect_tcp(http, DEADLINE).ok());
    http
}

/// `login` is `name:password`.
pub(super) fn ask(http: SocketAddr, login: &str, path: &str) -> HttpMessage {
    let client = Http::over(eventually("it listens", || connect_tcp(http, DEADLINE).ok()));
    let basic = format!("Basic {}", STANDARD.encode(login));
    client.with_header("authorization", &basic).once("GET", path, b"").unwrap()
}

fn json_of(http: SocketAddr, path: &str) -> Value {
    serde_json::from_str(&get(http, path).unwrap().1).unwrap()
}

#[test]
fn the_http_api_reports_version_listeners_and_stats_and_serves_only_its_dir() {
    let mut broker = Mosquitto::new();
    std::fs::create_dir_all(broker.path("www/sub")).unwrap();
    let long = "0123456789".repeat(20_000);
    broker.write("www/index.html", "home");
    broker.write("www/sub/a b.txt", &long);
    std::os::unix::fs::symlink("../m.conf", broker.path("www/link")).unwrap();
    let http = start(&mut broker, "http_dir www\nallow_anonymous true\nsys_interval 1");
    assert_eq!(get(http, "/api/v1/version").unwrap(), (200, env!("CARGO_PKG_VERSION").into()));
    let listener = |address: SocketAddr, protocol| json!({"port": address.port(), "protocol": protocol, "tls": false, "mtls": false, "allow_anonymous": true});
    let listeners = [listener(http, "httpapi"), listener(broker.address, "mqtt")];
    assert_eq!(json_of(http, "/api/v1/listeners"), json!({"listeners": listeners}));
    let _client = broker.client("c", None, b"");
    eventually("the client is counted", || {
        let tree = json_of(http, "/api/v1/systree");
        tree["$SYS/broker/clients/connected"] == 1
            && ["uptime", "heap/current", "heap/maximum"]
                .iter()
                .all(|name| tree[format!("$SYS/broker/{name}")].is_u64())
    });
    assert_eq!(get(http, "/").unwrap(), (200, "home".into()));
    assert!(get(http, "/sub/a%20b.txt").unwrap() == (200, long));
    for path in ["/api/v2", "/sub", "/link", "/../m.conf", "/sub/%2e%2e/", "/a%00", "/%ff"] {
        assert_eq!(get(http, path).unwrap(), (404, "Not found.\n".into()), "{path}");
    }
    let post = Http::over(connect_tcp(http, DEADLINE).unwrap()).call("POST", "/api/v1/version", "");
    assert_eq!(post.unwrap().0, 405);
    broker.write("m.conf", &conf(http, "http_dir www\nallow_anonymous false\nsys_interval 1"));
    broker.signal("HUP");
    eventually("a reload shuts strangers out", || get(http, "/").unwrap().0 == 401);
}

#[test]
fn the_http_api_needs_a_password_and_read_permission_for_its_path() {
    let mut broker = Mosquitto::new();
    let hash = PasswordHash::pbkdf2_sha512(b"se:cret", &[1; 12], 101).unwrap();
    broker.write("passwords", &format!("ada:{}\n", hash.as_str()));
    broker.write("acl", "user ada\ntopic read /api/v1/version\ntopic write /api/#\n");
    let http = start(&mut broker, "password_file passwords\nacl_file acl");
    let ask = |login, path| ask(http, login, path);
    assert_eq!(ask("ada:se:cret", "/api/v1/version").status(), 200);
    assert_eq!(ask("ada:se:cret", "/api/v1/systree").status(), 401);
    for login in ["ada:wrong", "ada:", "bob:se:cret", "ada", ":"] {
        let answer = ask(login, "/api/v1/version");
        assert!(answer.status() == 401 && answer.head.contains("Basic realm"), "{login}");
    }
    assert_eq!(get(http, "/api/v1/version").unwrap(), (401, "Not authorised\n".into()));
}

#[test]
fn the_http_api_speaks_tls_with_a_certfile() {
    let mut broker = Mosquitto::new();
    let pki = Pki::new(broker.directory.path(), 1);
    let tls = crate::support::process::config(&pki).tls.unwrap();
    let (certificate, key) = (tls.server_certificate.unwrap(), tls.server_key.unwrap());
    let (certificate, key) = (certificate.display(), key.display());
    let lines = format!("certfile {certificate}\nkeyfile {key}\nallow_anonymous true");
    let http = start(&mut broker, &lines);
    let (status, text) = request(http, &pki.device(), "GET", "/api/v1/listeners", "").unwrap();
    assert!(status == 200 && text.contains(r#""tls":true"#), "{text}");
}
