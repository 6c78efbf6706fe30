//! mosquitto-go-auth with per-topic authorisation by a web service.

use std::sync::{Arc, Mutex};

use super::go_auth::{NOT_AUTHORIZED, assert_receives, hash, log_in, permissions, start};
use crate::support::client::{Client, DISCONNECT, connect_with, delayed_will, publish_qos1};
use crate::support::eventually;
use crate::support::mosquitto::{Mosquitto, publish};
use mqtt_client::{Message, Options, QoS, Session};
use serde_json::{Value, json};
use test_servers::{Web, hs256};

/// The service's configured responses and recorded requests.
#[derive(Default)]
struct State {
    /// Topics, or `*`, with the status that they get. `ann/…` gets 200 otherwise, and the rest 403.
    statuses: Vec<(&'static str, u16)>,
    /// The `Authorization` header and body of each ACL request.
    checks: Vec<(String, Value)>,
}

struct Service {
    broker: Mosquitto,
    state: Arc<Mutex<State>>,
    _web: Web,
}

impl Service {
    /// `root` is a superuser. Every login succeeds, except with the token `withdrawn`.
    fn start(backend: &str, more: &str, files: &[(&str, &str)]) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let web = Web::start(move |request| {
            let body = serde_json::from_str(&request.body).unwrap_or_else(|_| json!(request.body));
            let token = request.headers.get("authorization").cloned().unwrap_or_default();
            let granted = |is_granted| if is_granted { 200 } else { 403 };
            let status = match request.path.as_str() {
                "/user" => granted(token != "Bearer withdrawn"),
                "/super" => granted(body["username"] == "root" || token == "Bearer root"),
                _ => {
                    let (mut state, topic) =
                        (shared.lock().unwrap(), body["topic"].as_str().unwrap_or_default());
                    state.checks.push((token, body.clone()));
                    let is_unreadable = topic.ends_with("unreadable") && body["acc"] == 1;
                    let own = state.statuses.iter().find(|(own, _)| [topic, "*"].contains(own));
                    own.map_or(
                        granted(topic.starts_with("ann/") && !is_unreadable),
                        |(_, status)| *status,
                    )
                }
            };
            (status, String::new())
        });
        let port = format!("port {}", web.port());
        let options = [
            "host 127.0.0.1",
            &port,
            "getuser_uri /user",
            "superuser_uri /super",
            "aclcheck_uri /acl",
        ];
        let options = options.map(|option| format!("@{backend}_{option}\n")).concat();
        let broker = start(&format!("@backends {backend}\n{options}{more}"), files);
        Self { broker, state, _web: web }
    }

