//! Handover of in-memory sessions under traffic: every acknowledged message arrives in order, and
//! exactly once at QoS 2.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, connect};
use crate::support::durable::{Publisher, Role, Subscriber, check_load};
use crate::support::eventually;
use crate::support::standalone::Standalone;
use broker_config::Durability;

const TAKE_OVERS: usize = 60;

/// Maximum number of messages acknowledged between takeovers.
const BETWEEN_MAX: u64 = 50;

/// Reason Code: another connection claims the Client Identifier at the same time.
const SERVER_BUSY: u8 = 0x89;

/// Maximum number of queued messages per topic.
const WAITING_MAX: u64 = 1_000;

/// Publishes to a client whose session is repeatedly taken over across these brokers.
fn check(addresses: &[SocketAddr], username: Option<&'static str>) {
    let (stop_subscriber, stop) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let role = |client_id, stop: &Arc<AtomicBool>, from: usize| {
        let mut places = addresses.to_vec();
        places.rotate_left(from % addresses.len());
        Role::new(client_id, username, places, stop)
    };
    let subscriber = Subscriber::start(role("subscriber", &stop_subscriber, 0), "load/#");
    let lasts = [(); 2].map(|()| Arc::new(AtomicU64::new(WAITING_MAX)));
    let publishers = [("one", "load/1", 1), ("two", "load/2", 2)].map(|(name, topic, qos)| {
        let number = usize::from(qos) - 1;
        Publisher::start_with(role(name, &stop, number), topic, qos, Arc::clone(&lasts[number]))
    });
    for number in 0..TAKE_OVERS {
        let acknowledged = || publishers[number % 2].acknowledged.load(Ordering::Relaxed);
        let before = acknowledged() + number as u64 * 7 % BETWEEN_MAX;
        eventually("messages are acknowledged", || {
            let received = subscriber.received.lock().unwrap();
            for (last, topic) in lasts.iter().zip(["load/1", "load/2"]) {
                let received = received.get(topic).map_or(0, Vec::len) as u64;
                last.store(received + WAITING_MAX, Ordering::Relaxed);
            }
            acknowledged() > before
        });
        let mut rival = Client::plain(addresses[number % addresses.len()]);
        let password: &[u8] = if username.is_some() { b"secret" } else { b"" };
        rival.send(&connect("subscriber", username, password, false));
        // The session may have been taken over again, even before it was attached.
        if let Some(packet) = rival.receive() {
            let answer = (packet.kind(), packet.body[0], packet.body[1]);
            let expected = [(CONNACK, 1, 0), (CONNACK, 0, SERVER_BUSY)];
            assert!(expected.contains(&answer), "the session is lost: {packet:?}");
        }
    }
    stop.store(true, Ordering::Relaxed);
    let last = publishers.map(Publisher::finish);
    check_load(subscriber, &stop_subscriber, last);
}

#[test]
fn a_client_that_comes_back_to_one_broker_misses_nothing() {
    let mut broker =
        Standalone::new("durability = \"memory\"\n[sessions]\nqueued_messages_max = 1000000");
    broker.start();
    Client::plain(broker.address);
    check(&[broker.address], None);
}

#[test]
fn a_client_that_comes_back_to_any_of_three_brokers_misses_nothing() {
    let brokers = Broker::cluster_with(3, |raw| {
        raw.durability = Durability::Memory;
        raw.sessions.queued_messages_max = 1_000_000;
    });
    let listener = |broker: &Broker| broker.process.listener("plain");
    let addresses: Vec<SocketAddr> = brokers.iter().map(listener).collect();
    check(&addresses, Some("pump"));
}
