//! Tests that abusive clients use bounded resources and do not starve others.

use crate::support::broker::Broker;
use crate::support::client::{Client, SUBACK, connect, packet, subscribe_to_a_hundred};
use crate::support::eventually;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const QUOTA_EXCEEDED: u8 = 0x97;

/// Waits until the process uses less than `bytes` more memory than before.
fn until_grown_by_less(broker: &Broker, before: u64, bytes: u64) {
    eventually("memory is bounded", || resident(broker) < before + bytes);
}

/// Excludes the executable's code, 70 MB of which the kernel pages in and out.
fn resident(broker: &Broker) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.process.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<u64>().unwrap() * KIB
}

/// A client that receives its own messages, and must be served promptly throughout.
struct Bystander {
    client: Client,
    count: u32,
}

impl Bystander {
    fn of(broker: &Broker) -> Self {
        let mut client = broker.plain("bystander");
        client.subscribe("bystander", 0);
        Self { client, count: 0 }
    }

    fn is_served(&mut self) {
        self.count += 1;
        let payload = self.count.to_string();
        self.client.publish("bystander", payload.as_bytes());
        assert_eq!(self.client.message().1, payload.as_bytes());
    }
}

#[test]
fn a_client_that_stops_reading_costs_one_queue_and_buffer_and_blocks_no_other() {
    let broker = Broker::founded_with(|raw| {
        raw.mqtt.output_bytes_max = 1024 * 1024;
        raw.sessions.queued_bytes_max = MIB;
    });
    let before = resident(&broker);
    let mut bystander = Bystander::of(&broker);
    let mut stuck = broker.plain("stuck");
    stuck.subscribe("flood/0", 0);
    stuck.subscribe("flood/1", 1);
    let mut reader = broker.plain("reader");
    reader.subscribe("flood/0", 0);
    let mut publisher = broker.plain("publisher");
    let payload = vec![1; 64 * 1024];
    for _ in 0..400 {
        publisher.publish("flood/0", &payload);
        assert_eq!(reader.message().1.len(), payload.len());
        publisher.publish_acknowledged("flood/1", &payload);
        bystander.is_served();
    }
    // 50 MB were sent to it.
    eventually("what is too much is dropped", || {
        let dropped = ["slow_consumer", "queue_full"]
            .map(|reason| broker.metric(&format!("messages_dropped_total{{reason=\"{reason}\"}}")));
        dropped.into_iter().all(|count| count > 100)
    });
    assert!(broker.metric(r#"memory_bytes{of="queued"}"#) <= MIB);
    assert!(broker.metric(r#"memory_bytes{of="in_flight"}"#) <= MIB);
    assert!(broker.metric(r#"memory_bytes{of="buffered"}"#) <= 2 * MIB);
    until_grown_by_less(&broker, before, 32 * MIB);
    bystander.is_served();
    stuck.ping_behind_messages();
}

const HALF_FINISHED: u64 = 10_000;

fn with_connect_timeout(seconds: u16) -> Broker {
    Broker::founded_with(|raw| {
        raw.mqtt.connect_timeout_seconds = seconds;
        raw.listeners[0].limits.connections_per_second = 100_000;
    })
}

/// Connections that send only the beginning of a CONNECT, while a bystander is served.
fn half_finished(broker: &Broker, bystander: &mut Bystander) -> Vec<Client> {
    let beginning = &connect("half", Some("pump"), b"secret", true)[..20];
    let address = broker.process.listener("plain");
    let open = |number| {
        let mut client = Client::plain(address);
        client.send(beginning);
        if number % 100 == 0 {
            bystander.is_served();
        }
        client
    };
    (0..HALF_FINISHED).map(open).collect()
}

/// The memory is read under a long timeout, since a busy machine takes its time to open them all.
#[test]
fn ten_thousand_half_finished_connections_cost_a_few_kilobytes_each_and_time_out() {
    if !crate::support::may_open_many_files() {
        return;
    }
    let broker = with_connect_timeout(600);
    let before = resident(&broker);
    let mut bystander = Bystander::of(&broker);
    let half = half_finished(&broker, &mut bystander);
    let open = || broker.metric(r#"listener_connections{listener="plain"}"#);
    eventually("they are all there", || open() > HALF_FINISHED);
    let grown = resident(&broker).saturating_sub(before);
    assert!(grown < HALF_FINISHED * 8 * KIB, "{grown} bytes for {HALF_FINISHED} connections");
    bystander.is_served();
    drop((half, bystander, broker));

    let broker = with_connect_timeout(15);
    let mut bystander = Bystander::of(&broker);
    let mut half = half_finished(&broker, &mut bystander);
    let mut late = broker.plain("late");
    let open = || broker.metric(r#"listener_connections{listener="plain"}"#);
    eventually("they are gone", || open() <= 2);
    assert_eq!(broker.metric(r#"connects_total{outcome="refused"}"#), 0);
    late.ping();
    bystander.is_served();
    assert_eq!(half[0].receive(), None);
}

#[test]
fn a_client_subscribing_to_a_hundred_thousand_filters_is_limited_to_a_thousand() {
    let broker = Broker::founded_with(|raw| raw.sessions.subscriptions_max = Some(1_000));
    let before = resident(&broker);
    let mut bystander = Bystander::of(&broker);
    let mut greedy = broker.plain("greedy");
    let mut granted = 0;
    for number in 0..1_000 {
        greedy.send(&subscribe_to_a_hundred(number));
        let body = greedy.expect(SUBACK).body;
        let codes = &body[3 + usize::from(body[2])..];
        granted += codes.iter().filter(|code| **code == 1).count();
        assert!(codes.iter().all(|code| [1, QUOTA_EXCEEDED].contains(code)), "{codes:02x?}");
        bystander.is_served();
    }
    assert_eq!(granted, 1_000);
    eventually("the numbers are there", || {
        let refused = broker.metric(r#"limits_applied_total{limit="subscriptions"}"#);
        let held: u64 = ["0", "1"]
            .map(|worker| broker.metric(&format!("subscriptions{{worker=\"{worker}\"}}")))
            .into_iter()
            .sum();
        refused == 99_000 && held == 1_001
    });
    until_grown_by_less(&broker, before, 16 * MIB);
}

#[test]
fn a_byte_by_byte_sender_costs_only_the_bytes_sent_and_a_slow_connect_times_out() {
    const COUNT: usize = 200;
    let broker = Broker::founded_with(|raw| raw.mqtt.connect_timeout_seconds = 3);
    let before = resident(&broker);
    let mut bystander = Bystander::of(&broker);
    let beginning = connect("dawdler", Some("pump"), &[b'x'; 10_000], true);
    let mut outside: Vec<_> =
        (0..COUNT).map(|_| Client::plain(broker.process.listener("plain"))).collect();
    // Half a megabyte is announced by each of these.
    let large = packet(0x30, &vec![0; 500_000]);
    let mut inside: Vec<_> = (0..COUNT).map(|n| broker.plain(&format!("dawdler-{n}"))).collect();
    // No CONNECT is complete before the deadline, and its bytes must not put off the broker's time-out.
    let mut number = 0;
    eventually("only who came in is there", || {
        for client in &mut outside {
            // The broker has closed it at some time.
            let _ = client.try_send(&beginning[number..=number]);
        }
        inside.iter_mut().for_each(|client| client.send(&large[number..=number]));
        bystander.is_served();
        number += 1;
        let open = broker.metric(r#"listener_connections{listener="plain"}"#);
        number > 5 && open == COUNT as u64 + 1
    });
    until_grown_by_less(&broker, before, 2 * COUNT as u64 * 16 * KIB);
    assert!(broker.metric(r#"memory_bytes{of="resident"}"#) > before);
    bystander.is_served();
}