    fn answer(&self, statuses: &[(&'static str, u16)]) {
        self.state.lock().unwrap().statuses = statuses.to_vec();
    }

    fn take_checks(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.state.lock().unwrap().checks)
    }

    fn connect(&self, options: Options<'_>) -> Client {
        let connect = connect_with(options.login(Some("ann"), Some(b"secret")));
        Client::accepted(self.broker.address, &connect)
    }
}

#[test]
fn the_service_is_queried_once_per_access_while_its_response_is_cached() {
    let service =
        Service::start("http", "@cache true\n@auth_cache_seconds 900\n@acl_cache_seconds 900", &[]);
    for _ in 0..2 {
        assert_receives(&service.broker, "ann", "ann/a");
    }
    assert_receives(&service.broker, "root", "any");
    let check = |acc| {
        (
            String::new(),
            json!({"username": "ann", "clientid": "device", "topic": "ann/a", "acc": acc}),
        )
    };
    assert_eq!(service.take_checks(), [4, 2, 1].map(check));
    assert_eq!(permissions(&service.broker, "ann", ["bob/a"]), [""]);
    let mut ann = log_in(&service.broker, "ann");
    ann.subscribe("ann/#", 0);
    ann.publish("ann/unreadable", b"");
    ann.publish("ann/b", b"");
    assert_eq!(ann.message().0, "ann/b");
    assert_eq!(service.broker.lines_with("auth_opt_"), [""; 0]);
}

#[test]
fn the_service_decides_about_the_paths_of_the_http_api() {
    let http = test_kit::free_address();
    let listener = format!("listener {} 127.0.0.1\nprotocol http_api", http.port());
    let service = Service::start("http", &listener, &[]);
    service.answer(&[("/api/v1/version", 200)]);
    let ask = |path| super::http_api::ask(http, "ann:secret", path).status();
    assert_eq!((ask("/api/v1/version"), ask("/api/v1/systree")), (200, 401));
    let check =
        json!({"username": "ann", "clientid": "http-api", "topic": "/api/v1/version", "acc": 1});
    assert_eq!(service.take_checks()[0].1, check);
}

#[test]
fn password_file_users_fall_back_to_the_service_for_access_that_the_acl_file_does_not_allow() {
    let more = "@backends files,http\n@files_password_path pw\n@files_acl_path acl\n@http_params_mode form";
    let passwords = format!("ann:{}\n", hash());
    let service =
        Service::start("http", more, &[("pw", &passwords), ("acl", "user ann\ntopic own")]);
    assert_eq!(permissions(&service.broker, "ann", ["own"]), ["ws"]);
    assert_eq!(publish(&mut log_in(&service.broker, "ann"), "a&b", false), NOT_AUTHORIZED);
    let form = json!("username=ann&clientid=device&topic=a%26b&acc=2");
    assert_eq!(service.take_checks(), [(String::new(), form)]);
    service.answer(&[("*", 500)]);
    let mut ann = log_in(&service.broker, "ann");
    ann.send(&publish_qos1("ann/a", b"", false));
    let line =
        eventually("the failure", || service.broker.lines_with("provider request failed").pop());
    assert!(line.contains("files+http") && line.contains("500"), "{line}");
}

#[test]
fn a_revoked_permission_ends_when_its_cached_response_expires() {
    let service = Service::start("http", "@cache true\n@acl_cache_seconds 1", &[]);
    let mut ann = log_in(&service.broker, "ann");
    assert_ne!(publish(&mut ann, "ann/a", false), NOT_AUTHORIZED);
    service.answer(&[("ann/a", 403)]);
    eventually("the refusal", || publish(&mut ann, "ann/a", false) == NOT_AUTHORIZED);
}

#[test]
fn a_failing_service_grants_nothing_and_loses_no_acknowledged_message() {
    let service = Service::start("http", "persistence true", &[]);
    let resumed = || Options::new("reader").session(Session::Resumed { seconds: 600 });
    let mut reader = service.connect(resumed());
    reader.subscribe("ann/#", 1);
    let (mut writer, mut root) =
        (service.connect(Options::new("writer")), log_in(&service.broker, "root"));
    service.answer(&[("*", 500)]);
    assert_eq!(root.publish_acknowledged("ann/a", b"kept"), 0);
    writer.send(&publish_qos1("ann/a", b"never acknowledged", false));
    reader.expect(DISCONNECT);
    writer.expect(DISCONNECT);
    service.answer(&[]);
    let mut reader = service.connect(resumed());
    assert_eq!(root.publish_acknowledged("ann/a", b"next"), 0);
    assert_eq!([reader.acknowledged_message(), reader.acknowledged_message()], [b"kept", b"next"]);
}

#[test]
fn a_topic_on_which_a_working_service_fails_is_refused_and_blocks_nothing() {
    let service = Service::start("http", "@http_timeout 20", &[]);
    let (mut reader, mut root) =
        (service.connect(Options::new("reader")), log_in(&service.broker, "root"));
    reader.subscribe("ann/#", 0);
    service.answer(&[("ann/odd", 500)]);
    root.publish("ann/odd", b"");
    root.publish("ann/a", b"");
    assert_eq!(reader.message().0, "ann/a");
}

#[test]
fn a_will_is_published_while_the_service_allows_its_topic() {
    let service =
        Service::start("http", "persistence true\n@cache true\n@acl_cache_seconds 1", &[]);
    let mut root = log_in(&service.broker, "root");
    root.subscribe("#", 0);
    let with_will = |topic, session| {
        let will = delayed_will(Message::new(topic, b"gone", QoS::AtMostOnce), 0);
        service.connect(Options::new(topic).session(session).will(will))
    };
    let mut revoked = with_will("ann/revoked", Session::Resumed { seconds: 0 });
    service.answer(&[("ann/revoked", 403)]);
    revoked.until_closed();
    for (topic, seconds) in [("ann/plain", 0), ("ann/durable", 600)] {
        drop(with_will("bob/gone", Session::Resumed { seconds }));
        drop(with_will(topic, Session::Resumed { seconds }));
        assert_eq!(root.message().0, topic);
    }
}

#[test]
fn in_the_remote_mode_the_service_alone_evaluates_a_token_of_any_form() {
    let service = Service::start("jwt", "@jwt_mode remote", &[]);
    let signed = hs256("unknown", &json!({"sub": "ann"}));
    for token in ["opaque-key", &signed] {
        assert_eq!(permissions(&service.broker, token, ["ann/a", "bob/a"]), ["ws", ""]);
        let first = json!({"clientid": "device", "topic": "ann/a", "acc": 2});
        assert_eq!(service.take_checks()[0], (format!("Bearer {token}"), first));
        assert_eq!(service.broker.lines_with(token), [""; 0]);
    }
    service.broker.log("'ann'");
    assert_eq!(permissions(&service.broker, "root", ["bob/a"]), ["ws"]);
    assert_eq!(service.broker.refusal(Some("withdrawn"), b"any"), NOT_AUTHORIZED);
    service.broker.log("(token)");
    assert_eq!(service.broker.lines_with("withdrawn"), [""; 0]);
}

#[test]
fn a_parsed_token_needs_the_secret_and_names_its_user_to_the_service() {
    let more =
        "@jwt_mode remote\n@jwt_parse_token true\n@jwt_secret shared\n@jwt_userfield Username";
    let service = Service::start("jwt", more, &[]);
    let token = |secret| hs256(secret, &json!({"username": "ann"}));
    assert_receives(&service.broker, &token("shared"), "ann/a");
    let first = json!({"username": "ann", "clientid": "device", "topic": "ann/a", "acc": 4});
    assert_eq!(service.take_checks()[0], (format!("Bearer {}", token("shared")), first));
    assert_eq!(service.broker.refusal(Some(&token("other")), b"any"), NOT_AUTHORIZED);
}
