//! Identity provider ordering, failures and tokens.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_admin_api::path;
use broker_config::{HttpSource, JwtSource, RawProvider, TokenFrom};
use mqtt_client::{Message, Options, QoS, Session};
use serde_json::{Value, json};
use test_servers::{Web, hs256};

use super::{
    begin, broker, cluster, code, end_of, explain, log_in, may_publish, metric, permissions, source,
};
use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, connect, connect_with, delayed_will, packet};
use crate::support::eventually;
use crate::support::standalone::Standalone;

pub(super) const SECRET: &str = "a shared secret of more than 32 bytes";

fn tokens(token_from: TokenFrom) -> RawProvider {
    let secret = Some(SECRET.into());
    let jwt = JwtSource { secret, token_from, ..JwtSource::default() };
    RawProvider { name: "staff".into(), jwt: Some(jwt), ..source(3_600) }
}

fn token(name: &str, groups: &[&str], seconds: i64) -> String {
    let end = jiff::Timestamp::now().as_second() + seconds;
    hs256(SECRET, &json!({"sub": name, "groups": groups, "exp": end}))
}

pub(super) fn service(url: String, cache_seconds: u32) -> RawProvider {
    RawProvider { http: Some(HttpSource { url, ..HttpSource::default() }), ..source(cache_seconds) }
}

fn allowing_everyone() -> Web {
    Web::start(|_| {
        (200, json!({"result": "allow", "groups": ["pumps"], "max_connections": 2}).to_string())
    })
}

#[test]
fn built_in_users_come_first_and_a_refusal_ends_the_chain() {
    let web = allowing_everyone();
    let only_plain = RawProvider { listeners: vec!["plain".into()], ..service(web.url("/"), 60) };
    let broker = broker([tokens(TokenFrom::Password), only_plain]);
    assert_eq!(code(&broker, "pump", "guess"), 0x86);
    assert_eq!(code(&broker, "jwt", &token("pump", &[], 600)), 0x87, "the name of an own user");
    assert_eq!(code(&broker, "jwt", &token("ann", &[], -600)), 0x86);
    assert_eq!(code(&broker, "jwt", &token("ann\0outside\0{}", &[], 600)), 0x86);
    let mut secure = Client::secure(broker.process.listener("secure"), &broker.pki.device());
    assert_eq!(secure.connect("bob", Some("bob"), b"any"), 0x86);
    assert_eq!(metric(&broker, "questions_total"), 0);

    let _connections = [("a", 0), ("b", 0), ("c", 0x97)].map(|(client_id, expected)| {
        let mut client = begin(&broker, client_id, "bob", "any");
        assert_eq!(client.expect(CONNACK).body[1], expected);
        client
    });
    let (_, list) = broker.call("POST", path::CLIENTS_LIST, r#"{"username": "bob"}"#);
    assert_eq!(
        serde_json::from_str::<Value>(&list).unwrap()["clients"][0]["source"],
        "outside",
        "{list}"
    );
}

#[test]
fn a_token_alone_names_the_user_until_it_expires() {
    let broker = broker([tokens(TokenFrom::Password)]);
    let mut ann = Client::plain(broker.process.listener("plain"));
    assert_eq!(ann.connect("c", None, token("ann", &["pumps"], 600).as_bytes()), 0);
    assert!(may_publish(&mut ann, "pumps/ann"));
    let assumed = explain(&broker, "ann", Some(json!({"source": "staff", "groups": ["pumps"]})));
    assert_eq!(assumed["identity"]["source"], "staff");
    assert_eq!(explain(&broker, "ann", None), assumed);

    let (bob, short) = eventually("a login before the token's end", || {
        let short = token("bob", &[], 3);
        let mut bob = begin(&broker, "bob", "jwt", &short);
        (bob.expect(CONNACK).body[1] == 0).then_some((bob, short))
    });
    assert_eq!(end_of(bob), 0xA0);
    assert_eq!(code(&broker, "jwt", &short), 0x86, "the cache does not prolong a token");
}

#[test]
fn a_token_in_the_user_name_stays_out_of_the_log() {
    let broker = broker([tokens(TokenFrom::Username)]);
    assert_eq!(code(&broker, &token("ann", &[], 600), ""), 0);
    assert_eq!(code(&broker, &token("ann", &[], -600), ""), 0x86);
    assert!(broker.process.log("client refused").to_string().contains("(token)"));
    assert!(!json!(broker.process.lines()).to_string().contains("eyJ"));
}

#[test]
fn clients_waiting_for_an_unresponsive_provider_block_no_others() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let source = service(format!("http://{}/", silent.local_addr().unwrap()), 60);
    let broker = broker([RawProvider { requests_max: Some(4), ..source }]);
    let waiting: Vec<_> = (0..300).map(|n| begin(&broker, "c", &format!("u-{n}"), "any")).collect();
    eventually("all wait", || metric(&broker, "waiting") == 296);
    broker.plain("own").ping();
    assert_eq!(metric(&broker, "requests"), 4);
    drop(silent);
    for mut client in waiting {
        assert_eq!(client.expect(CONNACK).body[1], 0x88);
    }
    assert_eq!(metric(&broker, "breaker_open"), 1);
}

