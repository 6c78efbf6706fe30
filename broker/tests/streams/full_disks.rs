//! A stream that outgrows some or all disks.

use broker_integration_spec::StreamRecord;
use broker_policy::{Policy, Record};
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{InFlightMessages, Message, Options, Outcome, QoS, request};

use super::rig::{DURABLE, Listening, Reader, add_streams, connect, single, table};
use crate::support::broker::Broker;
use crate::support::client::{Client, connect_with, delayed_will};
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::metrics::number;

const LARGE: &str = "retention.bytes = 1073741824";
const SMALL: &str = "retention.bytes = 1048576";

/// Publishes 500 kB messages without waiting in between. Returns how many were accepted.
fn burst(broker: &impl Listening, count: usize) -> usize {
    let (mut link, qos) = (connect(broker, Options::new("pump")), QoS::AtLeastOnce);
    let (mut in_flight, payload) = (InFlightMessages::default(), vec![b'0'; 500_000]);
    for _ in 0..count {
        let message = Message::new("plant/a", &payload, qos);
        request::publish(V5, in_flight.push(qos, ()).unwrap(), message, link.output()).unwrap();
    }
    let acks = (0..count).map_while(|_| link.receive().ok()?.ack().ok());
    acks.map(|ack| usize::from(matches!(in_flight.acknowledge(ack), Outcome::Accepted(_)))).sum()
}

/// Connects with a 50 kB will. `None` if the broker rejects it.
fn with_will(broker: &impl Listening, topic: &str) -> Option<Client> {
    let ((address, user), payload) = (broker.listener(), vec![b'0'; 50_000]);
    let will = delayed_will(Message::new(topic, &payload, QoS::AtLeastOnce), 0);
    let options = Options::new("device").login(user, user.map(|_| &b"secret"[..]));
    Client::try_open_session(address, &connect_with(options.will(will))).map(|(client, _)| client)
}

fn lower_retention(broker: &Broker, before: &Policy) {
    let tables: toml::Table = table("plant", SMALL).parse().unwrap();
    let record = Record::of(&StreamRecord(tables["stream"][0].clone().try_into().unwrap()));
    broker.upsert(before, vec![record.unwrap()]);
}

fn until_accepting(broker: &Broker) {
    eventually("the broker accepts messages again", || {
        let status = broker.status();
        status.ready && !status.health.rejects_data && burst(broker, 1) == 1
    });
}

#[test]
fn a_broker_with_a_large_disk_leaves_the_reserve_of_two_small_disks_alone() {
    let (data, mut brokers) = (tempfile::tempdir().unwrap(), Broker::cluster(3));
    let policy = add_streams(&brokers, &table("plant", LARGE));
    let mount = |at: usize| SmallDisk::under(&mut brokers[at], &data.path().join(at.to_string()));
    let [Some(_first), Some(_second)] = [1, 2].map(mount) else { return };
    brokers.iter().for_each(until_accepting);
    // The first burst alone exceeds the small disks.
    let mut accepted = 3 + burst(&brokers[0], 140);
    eventually("the large disk's broker rejects messages", || {
        accepted += burst(&brokers[0], 4);
        brokers[0].status().health.rejects_data
    });
    assert!(!brokers[0].status().health.disk_pressure);
    Reader::of(&brokers[1], "reader", "$stream/plant/@first/#").numbers(accepted);
    lower_retention(&brokers[0], &policy);
    for broker in &brokers {
        until_accepting(broker);
        assert!(!broker.status().health.repairs.iter().any(|it| it.detail.contains("too full")));
    }
}

#[test]
fn a_completely_full_follower_loses_no_will_and_recovers_once_the_data_fits_again() {
    let (data, mut brokers) = (tempfile::tempdir().unwrap(), Broker::cluster(3));
    let policy = add_streams(&brokers, &table("plant", LARGE));
    let Some(disk) = SmallDisk::under(&mut brokers[2], data.path()) else { return };
    until_accepting(&brokers[2]);
    let mut watcher = Reader::of(&brokers[0], "watcher", "gone");
    let _device = eventually("a device connects", || with_will(&brokers[2], "gone"));
    let mut accepted = 0;
    // The stream exceeds the small disk.
    while accepted <= 150 {
        accepted +=
            eventually("the leader accepts", || Some(burst(&brokers[0], 10)).filter(|n| *n > 0));
    }
    eventually("the follower is unready", || !brokers[2].status().ready);
    assert_eq!(watcher.numbers(1), [0], "the will");
    brokers[2].process.stop();
    let _ = std::fs::remove_file(disk.0.join("ballast"));
    disk.fill();
    brokers[2].restart();
    eventually("it reports its disk", || brokers[2].status().health.disk_pressure);
    lower_retention(&brokers[0], &policy);
    // The broker restarts itself, so its admin API is briefly unavailable.
    eventually("the follower serves", || brokers[2].try_log_in("probe", "pump"));
    until_accepting(&brokers[2]);
}

#[test]
fn a_lower_retention_frees_a_disk_that_another_process_has_filled() {
    let tables = |keys| format!("[sessions]\ndurable_cache_bytes = 1\n{}", table("plant", keys));
    // Without space for a copy, a moderately lower retention must free whole segments.
    for (restarts, lower, freed) in [(false, "retention.bytes = 12000000", 8), (true, SMALL, 12)] {
        let mut broker = single(&tables(LARGE));
        broker.alone.kill();
        let Some(disk) = SmallDisk::mount(&broker.path("data")) else { return };
        broker.start();
        let mut accepted = 0;
        eventually("the stream fills much of the disk", || {
            accepted += burst(&broker, 4);
            accepted >= 36
        });
        disk.fill();
        eventually("messages are rejected", || burst(&broker, 1) == 0);
        if restarts {
            broker.alone.kill();
            broker.start();
        }
        broker.edit(&tables(lower));
        eventually("space is freed", || {
            number(broker.alone.metrics, "disk_free_bytes") > freed << 20
        });
        broker.alone.kill();
    }
}

#[test]
fn wills_and_subscriptions_cannot_use_up_the_reserve() {
    let mut broker = single(&table("plant", LARGE));
    broker.alone.kill();
    let Some(_disk) = SmallDisk::mount(&broker.path("data")) else { return };
    broker.start();
    let reader = || Options::new("reader").session(DURABLE);
    drop(Reader::connect(&broker, reader()).subscribed("$stream/plant/@first/#", 1));
    let mut accepted = 0;
    eventually("only the reserve is left", || {
        accepted += burst(&broker, 2);
        number(broker.alone.metrics, "disk_low") == 1
    });
    let mut device = Reader::connect(&broker, Options::new("subscriber").session(DURABLE));
    // Either flood is larger than the disk.
    let wills = (0..2_000).map_while(|_| with_will(&broker, "plant/gone")).count();
    let mut codes = (0..2_000).map(|number| device.subscribe(&format!("{number:060000}"), 1));
    let (_, reason) = codes.find(|(code, _)| *code != 1).unwrap();
    assert!(wills < 2_000 && reason.contains("disk is nearly full"), "{wills} {reason}");
    Reader::connect(&broker, reader()).numbers(accepted + wills);
    broker.edit(&table("plant", SMALL));
    eventually("messages are accepted again", || burst(&broker, 1) == 1);
    broker.alone.kill();
}
