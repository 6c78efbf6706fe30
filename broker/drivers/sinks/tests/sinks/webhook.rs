//! HTTP sink tests.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};

use broker_config::{HttpMethod, HttpSink, Secret, SinkSpec};
use broker_integration_spec::{HttpRequest, Request};
use broker_sinks::{Item, Outcome, Sink};
use test_servers::{Proxy, Web};

use crate::support::*;

/// Each request, and the thread of its connection.
type Seen = Arc<Mutex<Vec<(test_servers::Request, ThreadId)>>>;

/// The service returns a numeric body as its status, and rejects a body containing `bad`.
fn start(config: HttpSink) -> (Web, Seen, Sink) {
    let seen = Seen::default();
    let shared = seen.clone();
    let web = Web::start(move |request| {
        shared.lock().unwrap().push((request.clone(), thread::current().id()));
        match request.body.as_str() {
            "long" => (200, "x".repeat(1 << 20)),
            "[400]" => (400, r#"{"error": "database is required"}"#.into()),
            "echo" => (422, format!("unknown site 7: {} {:?}", request.path, request.headers)),
            body if body.contains("bad") => (422, String::new()),
            body => (body.parse().unwrap_or(200), String::new()),
        }
    });
    let sink = open(HttpSink { url: web.url("/in/?key=1"), ..config });
    (web, seen, sink)
}

fn open(config: HttpSink) -> Sink {
    Sink::new(&SinkSpec { http: Some(config), ..patient() }).unwrap()
}

fn call(body: &str) -> HttpRequest {
    HttpRequest {
        method: HttpMethod::Post,
        path: String::new(),
        is_path_fixed: true,
        headers: Vec::new(),
        body: body.into(),
        content_type: "text/plain",
    }
}

fn post(body: &str) -> Request {
    Request::Http(call(body))
}

fn bodies(seen: &Seen) -> Vec<String> {
    seen.lock().unwrap().drain(..).map(|(request, _)| request.body).collect()
}

#[tokio::test]
async fn the_http_status_decides_the_outcome_and_no_request_overtakes_a_pending_retry() {
    let (_web, seen, sink) = start(HttpSink::default());
    expect(
        &sink,
        &["long", "400", "204", "503", "200"].map(post),
        &[OK, "Refused…400", OK, "Unavailable…503"],
    )
    .await;
    assert_eq!(bodies(&seen), ["long", "400", "204", "503"]);
    for (status, outcome) in [
        ("401", "Unavailable"),
        ("408", "Unavailable"),
        ("429", "Unavailable"),
        ("502", "Unavailable"),
        ("302", "Doubted…deterministic: false"),
        ("404", "Doubted…deterministic: false"),
        ("409", "Doubted…deterministic: false"),
        ("500", "Doubted…deterministic: false"),
        ("413", "Refused"),
    ] {
        expect(&sink, &[post(status)], &[outcome]).await;
    }
    let chosen = HttpRequest { is_path_fixed: false, ..call("404") };
    let broken = HttpRequest { headers: vec![("site".into(), "a\r\nb: c".into())], ..call("") };
    expect(
        &sink,
        &[chosen, broken].map(Request::Http),
        &["Doubted…404…deterministic: true", "Refused…site"],
    )
    .await;
}

#[tokio::test]
async fn a_request_has_the_joined_url_its_key_and_the_current_token() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let bearer_token = Some(Secret::File { file: file.path().into() });
    let headers = [("X-Site".into(), "Köln".into())].into();
    let (_web, seen, sink) = start(HttpSink { bearer_token, headers, ..HttpSink::default() });
    let request = &Request::Http(HttpRequest {
        method: HttpMethod::Put,
        path: "/a%2Fb?c=2".into(),
        ..call("x")
    });
    for (token, row, key) in [("old", 0, "7.a"), ("néw", 2, "7-2.a")] {
        std::fs::write(&file, token).unwrap();
        assert_outcomes(
            &sink.write(&[Item { id: 7, row, action: "a", request }], false).await,
            &[OK],
        );
        let (got, _) = seen.lock().unwrap().remove(0);
        assert_eq!([got.method, got.path], ["PUT", "/in/a%2Fb?key=1&c=2"]);
        let headers = ["authorization", "idempotency-key", "content-type", "x-site"]
            .map(|name| got.headers[name].as_str());
        assert_eq!(headers, [&format!("Bearer {token}"), key, "text/plain", "Köln"]);
    }
}

#[tokio::test]
async fn a_secret_query_is_appended_and_an_invalid_one_keeps_the_message_waiting() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let query = Some(Secret::File { file: file.path().into() });
    let (_web, seen, sink) = start(HttpSink { query, ..HttpSink::default() });
    let request = [Request::Http(HttpRequest { path: "?c=2".into(), ..call("x") })];
    for invalid in ["token=a b", "token=a#b"] {
        std::fs::write(&file, invalid).unwrap();
        expect(&sink, &request, &["Unavailable…percent-encode"]).await;
    }
    std::fs::write(&file, "token=a%20b\n").unwrap();
    expect(&sink, &request, &[OK]).await;
    let paths = Vec::from_iter(seen.lock().unwrap().drain(..).map(|(it, _)| it.path));
    assert_eq!(paths, ["/in/?key=1&c=2&token=a%20b"]);
}

