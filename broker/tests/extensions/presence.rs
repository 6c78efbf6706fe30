//! The order and durability of the messages that `connect` and `disconnect` hooks publish.

use broker_core::codec::packet::Will;
use mqtt_client::Options;
use test_kit::guest::{Module, cases, hook};

use super::{Rig, Service, publishing};
use crate::support::peer::{durable, will};

/// Guest code that runs `body` only for the client `pump`.
fn for_pump(body: &str) -> String {
    cases("CLIENT_ID", &[("pump", &format!("{body} PASS"))], "PASS")
}

#[test]
fn at_a_takeover_the_old_connections_hook_publishes_first() {
    let module = Module::new()
        .hook("connect", &for_pump(&publishing("state", "online")))
        .hook("disconnect", &for_pump(&publishing("state", "offline")));
    let rig = Rig::started(&[("presence", &module.bytes(), "allow.publish = ['state']")]);
    let mut watcher = rig.reader("watcher", "state");
    let _connections = [rig.peer("pump"), rig.peer("pump")];
    assert_eq!(watcher.messages(), ["state online", "state offline", "state online"]);
}

#[test]
fn a_shutdown_waits_for_a_disconnect_hook_and_keeps_its_message() {
    let service = Service::start();
    let body = service.post("'gone'") + &publishing("state", "offline");
    let module = Module::new().hook("disconnect", &for_pump(&body));
    let keys = service.grant() + "allow.publish = ['state']";
    let mut rig = Rig::started(&[("presence", &module.bytes(), &keys)]);
    rig.peer_with(&durable("watcher")).subscribed("state").leave();
    let _pump = rig.peer("pump");
    rig.alone.signal("TERM");
    service.asked("gone").answer(200, "");
    assert!(rig.alone.wait().success());
    rig.start_with("");
    assert_eq!(rig.peer_with(&durable("watcher")).message(), "state offline");
}

#[test]
fn a_will_that_waits_for_a_hook_precedes_the_messages_of_the_next_connection() {
    let service = Service::start();
    let ask = service.post("'will'") + "PASS";
    let module = hook("publish", &cases("PAYLOAD", &[("offline", &ask)], "PASS"));
    let rig = Rig::started(&[("slow", &module, &service.grant())]);
    let mut watcher = rig.reader("watcher", "state");
    let will = Will { retain: true, ..will("state", "offline", 0) };
    drop(rig.peer_with(&Options::new("pump").will(will)));
    let held = service.asked("will");
    let mut pump = rig.peer("pump");
    pump.send("state", "online", 1);
    rig.peer("other").pass("state", "meanwhile", 1);
    held.answer(200, "");
    assert_eq!(watcher.messages(), ["state meanwhile", "state offline", "state online"]);
}
