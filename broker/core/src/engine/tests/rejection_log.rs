//! Tests the logging of rejected connections and authorisation failures.

use broker_policy::AclType;

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::{Effect, EngineConfig, ListenerMqtt};

fn reported(rig: &mut Rig) -> Vec<String> {
    let line = |effect: &Effect| match effect {
        Effect::Refused { client_id, reason, .. } => {
            let name = client_id.as_ref().map_or("?", |client_id| client_id.as_str());
            Some(format!("{name}: {reason}"))
        }
        Effect::Denied { connection, client_id, username, action, topic } => {
            assert!(connection.is_some());
            Some(format!("{client_id} {username:?} {action:?} {topic}"))
        }
        _ => None,
    };
    std::mem::take(&mut rig.effects).iter().filter_map(line).collect()
}

#[test]
fn a_denial_is_logged_once_until_the_client_tries_another_topic() {
    let acls =
        [(AclType::PublishClientSend, "no/#", false), (AclType::SubscribePattern, "no/#", false)];
    let mut rig = Rig::with(EngineConfig::default(), policy(&["u"], &acls));
    let a = rig.connect(Connect { user_name: Some("u"), ..connect("a") });
    for topic in ["no/1", "no/1", "yes", "no/2"] {
        rig.send(a, &Packet::Publish(publish(topic, AtMostOnce, 0, "x")));
    }
    rig.send(a, &subscribe(1, "no/2", AtMostOnce));
    let expected = ["Publish no/1", "Publish no/2", "Subscribe no/2"];
    assert_eq!(reported(&mut rig), expected.map(|what| format!(r#"a Some("u") {what}"#)));
}

#[test]
fn every_rejected_connection_is_logged_with_its_reason() {
    let listener = ListenerMqtt { payload_bytes_max: 3, ..ListenerMqtt::default() };
    let config = EngineConfig { listeners: [listener].into(), ..EngineConfig::default() };
    let mut rig = Rig::with(config, open_policy());
    let id = rig.open();
    let large = Will { payload: b"four", ..will("t", 0) };
    rig.send(id, &Packet::Connect(Connect { will: Some(large), ..connect("w") }));
    rig.answers.claim = false;
    let id = rig.open();
    rig.send(id, &Packet::Connect(connect("a")));
    rig.engine.on_claim(rig.now, id, crate::engine::ClaimOutcome::Unavailable);
    rig.settle();
    let reported = reported(&mut rig);
    assert!(reported[0].starts_with("w: ") && reported[1].starts_with("a: "), "{reported:?}");
    assert!(reported.iter().all(|line| line.len() > 10), "{reported:?}");
}

#[test]
fn a_refusal_names_the_user() {
    let mut rig = Rig::with(EngineConfig::default(), policy(&["u"], &[]));
    rig.answers.claim = false;
    let client = Connect { user_name: Some("u"), ..connect("a") };
    let id = rig.open();
    let nameless = Connect { version: V311, client_id: "", clean_start: false, ..client };
    rig.send(id, &Packet::Connect(nameless));
    let id = rig.open();
    rig.send(id, &Packet::Connect(Connect { user_name: Some("u"), ..connect("a") }));
    rig.engine.on_claim(rig.now, id, crate::engine::ClaimOutcome::Unavailable);
    rig.settle();
    let users = rig.effects.iter().filter_map(|effect| match effect {
        Effect::Refused { username, .. } => Some(username.as_deref()),
        _ => None,
    });
    assert_eq!(users.collect::<Vec<_>>(), [Some("u"); 2]);
}