#[tokio::test]
async fn a_batch_shares_the_allowed_connections() {
    let (username, password) = (Some("a".into()), Some("b".into()));
    let (_web, seen, sink) = start(HttpSink { username, password, ..HttpSink::default() });
    let batch = vec![post("x"); 50];
    let (first, second) = tokio::join!(write(&sink, &batch, false), write(&sink, &batch, false));
    assert_outcomes(&[first, second].concat(), &[OK]);
    let seen = seen.lock().unwrap();
    let connections: HashSet<_> = seen.iter().map(|(_, thread)| thread).collect();
    assert_eq!((seen.len(), connections.len()), (100, 4));
    assert_eq!(seen[0].0.headers["authorization"], "Basic YTpi");
}

#[tokio::test]
async fn a_rejected_array_is_bisected_until_its_bad_elements_are_isolated() {
    let (_web, seen, sink) = start(HttpSink { json_array: true, ..HttpSink::default() });
    expect(
        &sink,
        &["1", "\"bad\"", "2,3", "4"].map(post),
        &[OK, "Refused…422", "Refused…not JSON", OK],
    )
    .await;
    let keys: HashSet<_> =
        seen.lock().unwrap().iter().map(|(r, _)| r.headers["idempotency-key"].clone()).collect();
    assert_eq!(bodies(&seen), [r#"[1,"bad"]"#, "[1]", r#"["bad"]"#, "[4]"]);
    assert_eq!(keys.len(), 4);
}

#[tokio::test]
async fn status_400_for_a_batch_may_be_a_mistake_in_the_url() {
    let (_web, _, sink) = start(HttpSink { json_array: true, ..HttpSink::default() });
    expect(&sink, &[post("400")], &["Doubted…400 Bad Request: database is required"]).await;
}

#[tokio::test]
async fn a_rejection_quotes_the_response_without_the_credentials() {
    let secret = |text: &str| Some(Secret::from(text));
    let (username, password, query) = (secret("a"), secret("b"), secret("token=s3cret"));
    for config in [
        HttpSink { username, password, ..HttpSink::default() },
        HttpSink { bearer_token: secret("s3cret\"ly"), ..HttpSink::default() },
        HttpSink { headers: [("key".into(), "Token s3cret".into())].into(), ..HttpSink::default() },
        HttpSink { query, ..HttpSink::default() },
    ] {
        let (_web, _, sink) = start(config);
        let outcomes = write(&sink, &[post("echo")], true).await;
        let [Outcome::Refused(reason)] = &outcomes[..] else { panic!("{outcomes:?}") };
        let full = reason.reveal();
        assert!(full.contains("unknown site 7") && full.contains("[redacted]"), "{full}");
        assert!(!full.contains("s3cret") && !full.contains("YTpi"), "{full}");
        assert_eq!(reason.redacted(), "the service returned 422 Unprocessable Entity");
    }
}

#[tokio::test]
async fn a_probe_sends_no_request_and_a_cut_link_makes_requests_wait() {
    let (web, seen, _) = start(HttpSink::default());
    let link = Proxy::start(&format!("127.0.0.1:{}", web.port()));
    let sink = open(HttpSink { url: format!("http://{}", link.address()), ..HttpSink::default() });
    sink.probe(&[]).await.unwrap();
    link.cut();
    expect(&sink, &[post("lost")], &["Unavailable"]).await;
    link.heal();
    expect(&sink, &[post("kept")], &[OK]).await;
    assert_eq!(bodies(&seen), ["kept"]);
}

#[tokio::test]
async fn no_request_goes_out_before_the_time_of_retry_after() {
    use std::io::{Read as _, Write as _};
    let dates = [("Fri, 01 Jan 2100 00:00:00 GMT", true), ("Sat, 01 Jan 2000 00:00:00 GMT", false)];
    for (after, is_paused) in
        [("600", true), ("0", false), ("soon", false)].into_iter().chain(dates)
    {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        thread::spawn(move || {
            let mut socket = listener.accept().unwrap().0;
            for head in [format!("429 Busy\r\nretry-after: {after}"), "200 OK".into()] {
                if socket.read(&mut [0; 4096]).is_ok_and(|bytes| bytes > 0) {
                    write!(socket, "HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n").unwrap();
                }
            }
        });
        let sink = open(HttpSink { url, ..HttpSink::default() });
        expect(&sink, &[post("")], &["Unavailable…429"]).await;
        expect(&sink, &[post("")], &[if is_paused { "Unavailable…Retry-After" } else { OK }]).await;
    }
}
