//! Mosquitto compatibility of `connection` sections.

use std::net::SocketAddr;

use test_servers::Proxy;

use super::rig::*;
use crate::support::mosquitto::Mosquitto;

fn write(near: &Mosquitto, far: impl std::fmt::Display, lines: &str) {
    let config = format!(
        "user root\nlistener PORT 127.0.0.1\nallow_anonymous true\nconnection up\naddress {far}\n\
         restart_timeout 1\nnotification_topic state\nnotifications_local_only true\n{lines}\n"
    );
    near.write("m.conf", &config);
}

/// A broker whose bridge is connected through a proxy.
fn connected(far: SocketAddr, lines: &str) -> (Mosquitto, Proxy) {
    let (mut near, link) = (Mosquitto::new(), Proxy::start(&far.to_string()));
    write(&near, link.address(), lines);
    near.start(&["-c", "m.conf"]);
    until_state(near.address, "state", "1");
    (near, link)
}

#[test]
fn a_remote_broker_that_has_lost_everything_gets_the_state_and_the_retained_messages_again() {
    let Some(mut far) = real_mosquitto("") else { return };
    let (near, _link) = connected(far.address, "topic state out 1 \"\" up/\ntopic kept out 1");
    publish(near.address, &[retained("kept", "1")]);
    until_state(far.address, "kept", "1");
    far.kill();
    far.listen(&["-c", "m.conf"]).unwrap();
    until_state(far.address, "kept", "1");
    assert_eq!(Watcher::new(far.address, "up/state").next().text, "up/state 1");
}

#[test]
fn a_clean_session_delivers_retained_values_but_no_commands_sent_during_an_outage() {
    let Some(far) = real_mosquitto("") else { return };
    let (near, link) = connected(far.address, "cleansession true\ntopic a/# out 1");
    let mut there = Watcher::new(far.address, "a/#");
    link.cut();
    until_state(near.address, "state", "0");
    let outage = [message("a/door", "open"), retained("a/kept", "1"), retained("a/kept", "2")];
    publish(near.address, &outage);
    link.heal();
    assert_eq!(there.next().text, "a/kept 2");
}

#[test]
fn the_orphaned_queue_of_a_removed_connection_is_sent_when_it_returns() {
    let Some(far) = real_mosquitto("") else { return };
    let (near, link) = connected(far.address, "topic a out 1");
    let mut there = Watcher::new(far.address, "a");
    link.cut();
    until_state(near.address, "state", "0");
    publish(near.address, &[message("a", "queued")]);
    near.write("m.conf", "user root\nlistener PORT 127.0.0.1\nallow_anonymous true\n");
    near.signal("HUP");
    near.log("data is orphaned");
    write(&near, far.address, "topic a out 1");
    near.signal("HUP");
    assert_eq!(there.next().text, "a queued");
}

#[test]
fn a_lazy_reload_takes_effect_when_the_connection_has_ended() {
    let Some(far) = real_mosquitto("") else { return };
    let (near, link) = connected(far.address, "topic a out 1 \"\" old/");
    let mut there = Watcher::new(far.address, "+/a");
    write(&near, link.address(), "bridge_reload_type lazy\ntopic a out 1 \"\" new/\ntopic b out 1");
    near.signal("HUP");
    near.log("policy files applied");
    publish(near.address, &[message("a", "1"), retained("b", "1")]);
    assert_eq!(there.next().text, "old/a 1");
    link.cut();
    until_state(near.address, "state", "0");
    link.heal();
    until_state(far.address, "b", "1");
    publish(near.address, &[message("a", "2")]);
    there.until("new/a 2");
}

#[test]
fn the_queue_in_mosquittos_database_is_sent() {
    let Some(far) = real_mosquitto("") else { return };
    let (mut near, mut there) = (Mosquitto::new(), Watcher::new(far.address, "up/#"));
    // It holds two messages for the bridge `up`, and its log a retained one for the topic `17`.
    let file = include_bytes!("../../shared/mosquitto/tests/databases/plugin.sqlite3");
    let log = include_bytes!("../../shared/mosquitto/tests/databases/plugin.sqlite3-wal");
    std::fs::write(near.path("mosquitto.sqlite3"), file).unwrap();
    std::fs::write(near.path("mosquitto.sqlite3-wal"), log).unwrap();
    let lines =
        "topic # out 1 \"\" up/\nplugin mosquitto_persist_sqlite.so\npersistence_location .";
    write(&near, far.address, lines);
    near.start(&["-c", "m.conf"]);
    assert_eq!(there.until("up/17 new"), ["up/state 1", "up/a/b 1", "up/a/b 2"]);
}
