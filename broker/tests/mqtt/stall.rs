//! Clients that stop reading, workers that stall or fail, and reconnect storms.

use std::io::Write as _;
use std::net::Shutdown;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use broker_core::engine::ListenerRates;
use broker_core::retained::{RetainedMessage, RetainedSearch, RetainedSource};
use broker_core::types::Millis;

use crate::support::client::{
    CONNACK, Client, connect, connect_tcp, publish, publish_qos1, subscribe_to,
};
use crate::support::eventually;
use crate::support::node::{Node, Options, limits};

fn plain(node: &Node, client_id: &str) -> Client {
    Client::plain(node.plain).log_in(client_id)
}

fn single() -> Options {
    Options { workers: 1, ..Options::default() }
}

fn sockets(node: &Node) -> u64 {
    node.worker_readings()[0].sockets
}

/// A client that has stopped reading, and whose messages fill all buffers on their way to it.
fn stuck(node: &Node, publisher: &mut Client) -> Client {
    let mut stuck = plain(node, "stuck");
    stuck.subscribe("flood", 0);
    let dropped = || node.worker_readings()[0].engine.dropped.slow_consumer;
    let before = dropped();
    let payload = vec![1; 256 * 1024];
    while dropped() == before {
        publisher.publish("flood", &payload);
        publisher.ping();
    }
    stuck
}

#[test]
fn a_client_that_does_not_read_frees_its_slot_when_its_connection_closes() {
    let mut options = single();
    options.engine.mqtt.output_bytes_max = 64 * 1024;
    let node = Node::start(options);
    let mut publisher = plain(&node, "publisher");
    let older = stuck(&node, &mut publisher);
    assert_eq!(sockets(&node), 2);
    // Another connection takes the identifier. The older one still reads nothing.
    let newer = stuck(&node, &mut publisher);
    eventually("the older one is forgotten", || sockets(&node) == 2);
    // The client half-closes the connection, and reads nothing.
    let Client::Plain(tcp) = &newer else { unreachable!("it is plain") };
    tcp.shutdown(Shutdown::Write).unwrap();
    eventually("the newer one is forgotten", || sockets(&node) == 1);
    assert_eq!((node.plain_reading().connections, node.admission.read().open), (1, 1));
    publisher.ping();
    drop((older, newer));
}

/// A retained store whose searches panic on demand, or block until released.
#[derive(Default)]
struct Broken {
    panics: AtomicBool,
    is_held: Mutex<bool>,
    let_go: Condvar,
}

impl Broken {
    fn hold(&self, is_held: bool) {
        *self.is_held.lock().unwrap() = is_held;
        self.let_go.notify_all();
    }
}

impl RetainedSource for Broken {
    fn for_each_match(
        &self,
        filter: &str,
        _: Option<&str>,
        _: Millis,
        _: &mut usize,
        _: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        match filter {
            "panic" if self.panics.load(Ordering::Relaxed) => panic!("no retained messages"),
            "stall" => {
                let held = self.is_held.lock().unwrap();
                drop(self.let_go.wait_while(held, |is_held| *is_held).unwrap());
            }
            _ => {}
        }
        RetainedSearch::Done
    }
}

#[test]
fn a_worker_whose_task_panics_exits_and_names_the_task() {
    let retained = Arc::new(Broken::default());
    let mut node = Node::start(Options { retained: retained.clone(), ..single() });
    let mut client = plain(&node, "client");
    client.subscribe("panic", 0);
    retained.panics.store(true, Ordering::Relaxed);
    client.send(&subscribe_to("panic", 0));
    let reason = node.failed_worker();
    assert!(reason.starts_with("its task \""), "{reason}");
    assert!(reason.ends_with("\" panicked: no retained messages"), "{reason}");
    // No client is left waiting.
    client.until_closed();
}

#[test]
fn a_subscriber_that_reads_loses_nothing_when_many_full_sockets_are_read_after_a_stall() {
    const PUBLISHERS: usize = 64;
    const MESSAGES: usize = 8;
    let retained = Arc::new(Broken::default());
    let mut options = Options { retained: retained.clone(), ..single() };
    options.engine.mqtt.output_bytes_max = 2 * 1024 * 1024;
    let node = Node::start(options);
    let mut subscriber = plain(&node, "subscriber");
    subscriber.subscribe("news/+", 0);
    let mut publishers: Vec<_> =
        (0..PUBLISHERS).map(|number| plain(&node, &format!("p{number}"))).collect();
    let mut staller = plain(&node, "staller");
    retained.hold(true);
    staller.send(&subscribe_to("stall", 0));
    // 4 MiB in all, in as many buffers as there are publishers.
    for (number, publisher) in publishers.iter_mut().enumerate() {
        let message = publish(&format!("news/{number}"), &[7; 8 * 1024 - 32]);
        publisher.send(&message.repeat(MESSAGES));
    }
    retained.hold(false);
    for _ in 0..PUBLISHERS * MESSAGES {
        subscriber.message();
    }
    assert_eq!(node.worker_readings()[0].engine.dropped.slow_consumer, 0);
}

#[test]
fn a_connection_storm_is_accepted_at_the_brokers_pace_and_silent_clients_block_no_others() {
    const STORM: usize = 600;
    let limits = limits(3 * STORM as u32, 1_000_000);
    let mut node = Node::start(Options { limits, hub_runs: false, ..Options::default() });
    let silent: Vec<_> = (0..STORM).map(|_| Client::plain(node.plain)).collect();
    eventually("silent clients are all in", || node.plain_reading().connections == STORM as u64);
    let paused = node.plain_reading().paused;
    let mut storm: Vec<_> = (0..STORM)
        .map(|number| {
            let mut tcp = connect_tcp(node.plain).unwrap();
            tcp.write_all(&connect(&format!("c{number}"), Some("pump"), b"secret", true)).unwrap();
            Client::Plain(tcp)
        })
        .collect();
    // The hub does not respond, so the last clients wait in the accept backlog.
    eventually("accepting waits", || node.plain_reading().paused > paused);
    assert!(node.plain_reading().connections < 2 * STORM as u64, "some are outside");
    node.run_hub();
    for client in &mut storm {
        assert_eq!(client.expect(CONNACK).body[1], 0);
    }
    assert_eq!(node.plain_reading().refused, 0);
    drop(silent);
}

#[test]
fn a_paused_client_that_closes_without_reading_its_acknowledgements_loses_no_message() {
    let mut options = single();
    let mut rates = ListenerRates::default();
    rates.client.publishes_per_second = Some(20);
    options.engine.listener_rates = [rates].into();
    let node = Node::start(options);
    let mut subscriber = plain(&node, "subscriber");
    subscriber.subscribe("t", 0);
    plain(&node, "publisher").send(&publish_qos1("t", b"sent", false).repeat(40));
    for _ in 0..40 {
        assert_eq!(subscriber.message().1, b"sent");
    }
}
