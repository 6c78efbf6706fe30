//! Tests that a login's `acl` and `expire_at` apply on every publish and delivery path.

use broker_config::RawProvider;
use mqtt_client::{Message, Options, QoS, Session};
use serde_json::{Value, json};
use test_servers::{Web, hs256};

use super::chain::{SECRET, service};
use super::{begin, broker, code, end_of, explain, log_in, may_publish};
use crate::http::{Curl, check, listener};
use crate::rules::fixture::Single;
use crate::support::client::{
    CONNACK, Client, SUBACK, connect_with, delayed_will, publish_qos1, subscribe_to,
};
use crate::support::eventually;

const PERSISTENT: Session = Session::Resumed { seconds: 3_600 };

fn acl() -> Value {
    json!([
        {"permission": "deny", "action": "all", "topic": "p/${username}"},
        {"permission": "deny", "action": "publish", "topic": "p/live", "retain": true},
        {"permission": "deny", "action": "all", "topic": "q/fast", "qos": [1, 2]},
    ])
}

/// A stand-alone broker whose own policy allows everything.
fn single(tables: &str) -> Single {
    let provider = format!("[[authentication]]\nname = 'staff'\njwt.secret = '{SECRET}'\n");
    crate::streams::rig::single(&(provider + tables))
}

fn token(acl: &Value) -> String {
    hs256(SECRET, &json!({"sub": "ann", "exp": 4_000_000_000_u64, "acl": acl}))
}

fn ann(single: &Single, acl: &Value, options: Options<'_>) -> Client {
    let connect = connect_with(options.login(Some("jwt"), Some(token(acl).as_bytes())));
    Client::accepted(single.alone.address, &connect)
}

fn may_retain(client: &mut Client, topic: &str) -> bool {
    client.publish_retained(topic, topic.as_bytes()) != 0x87
}

#[test]
fn a_tokens_acl_applies_to_publishes_and_wills() {
    let single = single("");
    let mut client = ann(&single, &acl(), Options::new("a"));
    for prefix in ["", "$delayed/3600/"] {
        let results = ["p/ann", "p/live", "q/fast", "q/other"].map(|topic| {
            let topic = format!("{prefix}{topic}");
            [may_publish(&mut client, &topic), may_retain(&mut client, &topic)]
        });
        assert_eq!(results, [[false; 2], [true, false], [false; 2], [true; 2]], "{prefix}");
    }
    let mut watcher = single.subscriber("p/#");
    for session in [Session::Clean, PERSISTENT] {
        // Each connection takes over from the one before, which publishes that one's will.
        for topic in ["p/ann", "p/live", "p/gone"] {
            let will = Message { retain: true, ..Message::new(topic, b"x", QoS::AtLeastOnce) };
            ann(&single, &acl(), Options::new("w").session(session).will(delayed_will(will, 0)));
        }
        assert_eq!(watcher.live_message().0, "p/gone");
    }
}

#[test]
fn a_tokens_acl_applies_to_every_kind_of_subscription() {
    let single = single(
        "[[auto_subscriptions]]\nfilter = 'q/fast'\nqos = 1\n\
         [[stream]]\nname = 's'\ntopics = ['p/#']\nretention.bytes = 1048576",
    );
    let mut sender = single.client("sender");
    assert!(may_retain(&mut sender, "p/ann"));
    for prefix in ["", "$share/g/", "$stream/s/@first/"] {
        let mut client = ann(&single, &acl(), Options::new("a"));
        for filter in ["p/ann", "q/fast", "q/#"] {
            client.send(&subscribe_to(&format!("{prefix}{filter}"), 1));
            assert_eq!(client.expect(SUBACK).body.last(), Some(&0x87), "{prefix}{filter}");
        }
        client.subscribe(&format!("{prefix}p/#"), 1);
        let mut sender = ann(&single, &Value::Null, Options::new("sender"));
        for topic in ["q/fast", "p/ann", "p/open"] {
            sender.send(&publish_qos1(topic, topic.as_bytes(), false));
        }
        assert!(client.receive().unwrap().body.ends_with(b"p/open"), "{prefix}");
    }
}

