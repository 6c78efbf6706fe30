//! Wrong system clocks, and their effect on retention, expiry, delays, bans and replay by time.

use broker_admin_api::{BanList, path};
use jiff::{SignedDuration, Timestamp};
use mqtt_client::{Message, Options, QoS};
use serde_json::{Value, json};
use test_kit::FakeClock;

use super::rig::{DURABLE, Listening, ROOMY, Reader, add_streams, connect, publish, table};
use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::client::{Client, PUBACK, delayed_will, packet};
use crate::support::eventually;
use crate::support::process::binary;

const DAY: i64 = 86_400;

fn has_fake_clocks() -> bool {
    let is_installed = FakeClock::library().is_some();
    if !is_installed {
        test_kit::left_out(FakeClock::NEED);
    }
    is_installed
}

fn stream() -> String {
    table("plant", &format!("{ROOMY}\nretention.age_seconds = 600"))
}

/// Stores data with deadlines. The will and the delayed message enter the stream if they are early.
fn store_deadlines(broker: &impl Listening) {
    publish(broker, "plant/a", 0..1);
    publish(broker, "$delayed/600/plant/delayed", 98..99);
    let will = delayed_will(Message::new("plant/will", b"99", QoS::AtLeastOnce), 600);
    drop(connect(broker, Options::new("device").session(DURABLE).will(will)));
    retain_expiring(broker, "state/0");
}

/// Retains the number 7, with a Message Expiry Interval of 512 seconds.
fn retain_expiring(broker: &impl Listening, topic: &str) {
    let body =
        [&[0, topic.len() as u8], topic.as_bytes(), &[0, 1, 5, 2, 0, 0, 2, 0], b"7"].concat();
    eventually("the message is retained", || {
        let (address, user) = broker.listener();
        let mut client = Client::plain(address);
        client.connect("setter", user, b"secret") == 0
            && client.try_send(&packet(0x33, &body)).is_ok()
            && client.receive().is_some_and(|packet| packet.kind() == PUBACK)
    });
}

/// Publishes message `round` at `writer`, and checks all data at `reader`. `error` is that of the
/// expected date. Returns the message's ID.
fn check(writer: &impl Listening, reader: &impl Listening, round: u64, error: i64) -> u64 {
    // This also waits until the leader has processed all that it considers due.
    let mut live = Reader::of(reader, "live", "live");
    publish(writer, "$delayed/1/live", 0..1);
    live.expect(0..1);
    let since = Timestamp::now() + SignedDuration::from_millis(error * 1_000 - 500);
    publish(writer, "plant/a", round..round + 1);
    retain_expiring(writer, &format!("state/{round}"));
    Reader::of(reader, "state", "state/+").numbers(round as usize + 1);
    Reader::of(reader, "all", "$stream/plant/@-9m/#").expect(0..round + 1);
    let newest = Reader::of(reader, "new", &format!("$stream/plant/@{since}/#")).read();
    assert_eq!(newest.number, round);
    newest.property("stream-id").unwrap()
}

fn is_near(seconds: i64, error: i64) -> bool {
    seconds.abs_diff(Timestamp::now().as_second() + error) < 600
}

fn until_reported(broker: &Broker, error: i64) {
    // Until it serves, it checks the administrator's certificate against its own clock.
    broker.process.listener("plain");
    eventually("the broker serves, and reports its clock", || {
        let status = broker.status();
        let is_measured = (status.health.clock_offset_ms / 1_000).abs_diff(error) <= 2;
        status.ready && is_measured && status.health.clock_skewed == (error != 0)
    });
}

