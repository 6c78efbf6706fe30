//! An extension as an identity provider: `authenticate` and `authorise`.

use broker_admin_api::path;
use broker_core::codec::Sensitive;
use broker_core::codec::packet::{Auth, Connect, ConnectProperties};
use broker_extension::ExtensionRecord;
use broker_policy::Policy;
use broker_records::RecordKey;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Options, Packet, ReasonCode};
use serde_json::{Value, json};
use test_kit::guest::{Module, cases, hook};

use super::{Service, change, install, until_in_cluster};
use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;
use crate::support::node::policy;
use crate::support::peer::{Peer, Reply, reply, will};
use crate::support::policy::pumps_group;

const AUTHENTICATE: &[&str] = &["authenticate"];
const LOGINS: &str = "allow.logins = true\n";
const ADMIT: &str = "(call $append GROUPS 'pumps') ALLOW";

/// A cluster of one, with the user `pump` and the group `pumps`, whose members have `pumps/%u/#`.
fn cluster() -> (Vec<Broker>, Policy) {
    let brokers = Broker::cluster_with(1, |raw| raw.mqtt.connect_timeout_seconds = 60);
    let policy = change(&brokers, &policy(&["pump"]), pumps_group(), Vec::new());
    (brokers, policy)
}

fn begin(broker: &Broker, name: &str, password: &str) -> Peer {
    let mut peer = Peer::open(broker.process.listener("plain"));
    peer.begin(&Options::new(name).login(Some(name), Some(password.as_bytes())));
    peer
}

#[track_caller]
fn log_in(broker: &Broker, name: &str, password: &str) -> Peer {
    let mut peer = begin(broker, name, password);
    assert_eq!(peer.reply(), reply(0, ""), "{name}");
    peer
}

/// Authenticates a few users, each in a different way.
fn directory(service: &Service) -> Vec<u8> {
    let ann =
        cases("PASSWORD", &[("right", ADMIT)], "(call $write REASON 'wrong password') REFUSE");
    let remote =
        format!("(select ALLOW REFUSE (i32.eq {} 200))", service.post("'{USERNAME}:{PASSWORD}'"));
    let users = [
        ("ann", &*ann),
        ("token", "(call $write USERNAME '{PASSWORD}') (call $append GROUPS 'pumps') ALLOW"),
        ("brief", "(call $set_number LIFETIME 1L) ALLOW"),
        ("remote", &remote),
        ("bug", "unreachable"),
        ("pump", "ALLOW"),
    ];
    let by_name = cases("USERNAME", &users, "PASS");
    hook("authenticate", &cases("CERTIFICATE", &[("device", ADMIT)], &by_name))
}

