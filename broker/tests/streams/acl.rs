//! Tests that replay needs its own permission, and that current ACLs apply to each message.

use mqtt_client::{Options, Session};

use super::rig::{DURABLE, ROOMY, Reader, publish, table};
use crate::rules::fixture::Single;

/// Allows all clients to publish and subscribe, and adds these ACL file lines.
fn grant(broker: &Single, lines: &str) {
    std::fs::write(broker.path("acl"), format!("topic readwrite #\n{lines}\n")).unwrap();
}

fn started(lines: &str) -> Single {
    let mut broker = Single::new("");
    grant(&broker, lines);
    broker.replace("[policy]", &format!("[policy]\nacl_file = {:?}", broker.path("acl")));
    broker.write(&table("plant", ROOMY));
    broker.start();
    broker
}

#[test]
fn without_replay_permission_only_new_messages_can_be_read() {
    let broker = started("topic replay plant/open/#");
    publish(&broker, "plant/a", 0..1);
    let mut reader = Reader::connect(&broker, Options::new("reader"));
    for start in ["first", "-1h", "2020-01-01T00:00:00Z", "1600000000000000"] {
        assert_eq!(reader.subscribe(&format!("$stream/plant/@{start}/#"), 1).0, 0x87, "{start}");
    }
    assert_eq!(reader.subscribe("$share/g/$stream/plant/#", 1).0, 0x87);
    let reader = reader.subscribed("$stream/plant/@first/plant/open/+", 1);
    let mut reader = reader.subscribed("$stream/plant/@new/#", 1);
    publish(&broker, "plant/a", 1..2);
    reader.expect(1..2);
}

#[test]
fn a_permission_removed_during_a_replay_applies_to_the_remaining_messages() {
    let broker = started("topic replay #");
    publish(&broker, "plant/a", 0..5);
    publish(&broker, "plant/secret", 100..105);
    publish(&broker, "plant/a", 5..10);
    let readers = [("clean", Session::Clean), ("durable", DURABLE)].map(|(id, session)| {
        let options = Options::new(id).session(session).receive_maximum(1);
        let mut reader = Reader::connect(&broker, options).subscribed("$stream/plant/@first/#", 1);
        reader.expect(0..1);
        reader
    });
    grant(&broker, "topic replay #\ntopic deny plant/secret");
    broker.edit(&table("plant", ROOMY));
    readers.into_iter().for_each(|mut reader| reader.expect(1..10));
}