#[test]
fn one_wrong_clock_changes_no_deadline_of_a_cluster_and_is_reported() {
    if !has_fake_clocks() {
        return;
    }
    let mut brokers = Broker::cluster_of(&binary(), 3, |_| {});
    add_streams(&brokers, &stream());
    store_deadlines(&brokers[0]);
    let until = Timestamp::now().as_second() + 600;
    let ban = json!({"kind": "client_id", "value": "banned", "until": until, "reason": "a test"});
    assert_eq!(brokers[0].call("POST", path::BANS, &ban.to_string()).0, 200);
    let verify = |brokers: &[Broker], [writer, reader]: [usize; 2], round, error| {
        until_reported(&brokers[1], error);
        until_reported(&brokers[0], 0);
        let id = check(&brokers[writer], &brokers[reader], round, 0);
        assert!(is_near((id / 1_000_000).cast_signed(), 0), "{id}");
        let mut banned = Client::plain(brokers[1].process.listener("plain"));
        assert_eq!(banned.connect("banned", Some("pump"), b"secret"), 0x8A);
    };

    // A follower starts a day behind, and still gets messages from its peers.
    let clock = FakeClock::attach(&mut brokers[1].process);
    clock.set(-DAY);
    brokers[1].restart();
    verify(&brokers, [1, 0], 1, -DAY);
    let replayed = brokers[1].process.lines_with(r#""event":"created""#);
    assert!(replayed.is_empty(), "old audit entries are not logged again: {replayed:?}");
    let mut subscriber = Reader::of(&brokers[1], "subscriber", "forwarded");
    publish(&brokers[0], "forwarded", 0..1);
    subscriber.expect(0..1);

    // As the leader, it jumps years ahead while another broker is down.
    let transfer = json!({"to": brokers[1].status().node_id}).to_string();
    eventually("it leads", || {
        for other in [0, 2] {
            brokers[other].call("POST", path::TRANSFER, &transfer);
        }
        brokers[1].status().raft.role == broker_admin_api::Role::Leader
    });
    brokers[2].process.kill();
    clock.set(1_000 * DAY);
    verify(&brokers, [0, 1], 2, 1_000 * DAY);

    // Only these two return from a full restart.
    for (round, error) in [(3, DAY / 12), (4, -DAY)] {
        brokers.iter_mut().for_each(|broker| broker.process.kill());
        clock.set(error);
        brokers[..2].iter_mut().for_each(Broker::restart);
        verify(&brokers, [1, 1], round, error);
    }
}

#[test]
fn a_stand_alone_broker_follows_its_clock_and_deletes_nothing_early() {
    if !has_fake_clocks() {
        return;
    }
    let mut broker = Single::new("");
    broker.replace("[policy]", "[policy]\nallow_replay = true");
    broker.write(&stream());
    let clock = FakeClock::attach(&mut broker.alone);
    clock.set(-8 * DAY);
    broker.start();
    store_deadlines(&broker);
    let mut connected = broker.client("connected");
    let ban = |broker: &Single, error: i64| {
        let until = Timestamp::now().as_second() + error + 3_600;
        let ban =
            json!({"kind": "client_id", "value": error.to_string(), "until": until, "reason": ""});
        let _: Value = broker.call("POST", path::BANS, &ban.to_string());
    };
    ban(&broker, -8 * DAY);
    let until_dated = |broker: &Single, error: i64| {
        eventually("the session's expiry follows the clock", || {
            let list: Value = broker.call("POST", path::CLIENTS_LIST, r#"{"search":"device"}"#);
            list["clients"][0]["expires_at"].as_i64().is_some_and(|at| is_near(at, error + 3_600))
        });
    };

    clock.set(0);
    until_dated(&broker, 0);
    let id = check(&broker, &broker, 1, 0);
    assert!(is_near((id / 1_000_000).cast_signed(), 0), "{id}");
    connected.ping();

    for (round, error) in [(2, 1_000 * DAY), (3, 0)] {
        broker.alone.kill();
        clock.set(error);
        broker.start();
        until_dated(&broker, error);
        check(&broker, &broker, round, error);
        // A new ban also deletes those that have expired.
        ban(&broker, error);
        let list: BanList = broker.call("GET", path::BANS, "");
        assert_eq!(list.bans.len() as u64, round);
        for ban in list.bans {
            assert!(is_near(ban.until, error + 3_600), "{ban:?}");
            let (address, user) = broker.listener();
            assert_eq!(Client::plain(address).connect(&ban.value, user, b"secret"), 0x8A);
        }
    }
}
