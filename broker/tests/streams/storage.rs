//! Streams on the brokers' disks: damage, a full disk, backups and erasure.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use broker_admin_api::path;
use mqtt_client::Options;
use serde_json::{Value, json};

use super::rig::{DURABLE, ROOMY, Reader, add_streams, connect, publish, replay, single, table};
use crate::rules::fixture::Single;
use crate::support::broker::Broker;
use crate::support::disk::SmallDisk;
use crate::support::eventually;
use crate::support::metrics::number;

const COUNT: u64 = 800;
const REPAIRED: &str = "stream_chunks_repaired_total";
const MESSAGES: &str = r#"stream_messages{stream="plant"}"#;

/// Brokers that have three chunks on their disks.
fn filled(size: usize) -> Vec<Broker> {
    fill(Broker::cluster_with(size, |raw| raw.sessions.durable_cache_bytes = 1))
}

fn fill(brokers: Vec<Broker>) -> Vec<Broker> {
    add_streams(&brokers, &table("plant", ROOMY));
    publish(&brokers[0], "plant/a", 0..COUNT);
    for broker in &brokers {
        eventually("it has all messages", || broker.metric(MESSAGES) == COUNT);
    }
    brokers
}

fn segments(broker: &Broker) -> Vec<PathBuf> {
    let files = fs::read_dir(broker.raw.data_dir.join("segments")).unwrap();
    files.map(|file| file.unwrap().path()).collect()
}

/// Corrupts one byte of a message on disk, and returns its file.
fn damage(broker: &Broker, number: u64) -> PathBuf {
    eventually("the chunks have left the memory", || broker.metric("durable_cache_bytes") == 0);
    let payload = format!("\0{number}     ").into_bytes();
    let place = |file: PathBuf| {
        let at = fs::read(&file).ok()?.windows(payload.len()).position(|bytes| bytes == payload)?;
        Some((file, at as u64))
    };
    let (file, at) = segments(broker).into_iter().find_map(place).unwrap();
    File::options().write(true).open(&file).unwrap().write_all_at(b"9", at + 1).unwrap();
    file
}

/// Has a backup find damage. Afterwards the broker has a snapshot that lists segments.
fn repair_by_backup(broker: &Broker) -> Vec<u8> {
    let (file, backup) = (damage(broker, 300), broker.backup());
    eventually("the damaged file is replaced", || !file.exists());
    backup
}

#[test]
fn damage_that_a_reader_or_a_start_finds_is_repaired_from_a_peer() {
    let mut brokers = filled(3);
    let file = damage(&brokers[2], 300);
    replay(&brokers[2]).expect(0..COUNT);
    eventually("it is repaired", || !file.exists() && brokers[2].metric(REPAIRED) == 1);

    let broker = &mut brokers[2];
    let harms: [fn(&PathBuf) -> std::io::Result<()>; 3] = [
        |file| File::options().write(true).open(file)?.write_all_at(&[0; 200], 0),
        |file| File::options().write(true).open(file)?.set_len(100_000),
        |file| fs::remove_file(file),
    ];
    for harm in harms {
        broker.process.kill();
        let files = segments(broker);
        files.iter().try_for_each(harm).unwrap();
        broker.restart();
        eventually("it knows its stream", || !broker.status().integrations.is_empty());
        eventually("it is repaired without a reader", || {
            broker.metric(REPAIRED) > 0 && files.iter().all(|file| !file.exists())
        });
        replay(&*broker).expect(0..COUNT);
        eventually("no damage is left", || broker.metric("stream_chunks_damaged") == 0);
    }
}