#[test]
fn an_unresponsive_provider_does_not_fall_through_to_the_next_one() {
    let (silent, web) = (TcpListener::bind("127.0.0.1:0").unwrap(), allowing_everyone());
    let first = service(format!("http://{}/", silent.local_addr().unwrap()), 60);
    let next = RawProvider { name: "next".into(), ..service(web.url("/"), 60) };
    let broker = broker([RawProvider { timeout_milliseconds: Some(50), ..first }, next]);
    assert_eq!(code(&broker, "ann", "any"), 0x88);
    let mut v311 = Client::plain(broker.process.listener("plain"));
    v311.send(&packet(0x10, b"\0\x04MQTT\x04\xC2\0\0\0\x01c\0\x03ann\0\x03any"));
    assert_eq!(v311.expect(CONNACK).body, [0, 3]);
    let line = broker.process.log("an identity provider request failed").to_string();
    assert!(line.contains("no response within 50 ms"), "{line}");
}

#[test]
fn connected_users_outlast_an_outage_only_within_the_grace_period() {
    let is_down = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&is_down);
    let web = Web::start(move |_| match seen.load(Ordering::Relaxed) {
        true => (200, "<html>maintenance</html>".into()),
        false => (200, json!({"result": "allow"}).to_string()),
    });
    let brokers = [3_600, 0].map(|grace| {
        broker([RawProvider { grace_seconds: Some(grace), ..service(web.url("/"), 1) }])
    });
    let [mut patient, strict] = brokers.each_ref().map(|broker| log_in(broker, "ann", "any"));
    is_down.store(true, Ordering::Relaxed);
    assert_eq!(end_of(strict), 0x98);
    eventually("three checks fail", || metric(&brokers[0], "failures_total") >= 3);
    patient.ping();
}

#[test]
fn a_durable_session_and_its_will_keep_their_user_across_brokers() {
    let web = allowing_everyone();
    let brokers = cluster(2, &[tokens(TokenFrom::Password), service(web.url("/"), 60)]);
    let resume = |broker: &Broker, password: &str| {
        let connect = connect("device", Some("ann"), password.as_bytes(), false);
        Client::open_session(broker.process.listener("plain"), &connect)
    };
    let mut own = brokers[1].plain("own");
    own.subscribe("pumps/ann/gone", 0);
    let (mut ann, first) =
        (Client::plain(brokers[0].process.listener("plain")), token("ann", &["pumps"], 600));
    let options = Options::new("device")
        .session(Session::Resumed { seconds: 3600 })
        .login(None, Some(first.as_bytes()));
    ann.send(&connect_with(
        options.will(delayed_will(Message::new("pumps/ann/gone", b"bye", QoS::AtMostOnce), 0)),
    ));
    assert_eq!(ann.expect(CONNACK).body[1], 0);
    ann.subscribe("pumps/ann/orders", 1);
    drop(ann);
    assert_eq!(own.message().1, b"bye");
    own.publish_acknowledged("pumps/ann/orders", b"go");

    let (mut ann, is_present) = resume(&brokers[1], &token("ann", &["pumps", "more"], 600));
    assert!(is_present);
    assert_eq!(ann.acknowledged_message(), b"go");
    let (namesake, is_present) = resume(&brokers[0], "any");
    assert!(!is_present, "the user of another source");
    brokers[0].change_policy(&permissions(&["pump"]), &permissions(&["pump", "ann"]));
    brokers[0].until_enforced(&permissions(&["pump", "ann"]).revision().to_string());
    assert_eq!(end_of(namesake), 0x98);
    assert!(!resume(&brokers[0], "secret").1, "the new own user");
}

#[test]
fn a_standalone_broker_queries_its_providers() {
    let mut alone =
        Standalone::new(&format!("[[authentication]]\nname = 'staff'\njwt.secret = '{SECRET}'"));
    alone.start();
    let client = || Client::plain(alone.address);
    let mut ann = client();
    assert_eq!(ann.connect("a", Some("jwt"), token("ann", &[], 600).as_bytes()), 0);
    assert!(may_publish(&mut ann, "news"), "there is no ACL file");
    assert_eq!(client().connect("b", Some("jwt"), b"guess"), 0x86);
    assert_eq!(client().connect("c", None, b"no token"), 0, "anonymous clients come in as before");
}
