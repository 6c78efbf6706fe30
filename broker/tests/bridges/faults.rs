//! Faults under load. Numbered messages cross in both directions, and a checker counts them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker_admin_api::IntegrationState::Running;
use broker_integration_spec::BridgeRecord;
use broker_policy::Record;
use mqtt_client::QoS;
use serde_json::json;
use test_servers::Proxy;

use super::rig::*;
use crate::support::broker::Broker;
use crate::support::disk::SmallDisk;
use crate::support::durable::{Publisher, Role, Subscriber, check_complete, until_received};
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::node::policy;
use crate::support::standalone::Standalone;

/// The messages of one step of a test. An unlimited publisher would outrun QoS 2.
const BURST: u64 = 300;
const TOPICS: &str =
    "{direction = 'out', filter = 'out', qos = 2}, {direction = 'in', filter = 'in', qos = 2}";

/// A broker address and a username.
type Login = (SocketAddr, Option<&'static str>);

struct Flow {
    topic: &'static str,
    publisher: Publisher,
    subscriber: Subscriber,
    stops: [Arc<AtomicBool>; 2],
    last: Arc<AtomicU64>,
}

impl Flow {
    fn start(from: SocketAddr, to: SocketAddr, topic: &'static str, qos: u8) -> Self {
        drop(Watcher::new(to, "ready"));
        Self::between((from, None), (to, None), topic, qos)
    }

    fn between(from: Login, to: Login, topic: &'static str, qos: u8) -> Self {
        let stops: [Arc<AtomicBool>; 2] = Default::default();
        let role =
            |client_id, (place, username), stop| Role::new(client_id, username, vec![place], stop);
        let subscriber = Subscriber::start(role("checker", to, &stops[1]), topic);
        let last = Arc::<AtomicU64>::default();
        let publisher =
            Publisher::start_with(role("load", from, &stops[0]), topic, qos, Arc::clone(&last));
        Self { topic, publisher, subscriber, stops, last }
    }

    fn until_more_are_published(&self) {
        let before = self.last.fetch_add(BURST, Ordering::Relaxed);
        let acknowledged = || self.publisher.acknowledged.load(Ordering::Relaxed);
        eventually("more messages are published", || acknowledged() > before);
    }

    fn until_more_cross(&self) {
        let count =
            || self.subscriber.received.lock().unwrap().values().map(Vec::len).sum::<usize>();
        let before = count();
        self.last.fetch_add(BURST, Ordering::Relaxed);
        eventually("more messages cross", || count() > before + 100);
    }

    /// Checks that everything has arrived in order. Returns the number of duplicates.
    fn finish(self) -> u64 {
        self.stops[0].store(true, Ordering::Relaxed);
        let last = self.publisher.finish();
        until_received(&self.subscriber.received, self.topic, last);
        self.stops[1].store(true, Ordering::Relaxed);
        let numbers = &self.subscriber.finish()[self.topic];
        check_complete(numbers, last);
        numbers.len() as u64 - last
    }
}

fn pair(version: &str, qos: u8) -> ([Standalone; 2], Proxy, [Flow; 2]) {
    let mut far = Standalone::new("");
    far.start();
    let (link, mut near) = (Proxy::start(&far.address.to_string()), Standalone::new(""));
    start_with_bridge(
        &mut near,
        TOPICS,
        &format!("address = 'mqtt://{}'\nprotocol = '{version}'", link.address()),
    );
    until_state(near.address, "state", "1");
    let flows = [
        Flow::start(near.address, far.address, "out", qos),
        Flow::start(far.address, near.address, "in", qos),
    ];
    ([near, far], link, flows)
}

fn finish(flows: [Flow; 2]) -> [u64; 2] {
    flows.iter().for_each(|flow| flow.stops[0].store(true, Ordering::Relaxed));
    flows.map(Flow::finish)
}

#[test]
fn qos_2_crosses_exactly_once_although_the_link_is_cut() {
    for version in ["5.0", "3.1.1"] {
        let (_brokers, link, flows) = pair(version, 2);
        for _ in 0..3 {
            flows.iter().for_each(Flow::until_more_cross);
            link.stall();
            flows[0].until_more_are_published();
            link.cut();
            link.heal();
        }
        assert_eq!(finish(flows), [0, 0]);
    }
}

#[test]
fn nothing_is_lost_when_either_broker_is_killed() {
    for qos in [1, 2] {
        let (mut brokers, _link, flows) = pair("5.0", qos);
        for victim in [0, 1, 0] {
            flows.iter().for_each(Flow::until_more_cross);
            brokers[victim].kill();
            flows[1 - victim].until_more_are_published();
            brokers[victim].start();
        }
        finish(flows);
    }
}

#[test]
fn messages_wait_on_disk_while_mosquitto_is_out_of_reach() {
    let Some(far) = real_mosquitto("") else { return };
    let link = Proxy::start(&far.address.to_string());
    let mut near =
        bridged(TOPICS, &format!("address = 'mqtt://{}'\nprotocol = '3.1.1'", link.address()));
    let flow = Flow::start(near.address, far.address, "out", 2);
    for _ in 0..2 {
        flow.until_more_cross();
        link.cut();
        flow.until_more_are_published();
        near.kill();
        near.start();
        link.heal();
    }
    flow.finish();
}

#[test]
fn another_broker_of_the_cluster_takes_the_bridge_over() {
    let Some(far) = real_mosquitto("") else { return };
    let brokers = Broker::cluster(3);
    let spec = json!({
        "name": "link", "notifications": "both", "notification_topic": "state",
        "remote": {"address": format!("mqtt://{}", far.address)},
        "topics": [{"filter": "out", "qos": 2}, {"filter": "in", "direction": "in"}],
    });
    let record = Record::of(&BridgeRecord(serde_json::from_value(spec).unwrap())).unwrap();
    brokers[0].upsert(&policy(&["pump"]), vec![record]);
    until_state(far.address, "state", "1");
    let runs = |broker: &Broker| {
        broker
            .status()
            .integrations
            .iter()
            .any(|it| it.state == Running && it.connected == Some(true))
    };
    let first = eventually("a broker has the bridge", || brokers.iter().position(runs));
    let here = (brokers[(first + 1) % 3].process.listener("plain"), Some("pump"));
    let there = (far.address, None);
    let flows = [Flow::between(here, there, "out", 2), Flow::between(there, here, "in", 1)];
    flows.iter().for_each(Flow::until_more_cross);
    brokers[first].process.signal("KILL");
    flows.iter().for_each(Flow::until_more_are_published);
    finish(flows);
}

#[test]
fn the_queue_drains_on_a_full_disk_while_incoming_messages_wait() {
    let Some(far) = real_mosquitto("") else { return };
    let (link, mut near) = (Proxy::start(&far.address.to_string()), Standalone::new(""));
    let Some(disk) = SmallDisk::mount(&near.path("data")) else { return };
    let remote = format!("address = 'mqtt://{}'\ninflight_max = 1", link.address());
    start_with_bridge(&mut near, TOPICS, &remote);
    until_state(near.address, "state", "1");
    link.cut();
    until_state(near.address, "state", "0");
    // These fill the bridge's memory, ahead of the remote broker's acknowledgements.
    let payloads = Vec::from_iter((10..34).map(|n| n.to_string().repeat(200_000)));
    let mut incoming = Vec::from_iter(payloads.iter().map(|payload| message("in", payload)));
    incoming.iter_mut().step_by(2).for_each(|message| message.qos = QoS::AtLeastOnce);
    publish(far.address, &incoming);
    publish(near.address, &[message("out", "1"), message("out", "2")]);
    let (mut here, mut there) =
        (Watcher::new(near.address, "in"), Watcher::new(far.address, "out"));
    disk.fill();
    eventually("the disk is full", || {
        publish(near.address, &[message("out", "more")]);
        number(near.metrics, "disk_low") == 1
    });
    link.heal();
    assert_eq!(there.until("out 2"), ["out 1"]);
    disk.empty();
    for payload in &payloads {
        while !here.next().text.ends_with(payload) {}
    }
}