#[test]
fn a_qos_2_reader_gets_its_queue_once_despite_damage_a_leader_failure_and_retention() {
    let mut brokers = Broker::cluster_with(3, |raw| raw.sessions.durable_cache_bytes = 1);
    add_streams(&brokers, &table("plant", "retention.bytes = 1048576"));
    publish(&brokers[0], "plant/a", 0..COUNT);
    let leader = eventually("a broker leads", || {
        brokers.iter().position(|it| it.metric(r#"raft_role{role="leader"}"#) == 1)
    });
    brokers.swap(0, leader);
    eventually("it has all messages", || brokers[1].metric(MESSAGES) == COUNT);
    damage(&brokers[1], 300);

    let options = || Options::new("reader").session(DURABLE);
    let logged = brokers[0].metric("log_bytes_total");
    let mut reader =
        Reader::connect(&brokers[0], options()).subscribed("$stream/plant/@first/#", 2);
    eventually("all are queued", || {
        brokers[1].metric(r#"durable_queued{unit="messages"}"#) == COUNT
    });
    assert!(brokers[0].metric("log_bytes_total") - logged < COUNT * 50);
    reader.expect(0..100);
    publish(&brokers[0], "plant/a", COUNT..COUNT + 1_000);
    brokers[0].process.kill();
    reader.link = connect(&brokers[1], options());
    reader.expect(100..COUNT);
}

#[test]
fn a_join_finds_damage_and_gets_the_whole_stream() {
    // A member that is merely offline may still catch up from the Raft log.
    let (brokers, subscriber) =
        Broker::cluster_and_newcomer(2, |raw| raw.sessions.durable_cache_bytes = 1);
    let mut brokers = fill(brokers);
    // More entries than the Raft log retains after a snapshot.
    let mut publisher = brokers[0].plain("publisher");
    for _ in 0..1_100 {
        eventually("it is kept", || publisher.publish_acknowledged("plant/b", b"0") == 0);
    }
    for (broker, number) in brokers.iter().zip([100, 600]) {
        repair_by_backup(broker);
        damage(broker, number);
    }
    brokers.push(subscriber);
    Broker::admit_again(&brokers, 2);
    eventually("the newcomer serves", || brokers[2].status().ready);
    eventually("the leader has repaired its copy", || {
        brokers[..2].iter().any(|broker| broker.metric(REPAIRED) == 2)
    });
    replay(&brokers[2]).expect(0..COUNT);
}

#[test]
fn a_backup_of_a_damaged_broker_bootstraps_a_cluster_with_the_complete_stream() {
    let backup = repair_by_backup(&filled(2)[0]);
    let brokers = Broker::cluster_founded_by(2, |first| {
        assert_eq!(first.call_bytes("POST", path::RESTORE, &backup).0, 200);
    });
    publish(&brokers[0], "plant/a", COUNT..COUNT + 5);
    replay(&brokers[1]).expect(0..COUNT + 5);
}

#[test]
fn readers_wait_for_an_offline_peer_and_skip_messages_that_no_broker_has() {
    let brokers = filled(3);
    damage(&brokers[2], 300);
    for broker in &brokers[..2] {
        damage(broker, 1);
        damage(broker, 300);
    }
    // The stopped process keeps its damaged file. A new one would write it again from the log.
    brokers[2].process.signal("STOP");
    let mut reader = replay(&brokers[0]);
    brokers[1].process.log("cannot read stream chunks on this broker: check the disk");
    brokers[2].process.signal("CONT");
    let gap = (0..).map(|next| (next, reader.read())).find(|(next, it)| it.number != *next);
    let (first_lost, behind) = gap.unwrap();
    assert!(first_lost > 1 && (first_lost..behind.number).contains(&300));
    assert_eq!(behind.property("stream-missed"), Some(behind.number - first_lost));
    reader.expect(behind.number + 1..COUNT);
    let lost = "messages of a stream are lost: their file is damaged, and no other broker has them";
    assert_eq!(brokers[0].process.log(lost)["messages"], behind.number - first_lost);
    eventually("it is counted", || brokers[0].metric("stream_chunks_damaged") == 1);
    brokers[0].backup();
}

#[test]
fn a_users_messages_are_exported_and_are_erased_on_every_broker() {
    let brokers = filled(2);
    for (hers, others) in [(7_000..7_010, COUNT..1_100), (7_010..7_020, 1_100..1_101)] {
        publish(&brokers[0], "plant/ann", hers);
        publish(&brokers[0], "plant/a", others);
    }
    let count = |path| {
        let (mut after, mut count) = (Value::Null, 0);
        loop {
            let request = json!({"username": "ann", "topics": ["plant/ann"], "after": after});
            let (code, page) = brokers[0].call("POST", path, &request.to_string());
            assert_eq!(code, 200, "{page}");
            let mut page: Value = serde_json::from_str(&page).unwrap();
            let messages = page["messages"].as_array().into_iter().flatten();
            count += messages.filter(|message| message["place"] == "stream").count();
            after = page["next"].take();
            if after.is_null() {
                return count;
            }
        }
    };
    eventually("the export has them", || count(path::PERSON_EXPORT) == 20);
    assert_eq!([path::PERSON_FORGET, path::PERSON_EXPORT].map(count), [0, 0]);
    let has_hers = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains("plant/ann");
    for broker in &brokers {
        eventually("no segment has them", || {
            !segments(broker).into_iter().flat_map(fs::read).any(has_hers)
        });
        replay(broker).expect(0..1_101);
        assert!(!has_hers(broker.backup()));
    }
}

#[test]
fn a_full_disk_refuses_and_every_acknowledged_message_outlives_it_and_a_kill() {
    let mut broker = single(&table("plant", ROOMY));
    broker.alone.kill();
    let Some(disk) = SmallDisk::mount(&broker.path("data")) else { return };
    broker.start();
    publish(&broker, "plant/a", 0..COUNT);
    let (mut publisher, mut next) = (broker.client("publisher"), COUNT);
    let mut send = || {
        let code = publisher.publish_acknowledged("plant/a", next.to_string().as_bytes());
        next += u64::from(code == 0);
        code
    };
    disk.fill();
    eventually("a message is refused", || send() == 0x97);
    replay(&broker).expect(0..COUNT);
    disk.empty();
    eventually("a message is stored", || send() == 0);
    broker.alone.kill();
    broker.start();
    replay(&broker).expect(0..next);
    broker.alone.kill();
}

#[test]
fn an_idle_broker_drops_messages_past_the_maximum_age_and_frees_their_files() {
    let stream = table("plant", &format!("{ROOMY}\nretention.age_seconds = 1"));
    let broker = single(&format!("[sessions]\ndurable_cache_bytes = 1\n{stream}"));
    publish(&broker, "plant/a", 0..COUNT);
    let metric = |name| number(broker.alone.metrics, name);
    eventually("chunks are written", || metric("durable_spilled_bytes_total") > 0);
    eventually("nothing is left", || metric(MESSAGES) + metric("durable_spill_bytes") == 0);
}

#[test]
fn a_stand_alone_broker_does_not_start_without_its_streams() {
    // Together they are too long for one entry of the log.
    let topics: Vec<String> = (0..64).map(|at| format!("{at:01000}")).collect();
    let stream = |at: u32| format!("[[stream]]\nname = \"s{at}\"\ntopics = {topics:?}\n{ROOMY}\n");
    let mut broker = Single::new(&(0..132).map(stream).collect::<String>());
    broker.alone.start();
    broker.alone.wait_for_end("the streams can't start");
}