#[test]
fn extensions_authenticate_users_without_a_record_in_order_until_they_are_removed() {
    let ((brokers, before), service) = (cluster(), Service::start());
    let keys = service.grant() + LOGINS;
    let before = install(&brokers, &before, "first", (&directory(&service), AUTHENTICATE), &keys);
    let second =
        hook("authenticate", &cases("USERNAME", &[("ann", "ALLOW"), ("cy", "ALLOW")], "PASS"));
    let before = install(&brokers, &before, "second", (&second, AUTHENTICATE), LOGINS);
    let broker = &brokers[0];
    let answer = |name, password| begin(broker, name, password).reply();

    assert_eq!(answer("ann", "guess"), reply(0x86, "extension first: wrong password"));
    assert_eq!(answer("bug", "x"), reply(0x88, "extension first has failed"));
    assert_eq!(answer("nobody", "x").0, 0x86);
    assert_eq!(answer("pump", "guess").0, 0x86, "a user with a record is not asked about");
    assert_eq!(answer("token", "pump").0, 0x87, "nor can an extension give that name away");
    let (mut ann, mut cy) = (log_in(broker, "ann", "right"), log_in(broker, "cy", "x"));
    assert_eq!([ann.publish("pumps/ann", "x").0, ann.publish("pumps/bob", "x").0], [0, 0x87]);
    assert_eq!(cy.publish("pumps/cy", "x").0, 0x87, "it is in no group");
    log_in(broker, "token", "bob").pass("pumps/bob", "x", 1);
    let list: Value = ask(broker, path::CLIENTS_LIST, &json!({"username": "cy"}));
    assert_eq!(list["clients"][0]["source"], "extension/second", "{list}");
    let mut device =
        Client::secure(broker.process.listener("secure"), &broker.pki.device_named("device"));
    assert_eq!(device.connect("device", None, b""), 0);

    let mut remote = begin(broker, "remote", "word");
    let held = service.asked("remote:word");
    ann.assert_quiet();
    held.answer(200, "");
    assert_eq!(remote.reply().0, 0);
    let mut brief = eventually("a login before its end", || {
        let mut brief = begin(broker, "brief", "x");
        (brief.reply().0 == 0).then_some(brief)
    });
    assert_eq!(brief.reply().0, 0xa0);

    change(&brokers, &before, Vec::new(), vec![RecordKey::of::<ExtensionRecord>("second")]);
    assert!(cy.reply().0 >= 0x80);
    assert_eq!(answer("cy", "x").0, 0x86);
    ann.assert_quiet();
}

/// Challenges with the supplied name, and accepts a client that echoes it.
const RIDDLE: &str = "(if (i32.eqz (call $is METHOD 'riddle')) (then (return PASS)))
    (if (call $is STATE '') (then
      (call $write STATE '{PASSWORD}') (call $write REPLY 'who is {PASSWORD}?') (return CHALLENGE)))
    (if (i32.eqz (call $is PASSWORD 'I am {STATE}')) (then (return REFUSE)))
    (call $write USERNAME '{STATE}') (call $append GROUPS 'pumps') (call $write REPLY 'welcome') ALLOW";

fn connect_by(broker: &Broker, method: &str, data: &str) -> Peer {
    let properties = ConnectProperties {
        authentication_method: Some(method),
        authentication_data: Some(Sensitive(data.as_bytes())),
        ..ConnectProperties::default()
    };
    let connect = Connect {
        version: V5,
        is_bridge: false,
        clean_start: true,
        keep_alive_seconds: 0,
        properties,
        client_id: "",
        will: None,
        user_name: None,
        password: None,
    };
    let mut peer = Peer::open(broker.process.listener("plain"));
    peer.write(|out| connect.encode(out).unwrap());
    peer
}

/// The reason code and the Authentication Data of the next packet.
fn step(peer: &mut Peer) -> Reply {
    let (code, data) = match peer.packet() {
        Packet::Auth(it) => (it.reason_code, it.authentication_data),
        Packet::ConnAck(it) => (it.reason_code, it.properties.authentication_data),
        Packet::Disconnect(it) => (it.reason_code, None),
        other => panic!("unexpected {other:?}"),
    };
    reply(code.as_u8(), &String::from_utf8_lossy(data.map_or(&[][..], |data| data.0)))
}

fn say(peer: &mut Peer, code: u8, data: &str) -> Reply {
    let auth = Auth {
        reason_code: ReasonCode::from_u8(code).unwrap(),
        authentication_method: Some("riddle"),
        authentication_data: Some(Sensitive(data.as_bytes())),
        ..Auth::default()
    };
    peer.write(|out| auth.encode(V5, out).unwrap());
    step(peer)
}