#[test]
fn a_resumed_session_has_the_acl_of_the_new_login() {
    let single = single("");
    let resume = |acl| ann(&single, &acl, Options::new("a").session(PERSISTENT));
    let mut client = resume(Value::Null);
    client.subscribe("p/#", 1);
    client.subscribe("q/fast", 1);
    drop(client);
    let mut sender = single.client("sender");
    let mut send = || {
        for topic in ["p/ann", "q/fast", "p/open"] {
            sender.publish_acknowledged(topic, topic.as_bytes());
        }
    };
    send();
    let mut client = resume(acl());
    assert_eq!(client.acknowledged_message(), b"p/open");
    send();
    assert_eq!(client.acknowledged_message(), b"p/open");
    client.ping();

    let mut client = resume(Value::Null);
    sender.publish_acknowledged("q/fast", b"allowed again");
    assert_eq!(client.acknowledged_message(), b"allowed again");
}

#[test]
fn a_tokens_acl_applies_to_http_requests() {
    let Some((table, address)) = listener("") else { return };
    let _single = single(&table);
    drop(Client::plain(address));
    let curl = Curl::plain(address).with("--oauth2-bearer", token(&acl()));
    check(&curl.post("/topics/p/live", "x"), 202, "");
    check(&curl.post("/topics/p/live?retain=true", "x"), 403, "");
    check(&curl.post("/topics/p/ann", "x"), 403, "");
    check(&curl.get("/retained/p/ann"), 403, "");
}

/// A service whose response depends on the user name.
fn accounts() -> (Web, RawProvider) {
    let web = Web::start(|request| {
        let now = jiff::Timestamp::now().as_second();
        let request: Value = serde_json::from_str(&request.body).unwrap();
        let (field, value) = match request["username"].as_str().unwrap() {
            "ann" => ("acl", json!({"pub": ["granted/${clientid}"]})),
            "odd" => ("acl", json!({"pub": ["${peerhost}"]})),
            "brief" => ("expire_at", json!(now + 2)),
            "expired" => ("expire_at", json!(now - 1)),
            _ => ("acl", Value::Null),
        };
        (200, json!({"result": "allow", "groups": ["pumps"], field: value}).to_string())
    });
    let source = RawProvider { refusal_cache_seconds: Some(3_600), ..service(web.url("/"), 3_600) };
    (web, source)
}

#[test]
fn a_response_restricts_fresh_and_cached_logins_or_is_refused_with_the_reason() {
    let (_web, source) = accounts();
    let broker = broker([source]);
    for _ in ["fresh", "cached"] {
        let mut ann = log_in(&broker, "ann", "any");
        assert!(may_publish(&mut ann, "granted/ann") && !may_publish(&mut ann, "pumps/ann"));
        assert_eq!(["odd", "expired"].map(|name| code(&broker, name, "any")), [0x86; 2]);
    }
    let why = explain(&broker, "ann", None).to_string();
    assert!(why.contains("denied by role $source:outside:acl"), "{why}");
    let line = broker.process.log("an identity provider returned an unusable entry").to_string();
    assert!(line.contains("acl.pub[0]: only the placeholders"), "{line}");
}

#[test]
fn a_connection_closes_at_expire_at_and_the_next_login_queries_the_service_again() {
    let (_web, source) = accounts();
    let broker = broker([source]);
    let log_in = || {
        eventually("a login before its expiry", || {
            let mut client = begin(&broker, "c", "brief", "any");
            (client.expect(CONNACK).body[1] == 0).then_some(client)
        })
    };
    assert_eq!(end_of(log_in()), 0xA0);
    log_in();
}

#[test]
fn a_tokens_acl_is_relative_to_the_mount_point() {
    let Some((table, address)) = listener("mqtt.mount_point = 'site/'") else { return };
    let _single = single(&table);
    drop(Client::plain(address));
    let curl = Curl::plain(address).with("--oauth2-bearer", token(&acl()));
    check(&curl.post("/topics/p/live", "x"), 202, "");
    check(&curl.post("/topics/p/ann", "x"), 403, "");
}
