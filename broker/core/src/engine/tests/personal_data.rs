//! Tests finding and erasing one user's data in an engine.

use broker_admin_api::{MessagePlace, PersonRequest};

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::{DelayedLimits, EngineConfig};

#[test]
fn an_erased_user_leaves_no_session_will_or_message_and_others_keep_theirs() {
    let delayed =
        DelayedLimits { messages_max: 9, bytes_max: 999, seconds_max: 9, ..DelayedLimits::NONE };
    let config = EngineConfig { delayed, ..EngineConfig::default() };
    let mut rig = Rig::with(config, policy(&["ann"], &[]));
    let reader = rig.connect(returning("reader"));
    rig.subscribe(reader, "#", AtLeastOnce);
    rig.lose(reader);
    let will = Some(Will { qos: AtLeastOnce, ..will("gone", 0) });
    let ann = rig.connect(Connect { user_name: Some("ann"), will, ..returning("phone") });
    rig.subscribe(ann, "news", AtLeastOnce);
    for topic in ["ann/a", "news", "$delayed/5/later"] {
        rig.send(ann, &Packet::Publish(publish(topic, AtLeastOnce, 1, "x")));
    }
    rig.received(ann);

    let topics = ["ann/#".into()].into();
    let person = PersonRequest { username: "ann".into(), topics, ..PersonRequest::default() };
    let (found, _) = rig.engine.inspect().messages_of(&person, 0);
    let found: Vec<_> = found.iter().map(|(place, message)| (*place, message.topic())).collect();
    let expected = [
        (MessagePlace::Delayed, "later"),
        (MessagePlace::QueuedForOthers, "ann/a"),
        (MessagePlace::Queued, "news"),
        (MessagePlace::Will, "gone"),
    ];
    assert_eq!(found, expected);

    assert_eq!(rig.engine.erase_user(rig.now, &person, 0), None);
    rig.settle();
    assert_eq!(rig.received(ann), ["DISCONNECT 0x98"]);
    rig.wait(5_000);
    let counters = &rig.engine.counters;
    assert_eq!((counters.sessions, counters.queued_messages, counters.delayed_bytes), (1, 1, 0));
    assert!(rig.engine.inspect().messages_of(&person, 0).0.is_empty());
}

#[test]
fn a_users_connections_are_found_without_scanning_other_sessions() {
    let mut rig = Rig::with(EngineConfig::default(), policy(&["ann"], &[]));
    let anonymous = rig.client("guest");
    let ann = rig.connect(Connect { user_name: Some("ann"), ..returning("phone") });
    for (name, connection, looked_at) in [("ann", ann, 1), ("", anonymous, 2)] {
        let users = std::collections::HashSet::from([name.to_owned()]);
        assert_eq!(rig.engine.inspect().connections_of(&users), [(name, connection)]);
        assert_eq!(rig.engine.sessions.of_users(&users).len(), looked_at);
    }
}
