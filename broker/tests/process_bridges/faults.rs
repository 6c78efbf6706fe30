//! Faults under load. Numbered messages cross in both directions, and a checker counts them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use test_servers::Proxy;

use crate::rig::*;
use crate::support::alone::Alone;
use crate::support::durable::{Publisher, Role, Subscriber, check_complete, until_received};
use crate::support::eventually;

/// The messages of one step of a test. An unlimited publisher would outrun QoS 2.
const BURST: u64 = 300;
const TOPICS: &str =
    "{direction = 'out', filter = 'out', qos = 2}, {direction = 'in', filter = 'in', qos = 2}";

struct Flow {
    topic: &'static str,
    publisher: Publisher,
    subscriber: Subscriber,
    stops: [Arc<AtomicBool>; 2],
    last: Arc<AtomicU64>,
}

impl Flow {
    fn start(from: SocketAddr, to: SocketAddr, topic: &'static str, qos: u8) -> Self {
        let stops: [Arc<AtomicBool>; 2] = Default::default();
        let role = |client_id, place, stop| Role {
            client_id,
            username: None,
            places: Arc::new(Mutex::new(vec![place])),
            stop: Arc::clone(stop),
        };
        drop(Watcher::new(to, "ready"));
        let subscriber = Subscriber::start(role("checker", to, &stops[1]), topic);
        let last = Arc::<AtomicU64>::default();
        let publisher =
            Publisher::start_with(role("load", from, &stops[0]), topic, qos, Arc::clone(&last));
        Self { topic, publisher, subscriber, stops, last }
    }

    fn until_more_are_published(&self) {
        let before = self.last.fetch_add(BURST, Ordering::Relaxed);
        let acknowledged = || self.publisher.acknowledged.load(Ordering::Relaxed);
        eventually("more messages are published", || (acknowledged() > before).then_some(()));
    }

    fn until_more_cross(&self) {
        let count =
            || self.subscriber.received.lock().unwrap().values().map(Vec::len).sum::<usize>();
        let before = count();
        self.last.fetch_add(BURST, Ordering::Relaxed);
        eventually("more messages cross", || (count() > before + 100).then_some(()));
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

fn pair(version: &str, qos: u8) -> ([Alone; 2], Proxy, [Flow; 2]) {
    let mut far = Alone::new("");
    far.start();
    let (link, mut near) = (Proxy::start(&far.address.to_string()), Alone::new(""));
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
    let Some(far) = RealMosquitto::start("") else { return };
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
