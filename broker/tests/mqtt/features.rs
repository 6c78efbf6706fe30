//! Configurable broker features beyond message routing.

use std::collections::HashMap;
use std::io::Write as _;
use std::process::{Command, Stdio};

use broker_policy::record::PreviousPassword;
use broker_policy::{PasswordHash, Record, ScramCredential};

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, DISCONNECT, connect};
use crate::support::mosquitto::{Mosquitto, publish};

const NOT_AUTHORIZED: u8 = 0x87;

/// Values below `$SYS` until there is one for each of these topics.
fn values_of(client: &mut Client, topics: &[&str]) -> HashMap<String, String> {
    let mut values = HashMap::new();
    while topics.iter().any(|topic| !values.contains_key(*topic)) {
        let (topic, payload) = client.message();
        values.insert(topic, String::from_utf8(payload).unwrap());
    }
    values
}

#[test]
fn sys_topics_publish_current_values_immediately_and_then_changes() {
    let mut broker =
        Mosquitto::started("listener PORT 127.0.0.1\nallow_anonymous true\nsys_interval 1\n");
    let mut client = broker.client("watcher", None, b"");
    client.subscribe("$SYS/broker/#", 0);
    let topics =
        ["version", "uptime", "clients/total", "load/messages/received/1min", "bytes/sent"]
            .map(|name| format!("$SYS/broker/{name}"));
    let names = topics.each_ref().map(String::as_str);
    let values = values_of(&mut client, &names);
    assert!(values["$SYS/broker/version"].starts_with("dunlin version "), "{values:?}");
    assert!(values["$SYS/broker/uptime"].ends_with(" seconds"), "{values:?}");
    let mut other = broker.client("other", None, b"");
    while client.message() != ("$SYS/broker/clients/connected".to_owned(), b"2".to_vec()) {}
    assert_eq!(publish(&mut other, "$SYS/broker/version", true), NOT_AUTHORIZED);
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn without_an_interval_there_are_no_sys_topics() {
    let mut broker =
        Mosquitto::started("listener PORT 127.0.0.1\nallow_anonymous true\nsys_interval 0\n");
    let mut client = broker.client("watcher", None, b"");
    client.subscribe("$SYS/#", 0);
    client.ping();
    assert_eq!(broker.stop().code(), Some(0));
}

/// The output of the Python client; `None` without python3.
fn scram_client(broker: &Mosquitto, arguments: &[&str]) -> Option<Vec<String>> {
    scram_client_at(broker.address.port(), arguments)
}

fn scram_client_at(port: u16, arguments: &[&str]) -> Option<Vec<String>> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scram_client.py");
    let mut python = Command::new(test_kit::program("python3")?);
    let output = python.arg(script).arg(port.to_string()).args(arguments).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    Some(said.lines().map(str::to_owned).collect())
}

