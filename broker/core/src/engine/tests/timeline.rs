//! Tests that the timeline records why each connection closed.

use broker_admin_api::PersonRequest;

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::EngineConfig;

fn reported(rig: &Rig) -> Vec<String> {
    let events =
        rig.engine.inspect().timeline(0).entries.into_iter().map(|entry| entry.to_event(""));
    let name = |name: Option<String>| name.unwrap_or_default();
    events.map(|it| format!("{} {:?} {}", name(it.client_id), it.kind, it.reason)).collect()
}

#[test]
fn each_disconnect_is_recorded_with_a_readable_reason() {
    let mut rig = Rig::new();
    let id = rig.client("polite");
    rig.send(id, &Packet::Disconnect(Disconnect::new(ReasonCode::Success)));
    let id = rig.client("lost");
    rig.lose(id);
    rig.connect(Connect { keep_alive_seconds: 2, ..connect("silent") });
    rig.wait(3_000);
    rig.client("twin");
    rig.client("twin");
    let id = rig.open();
    rig.send_bytes(id, b"GET / HTTP/1.1\r\n");
    let probe = rig.open();
    rig.lose(probe);
    let expected = [
        "polite Connected",
        "polite Disconnected the client sent DISCONNECT",
        "lost Connected",
        "lost Disconnected the connection was closed or lost",
        "silent Connected",
        "silent Disconnected keep-alive timeout",
        "twin Connected",
        "twin TakenOver",
        " Refused invalid CONNECT packet",
    ];
    let reported = reported(&rig);
    assert_eq!(reported.len(), expected.len(), "{reported:#?}");
    assert!(
        reported.iter().zip(expected).all(|(line, start)| line.starts_with(start)),
        "{reported:#?}"
    );
}

#[test]
fn an_erasure_removes_the_users_events_including_the_disconnect_it_causes() {
    let mut rig = Rig::with(EngineConfig::default(), policy(&["ann", "bob"], &[]));
    for name in ["ann", "bob"] {
        rig.connect(Connect { user_name: Some(name), ..connect(name) });
    }
    let ann = PersonRequest { username: "ann".into(), ..PersonRequest::default() };
    assert_eq!(rig.engine.erase_user(rig.now, &ann, 0), None);
    assert_eq!(reported(&rig), ["bob Connected "]);
}
