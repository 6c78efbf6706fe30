//! Three brokers, each with a bridge to the next.

use super::rig::*;
use crate::support::standalone::Standalone;

/// How often each broker's subscriber gets a message that is published on the first.
fn copies(direction: &str, version: &str) -> [usize; 3] {
    let mut ring = [(); 3].map(|()| Standalone::new(""));
    for at in 0..3 {
        let remote =
            format!("address = 'mqtt://{}'\nprotocol = '{version}'", ring[(at + 1) % 3].address);
        start_with_bridge(
            &mut ring[at],
            &format!("{{direction = '{direction}', filter = 'ring/#'}}"),
            &remote,
        );
    }
    ring.iter().for_each(|broker| until_state(broker.address, "state", "1"));
    let mut watchers = ring.each_ref().map(|broker| Watcher::new(broker.address, "ring/#"));
    publish(ring[0].address, &[message("ring/a", "once")]);
    // Each marker pushes the copies in front of it at least one bridge further.
    let mut copies = [0; 3];
    for marker in 0..21 {
        publish(ring[marker % 3].address, &[message("ring/marker", &marker.to_string())]);
        for (watcher, copies) in watchers.iter_mut().zip(&mut copies) {
            let before = watcher.until(&format!("ring/marker {marker}"));
            *copies += before.iter().filter(|text| *text == "ring/a once").count();
        }
    }
    copies
}

#[test]
fn a_one_way_ring_delivers_once() {
    assert_eq!(copies("out", "5.0"), [1, 1, 1]);
    assert_eq!(copies("in", "5.0"), [1, 1, 1]);
}

#[test]
fn a_two_way_ring_delivers_once_for_each_route() {
    assert_eq!(copies("both", "5.0"), [1, 2, 2]);
}

#[test]
fn a_ring_of_mqtt_3_ends_after_some_rounds() {
    assert_eq!(copies("out", "3.1.1"), [5, 4, 4]);
    let both = copies("both", "3.1.1");
    assert!(both.iter().all(|copies| (8..=12).contains(copies)), "{both:?}");
}

#[test]
fn a_loop_through_the_rules_of_two_brokers_ends_in_a_dead_letter() {
    let [mut near, mut far] = [("in", "out"), ("out", "in")].map(|(from, to)| {
        let broker = Standalone::new("");
        let path = broker.path("broker.toml");
        let rule = format!(
            "[[rule]]\nname = 'turn'\nsql = 'SELECT int(payload) + 1 AS n FROM \"{from}\"'\n\
             actions = [{{republish = {{topic = '{to}', qos = 1, payload = '${{n}}'}}}}]\n"
        );
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + rule.as_str()).unwrap();
        broker
    });
    far.start();
    let topics = "{direction = 'out', filter = 'out'}, {direction = 'in', filter = 'in'}";
    let remote = format!("address = 'mqtt://{}'\nprotocol = '5.0'", far.address);
    start_with_bridge(&mut near, topics, &remote);
    until_state(near.address, "state", "1");
    let mut letters = Watcher::new(near.address, "dead-letter/#");
    publish(near.address, &[message("in", "0")]);
    assert_eq!(letters.next().text, "dead-letter/turn 8");
}
