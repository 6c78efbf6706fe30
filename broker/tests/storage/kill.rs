//! Tests that acknowledged data survives repeated kills of a stand-alone broker under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::support::client::{Client, PUBLISH, connect, connect_with, delayed_will};
use crate::support::durable::Publisher;
use crate::support::eventually;
use crate::support::load::Load;
use crate::support::metrics::number;
use crate::support::standalone::Standalone;
use mqtt_client::{Message, Options, QoS, Session};

const KILLS: u64 = 100;

/// Maximum number of messages acknowledged before each kill. The count varies, so that kills hit
/// different points.
const BETWEEN_MAX: u64 = 100;

#[test]
fn a_broker_killed_a_hundred_times_under_load_loses_nothing_that_it_acknowledged() {
    let mut broker = Standalone::new("durability = \"local\"");
    broker.start();
    let load = Load::anonymous(broker.address, ["load/1", "load/2"]);
    for kill in 0..KILLS {
        let before = load.acknowledged();
        let more = 1 + kill * 37 % BETWEEN_MAX;
        // Of both kinds.
        eventually("messages are acknowledged", || {
            let now = load.acknowledged();
            (0..2).all(|kind| now[kind] >= before[kind] + more)
        });
        broker.kill();
        broker.start();
    }
    let (_, resumed) = load.finish();
    assert!(resumed >= KILLS / 2, "it was really cut off");
}

#[test]
fn damaged_files_are_quarantined_and_the_broker_serves() {
    let mut broker = Standalone::new("durability = \"local\"");
    broker.start();
    let stop = Arc::<AtomicBool>::default();
    let publisher = Publisher::start(broker.role("p", &stop), "t", 2);
    let acknowledged = Arc::<AtomicU64>::clone(&publisher.acknowledged);
    let flows = |more: u64| {
        let before = acknowledged.load(Ordering::Relaxed);
        eventually("messages are acknowledged", || {
            acknowledged.load(Ordering::Relaxed) > before + more
        });
    };
    flows(50);
    broker.kill();
    let data = broker.path("data");
    let segment = data.join("log").read_dir().unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&segment).unwrap();
    let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap() / 2;
    bytes[middle..middle + 64].fill(0xAA);
    std::fs::write(&segment, &bytes).unwrap();
    broker.start();
    flows(50);
    broker.log("quarantined damaged data");
    let kept = data.join("damaged-1/log").join(segment.file_name().unwrap());
    assert_eq!(std::fs::read(kept).unwrap(), bytes);
    stop.store(true, Ordering::Relaxed);
    publisher.finish();
}

#[test]
fn with_memory_durability_a_session_is_lost_on_restart_and_never_enters_the_log() {
    let mut broker = Standalone::new("durability = \"memory\"");
    broker.start();
    let stop = Arc::<AtomicBool>::default();
    let publisher = Publisher::start(broker.role("p", &stop), "t", 1);
    let acknowledged = Arc::<AtomicU64>::clone(&publisher.acknowledged);
    eventually("messages are acknowledged", || acknowledged.load(Ordering::Relaxed) > 10);
    broker.kill();
    broker.start();
    let present = eventually("it is let in", || {
        let mut client = crate::support::client::Client::try_plain(broker.address).ok()?;
        client.try_send(&crate::support::client::connect("other", None, b"", false)).ok()?;
        Some(client.receive()?.body[0])
    });
    assert_eq!(present, 0);
    stop.store(true, Ordering::Relaxed);
    publisher.finish();
}

/// CONNECT of MQTT 5.0 with a Session Expiry Interval and a will, of QoS 1, with its delay.
fn connect_with_will(client_id: &str, expiry_seconds: u32, will: Option<(&str, u32)>) -> Vec<u8> {
    let mut options = Options::new(client_id).session(Session::Resumed { seconds: expiry_seconds });
    if let Some((topic, seconds)) = will {
        options =
            options.will(delayed_will(Message::new(topic, b"gone", QoS::AtLeastOnce), seconds));
    }
    connect_with(options)
}

/// An accepted client, and its Session Present flag.
fn enter(broker: &Standalone, connect: &[u8]) -> (Client, bool) {
    eventually("it is let in", || {
        let mut client = Client::try_plain(broker.address).ok()?;
        client.try_send(connect).ok()?;
        let connack = client.receive()?;
        assert_eq!(connack.body[1], 0, "{connack:?}");
        Some((client, connack.body[0] == 1))
    })
}