fn scram_line(broker: &Mosquitto, username: &str, password: &str) -> String {
    let mut command = broker.command(&["scram-password", username]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    writeln!(child.stdin.take().unwrap(), "{password}").unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

/// A broker that has not started, and the `broker.toml` that it imports for an open listener.
fn imported() -> (Mosquitto, String) {
    let broker = Mosquitto::new();
    broker.write("m.conf", "listener PORT 127.0.0.1\nallow_anonymous true\nsys_interval 0\n");
    let output = broker.command(&["import-mosquitto", "m.conf"]).output().unwrap();
    (broker, String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_client_authenticates_and_reauthenticates_with_scram() {
    let mut broker = Mosquitto::new();
    let lines = scram_line(&broker, "pump,1", "pencil") + &scram_line(&broker, "gate", "rubber");
    broker.write("passwd", &lines);
    broker.start_with("listener PORT 127.0.0.1\npassword_file passwd\npersistence true\n");
    let Some(said) = scram_client(&broker, &["pump,1", "pencil", "pump,1", "pencil"]) else {
        return;
    };
    assert_eq!((&*said[0], &*said[3]), ("connack 0x00", "again"));
    let other = scram_client(&broker, &["pump,1", "pencil", "gate", "rubber"]).unwrap();
    assert_eq!(other[3], "disconnect 0x87");
    let wrong = scram_client(&broker, &["pump,1", "pencil", "pump,1", "pen"]).unwrap();
    assert_eq!(wrong[3], "disconnect 0x87");
    // An unknown user is consistently indistinguishable from a known one.
    let nobody = [scram_client(&broker, &["eve", "x"]), scram_client(&broker, &["eve", "y"])];
    let [Some(first), Some(second)] = nobody else { panic!() };
    assert_eq!((&*first[0], &first), ("connack 0x87", &second));
    assert_eq!(scram_client(&broker, &["gate", "wrong"]).unwrap()[0], "connack 0x87");
    // An equivalent spelling is the same user; challenges use the most common parameters.
    assert_eq!(scram_client(&broker, &["\u{FF47}ate", "rubber"]).unwrap()[0], "connack 0x00");
    assert_eq!((&*said[2], &*first[2]), ("iterations 4096", "iterations 4096"));
    assert_eq!(broker.stop().code(), Some(0));
    // The secret survives a restart, and differs between brokers.
    broker.start(&["-c", "m.conf"]);
    assert_eq!(scram_client(&broker, &["eve", "x"]), Some(first.clone()));
    assert_eq!(broker.stop().code(), Some(0));
    let mut other = Mosquitto::new();
    other.write("passwd", &lines);
    other.start_with("listener PORT 127.0.0.1\npassword_file passwd\n");
    assert_ne!(scram_client(&other, &["eve", "x"]), Some(first));
    assert_eq!(other.stop().code(), Some(0));

    // Without password authentication, SCRAM is unavailable too.
    broker.start_with("listener PORT 127.0.0.1\nallow_anonymous true\n");
    assert_eq!(scram_client(&broker, &["gate", "rubber"]).unwrap()[0], "connack 0x8c");
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn scram_accepts_the_previous_password_until_the_deadline_of_a_rotation() {
    let (broker, mut policy) = (Broker::founded(), crate::support::node::policy(&["pump"]));
    let scram = |password: &[u8]| ScramCredential::derive(password, &[7; 16], 4_096).ok();
    let password = PasswordHash::pbkdf2_sha512(b"old", &[7; 16], 1).unwrap();
    for (until, with_old) in [(u64::from(u32::MAX), "connack 0x00"), (1, "connack 0x87")] {
        let mut pump = policy.client("pump").unwrap().clone();
        let previous =
            PreviousPassword { password: password.clone(), scram: scram(b"old"), since: 0, until };
        (pump.scram, pump.previous_password) = (scram(b"new"), Some(previous.into()));
        policy = broker.upsert(&policy, vec![Record::Client(pump)]);
        broker.until_enforced(&policy.revision().to_string());
        let port = broker.process.listener("plain").port();
        for (password, expected) in
            [("old", with_old), ("new", "connack 0x00"), ("x", "connack 0x87")]
        {
            let again = if expected == "connack 0x00" { &["pump", "new"][..] } else { &[] };
            let Some(said) = scram_client_at(port, &[&["pump", password], again].concat()) else {
                return;
            };
            assert_eq!(said[0], expected, "{password}");
            assert!(again.is_empty() || said[3] == "again", "{said:?}");
        }
    }
}

#[test]
fn a_configured_server_reference_is_sent_in_disconnect_and_connack() {
    let (mut broker, text) = imported();
    let reference = b"\x1c\x00\x0eb.example:8883";
    let redirect = "\n[redirect]\nserver_reference = \"b.example:8883\"\n";
    broker.start_with_toml(&format!("{text}{redirect}"));
    let mut client = broker.client("c", None, b"");
    broker.signal("TERM");
    let end = client.expect(DISCONNECT).body;
    assert_eq!((end[0], &end[2..]), (0x9C, &reference[..]));
    assert_eq!(broker.wait().code(), Some(0));

    broker.start_with_toml(&format!("{text}{redirect}refuse_connects = true\n"));
    let mut client = Client::plain(broker.address);
    client.send(&connect("c", None, b"", true));
    let answer = client.expect(CONNACK).body;
    assert_eq!((answer[1], &answer[3..]), (0x9C, &reference[..]));
    assert_eq!(broker.stop().code(), Some(0));

    broker.write("broker.toml", &format!("{text}\n[redirect]\nrefuse_connects = true\n"));
    let output = broker.command(&["check", "--config", "broker.toml"]).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("redirect.server_reference is not set"), "{said}");
}

#[test]
fn a_delayed_message_is_published_after_its_publisher_has_gone() {
    let (mut broker, text) = imported();
    broker.start_with_toml(&text.replace("messages_max = 0", "messages_max = 2"));
    let mut client = broker.client("c", None, b"");
    client.subscribe("#", 0);
    let mut publisher = broker.client("p", None, b"");
    assert_eq!(publish(&mut publisher, "$delayed/1/later", false), 0);
    assert_eq!(publish(&mut publisher, "now", false), 0);
    assert_eq!(publish(&mut publisher, "$delayed/soon/later", false), 0x90);
    drop(publisher);
    assert_eq!(client.message().0, "now");
    assert_eq!(client.message().0, "later");
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn topics_are_rewritten_and_every_client_gets_its_auto_subscription() {
    let (mut broker, text) = imported();
    let rewrite = |destination| {
        format!("{text}\n[[rewrites]]\nsource = \"old/+/#\"\ndestination = \"{destination}\"\n")
    };
    broker.write("broker.toml", &rewrite("new/$3"));
    let output = broker.command(&["check", "--config", "broker.toml"]).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("rewrites[0].destination is \"new/$3\" and its source has 2"), "{said}");

    let auto = "\n[[auto_subscriptions]]\nfilter = \"new/%c/#\"\nqos = 0\n";
    broker.start_with_toml(&(rewrite("new/$1/$2") + auto));
    let mut pump = broker.client("pump", None, b"");
    let mut other = broker.client("other", None, b"");
    other.subscribe("old/pump/#", 0);
    let mut publisher = broker.client("publisher", None, b"");
    assert_eq!(publish(&mut publisher, "old/pump/start", false), 0);
    assert_eq!(pump.message().0, "new/pump/start");
    assert_eq!(other.message().0, "new/pump/start");
    assert_eq!(broker.stop().code(), Some(0));
}
