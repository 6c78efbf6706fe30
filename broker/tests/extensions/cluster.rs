//! Extensions replicated across a cluster.

use broker_admin_api::IntegrationState::{Failed, Running};
use broker_admin_api::path;
use mqtt_client::Options;
use test_kit::guest::{Module, hook, padded};

use super::{assert_has, change, digest, install, records, until_in_cluster};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::node::policy;
use crate::support::peer::{Peer, durable, will};

const HOOKS: &[&str] = &["publish", "deliver", "timer"];
const KEYS: &str = "timer_seconds = 1\nallow.metrics = true";
/// Three pieces.
const LARGE: usize = 1_100_000;

/// Stamps each payload on publish and on delivery.
fn stamps(version: &str) -> Vec<u8> {
    Module::new()
        .hook(
            "publish",
            &format!(
                "(call $write PAYLOAD '{{PAYLOAD}} {version} {{USERNAME}} in {{BROKER}}') PASS"
            ),
        )
        .hook("deliver", "(call $write PAYLOAD '{PAYLOAD} out {BROKER}') PASS")
        .hook(
            "timer",
            "(call $gauge 'brokers' 1L) (call $gauge 'leaders' (call $number LEADER)) PASS",
        )
        .bytes()
}

/// A message from each broker passes each hook once, on the brokers of its publisher and its receiver.
fn assert_stamped(brokers: &[Broker], version: &str) {
    let mut reader = Peer::pump(&brokers[0], Options::new("reader")).subscribed("t");
    for (number, broker) in brokers.iter().enumerate() {
        Peer::pump(broker, Options::new(&format!("pump-{number}"))).pass("t", "x", 1);
        assert_eq!(reader.message(), format!("t x {version} pump in fleet-{number} out fleet-0"));
    }
}

#[test]
fn a_multi_chunk_module_reaches_all_brokers_and_a_broken_one_replaces_it_nowhere() {
    let mut brokers = Broker::cluster(3);
    brokers[2].process.stop();
    let first = padded(stamps("v1"), LARGE);
    let before = install(&brokers[..2], &policy(&["pump"]), "x", (&first, HOOKS), KEYS);
    brokers[2].restart();
    until_in_cluster(&brokers[0], "x", |it| {
        let metrics = [("brokers".into(), 3), ("leaders".into(), 1)].into();
        it.state == Running && it.tally.digest == digest(&first) && it.tally.metrics == metrics
    });
    assert_stamped(&brokers, "v1");

    Peer::pump(&brokers[0], durable("away")).subscribed("will").leave();
    drop(Peer::pump(&brokers[1], durable("mortal").will(will("will", "gone", 1))));
    let message = Peer::pump(&brokers[2], durable("away")).message();
    assert!(message.starts_with("will gone v1 ") && message.ends_with(" out fleet-2"), "{message}");
    assert_eq!(message.matches("v1").count(), 1);

    let before = change(&brokers, &before, records("x", b"no module", HOOKS, KEYS), Vec::new());
    for broker in &brokers {
        eventually("it has failed", || {
            broker.status().integrations.iter().any(|it| it.state == Failed)
        });
    }
    let status = until_in_cluster(&brokers[1], "x", |it| it.tally.digest == digest(&first));
    assert_has(&status.problem.unwrap(), &["not a WebAssembly module"]);
    assert_stamped(&brokers, "v1");

    install(&brokers, &before, "x", (&stamps("v2"), HOOKS), KEYS);
    assert_stamped(&brokers, "v2");
}

#[test]
fn no_message_bypasses_an_extension_after_a_restart_or_a_restore() {
    let assert_first_message_is_changed = |broker: &Broker| {
        let mut reader = Peer::pump(broker, Options::new("reader")).subscribed("t");
        let mut pump = Peer::pump(broker, Options::new("pump"));
        eventually("the module is loaded", || pump.publish("t", "x").0 != 0x83);
        assert_eq!(reader.message(), "t changed");
    };
    let mut brokers = Broker::cluster(1);
    let module = padded(hook("publish", "(call $write PAYLOAD 'changed') PASS"), LARGE);
    install(&brokers, &policy(&["pump"]), "x", (&module, &["publish"]), "");
    brokers[0].process.kill();
    brokers[0].restart();
    assert_first_message_is_changed(&brokers[0]);
    let (_, backup) = brokers[0].call_bytes("GET", path::BACKUP, b"");
    drop(brokers);
    let next = Broker::start();
    assert_eq!(next.call_bytes("POST", path::RESTORE, &backup).0, 200);
    assert_first_message_is_changed(&next);
}