#[test]
fn a_killed_broker_has_its_delayed_wills_its_retained_messages_and_its_expiring_sessions() {
    let mut broker = Standalone::new("durability = \"local\"");
    broker.start();
    let watch = || connect_with_will("watch", 3600, None);
    let (mut watcher, _) = enter(&broker, &watch());
    watcher.subscribe("will/#", 1);
    drop(watcher);
    // One whose delay runs when the broker is killed, and one that is connected then.
    let (left, _) = enter(&broker, &connect_with_will("left", 3600, Some(("will/left", 1))));
    drop(left);
    let (_stays, _) = enter(&broker, &connect_with_will("stays", 3600, Some(("will/stays", 1))));
    // Two clients whose sessions expire soon: one offline, one connected.
    let (brief, _) = enter(&broker, &connect_with_will("brief", 1, None));
    drop(brief);
    let (_short, _) = enter(&broker, &connect_with_will("short", 1, None));
    let (mut publisher, _) = enter(&broker, &connect("publisher", None, b"", true));
    for number in 0..50 {
        publisher.publish_retained(&format!("kept/{number}"), b"kept");
    }
    broker.kill();
    broker.start();

    let (mut reader, _) = enter(&broker, &connect("reader", None, b"", true));
    reader.subscribe("kept/#", 0);
    let mut kept: Vec<String> = (0..50).map(|_| reader.message().0).collect();
    kept.sort_unstable();
    kept.dedup();
    assert_eq!(kept.len(), 50);
    let (mut watcher, is_present) = enter(&broker, &watch());
    assert!(is_present);
    let mut wills = [(); 2].map(|()| {
        let will = watcher.expect(PUBLISH);
        let length = usize::from(u16::from_be_bytes([will.body[0], will.body[1]]));
        String::from_utf8(will.body[2..2 + length].to_vec()).unwrap()
    });
    wills.sort_unstable();
    assert_eq!(wills, ["will/left", "will/stays"]);
    // The sessions of the watcher and of the clients with wills remain.
    eventually("the sessions have ended", || number(broker.metrics, "durable_sessions") == 3);
    let (_brief, is_present) = enter(&broker, &connect_with_will("brief", 1, None));
    assert!(!is_present);
}

#[test]
fn damaged_small_files_are_quarantined_and_nothing_else_is_lost() {
    for (file, said) in [("identity.json", "restored from its copy"), ("starts", "start counter")] {
        for damage in [&b"\xFF\0{"[..], b""] {
            let mut broker = Standalone::new("durability = \"local\"");
            broker.start();
            let watch = connect_with_will("watch", 3600, None);
            let (mut watcher, _) = enter(&broker, &watch);
            watcher.subscribe("t", 1);
            drop(watcher);
            assert_eq!(number(broker.metrics, "damaged_set_aside"), 0);
            let (mut publisher, _) = enter(&broker, &connect("publisher", None, b"", true));
            assert_eq!(publisher.publish_acknowledged("t", b"kept"), 0);
            broker.kill();
            let data = broker.path("data");
            std::fs::write(data.join(file), damage).unwrap();
            broker.start();
            let (mut watcher, is_present) = enter(&broker, &watch);
            assert!(is_present, "{file}");
            assert_eq!(watcher.acknowledged_message(), b"kept");
            broker.log(said);
            assert_eq!(std::fs::read(data.join("damaged-1").join(file)).unwrap(), damage);
            assert_eq!(number(broker.metrics, "damaged_set_aside"), 1);
            // After the repair, a restart reports no damage and keeps the latest message.
            let (mut publisher, _) = enter(&broker, &connect("publisher", None, b"", true));
            drop(watcher);
            assert_eq!(publisher.publish_acknowledged("t", b"later"), 0);
            broker.kill();
            broker.start();
            let (mut watcher, is_present) = enter(&broker, &watch);
            assert!(is_present, "{file}");
            let left = (0..2).map(|_| watcher.acknowledged_message()).find(|m| m == b"later");
            assert!(left.is_some());
            assert!(!data.join("damaged-2").exists());
        }
    }
}

#[test]
fn sessions_survive_the_loss_of_the_identity_its_copy_and_the_log() {
    let mut broker = Standalone::new("durability = \"local\"");
    broker.start();
    let _client = enter(&broker, &connect_with_will("survivor", 3600, None));
    let data = broker.path("data");
    eventually("the session's entry is copied", || {
        let copies = std::fs::read(data.join("queues/entries")).unwrap();
        String::from_utf8_lossy(&copies).contains("survivor")
    });
    broker.kill();
    std::fs::write(data.join("identity.json"), "?").unwrap();
    std::fs::write(data.join("checkpoint"), "?").unwrap();
    for segment in data.join("log").read_dir().unwrap() {
        std::fs::write(segment.unwrap().path(), [0xAA; 4096]).unwrap();
    }
    broker.start();
    let (_client, is_present) = enter(&broker, &connect_with_will("survivor", 3600, None));
    assert!(is_present);
    broker.log("stored data was lost");
    assert_eq!(number(broker.metrics, "damaged_set_aside"), 1);
}