#[test]
fn an_auth_packet_exchange_authenticates_and_reauthenticates_a_client() {
    const GO_ON: u8 = 0x18;
    const AGAIN: u8 = 0x19;
    let (brokers, before) = cluster();
    install(&brokers, &before, "sphinx", (&hook("authenticate", RIDDLE), AUTHENTICATE), LOGINS);
    let asked = |name: &str| {
        let mut peer = connect_by(&brokers[0], "riddle", name);
        assert_eq!(step(&mut peer), reply(GO_ON, &format!("who is {name}?")));
        peer
    };
    assert_eq!(step(&mut connect_by(&brokers[0], "other", "ann")).0, 0x8c);
    let (mut ann, mut bob, mut cy) = (asked("ann"), asked("bob"), asked("cy"));
    assert_eq!(say(&mut cy, GO_ON, "I am ann").0, 0x86, "each exchange has its own state");
    assert_eq!(say(&mut bob, GO_ON, "I am bob"), reply(0, "welcome"));
    assert_eq!(say(&mut ann, GO_ON, "I am ann"), reply(0, "welcome"));

    assert_eq!(say(&mut ann, AGAIN, "ann"), reply(GO_ON, "who is ann?"));
    ann.pass("pumps/ann", "during the exchange", 1);
    assert_eq!(say(&mut ann, GO_ON, "I am ann"), reply(0, "welcome"));
    ann.pass("pumps/ann", "after it", 1);

    assert_eq!(say(&mut ann, AGAIN, "ann").0, GO_ON);
    assert!(say(&mut ann, GO_ON, "I forget").0 >= 0x80);
    assert_eq!(say(&mut bob, AGAIN, "ann").0, GO_ON);
    assert!(say(&mut bob, GO_ON, "I am ann").0 >= 0x80, "a connection keeps its user");
}

#[test]
fn the_authorise_hook_decides_when_no_rule_does_and_its_results_are_cached_for_their_ttl() {
    let (brokers, before) = cluster();
    let topics = [
        ("kept", "(call $set_number LIFETIME 3600L) ALLOW"),
        ("brief", "(call $set_number LIFETIME 1L) ALLOW"),
        ("news/#", "ALLOW"),
        ("news/open", r"(select ALLOW REFUSE (call $is GROUPS '\05\00\00\00pumps'))"),
        ("bug", "unreachable"),
    ];
    let note = "(call $log 1 '{USERNAME} {ACTION} {TOPIC}')";
    let authorise = format!("{note} {}", cases("TOPIC", &topics, "PASS"));
    let module = Module::new().hook("authenticate", ADMIT).hook("authorise", &authorise).bytes();
    let keys = "allow = { logins = true, log = true }";
    install(&brokers, &before, "acl", (&module, &["authenticate", "authorise"]), keys);
    let broker = &brokers[0];
    let questions = |text: &str| {
        let log = until_in_cluster(broker, "acl", |_| true).tally.log;
        log.iter().filter(|line| line.text.contains(text)).count()
    };
    let (mut ann, mut pump) =
        (log_in(broker, "ann", "x"), Peer::pump(broker, Options::new("pump")));

    let codes = ["pumps/ann", "kept", "kept", "other"].map(|topic| ann.publish(topic, "x").0);
    assert_eq!(codes, [0, 0, 0, 0x87]);
    assert_eq!(["pumps/ann", "ann 0 kept", "ann 0 other"].map(questions), [0, 1, 1]);
    eventually("a short answer is asked for again", || {
        ann.pass("brief", "x", 1);
        questions("ann 0 brief") >= 2
    });

    assert_eq!([ann.subscribe("#").0, ann.subscribe("news/#").0], [0x87, 2]);
    ["news/closed", "news/open"].into_iter().for_each(|topic| pump.pass(topic, "x", 1));
    assert_eq!(ann.message(), "news/open x");
    assert_eq!(["ann 2 news/#", "ann 1 news/closed", "pump "].map(questions), [1, 1, 0]);

    let options = Options::new("bob").login(Some("bob"), Some(b"x")).will(will("kept", "gone", 0));
    let mut bob = Peer::open(broker.process.listener("plain")).accepted(&options);
    let mut watcher = pump.subscribed("kept");
    bob.send("bug", "x", 1);
    assert_eq!(bob.reply().0, 0x83);
    assert_eq!(watcher.message(), "kept gone");
}
