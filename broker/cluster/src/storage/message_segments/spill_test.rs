use std::fs;
use std::path::Path;
use std::time::Instant;

use broker_core::types::{Millis, QoS};
use broker_process::poison_free_lock::lock;

use super::*;

/// A numbered message of roughly this size.
fn message(number: u64, bytes: usize) -> Arc<Message> {
    let payload = format!("{number:0bytes$}");
    let publish = broker_core::codec::packet::Publish {
        dup: false,
        qos: QoS::AtLeastOnce,
        retain: false,
        topic: "t",
        packet_id: broker_core::types::PacketId::new(1),
        properties: Default::default(),
        payload: payload.as_bytes(),
    };
    Arc::new(Message::new(&publish, Millis::NEVER).unwrap())
}

fn number(message: &StoredMessage) -> u64 {
    let message = message.load().unwrap();
    let payload = message.as_publish().unwrap().payload.to_vec();
    String::from_utf8(payload).unwrap().parse().unwrap()
}

fn files(directory: &Path) -> usize {
    fs::read_dir(directory).unwrap().count()
}

fn wait_for(what: impl Fn() -> bool) {
    let until = Instant::now() + Duration::from_secs(30);
    while !what() {
        assert!(Instant::now() < until, "it did not become so in time");
        std::thread::yield_now();
    }
}

fn open(directory: &Path) -> SpillStore {
    SpillStore::open(&directory.into(), 4 << 20).unwrap()
}

fn fill(store: &SpillStore, count: u64) -> Vec<StoredMessage> {
    (0..count).map(|number| store.keep(message(number, 10_000))).collect()
}

#[test]
fn the_oldest_messages_are_evicted_from_a_full_cache_and_read_from_disk() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let bodies: Vec<_> = (0..1000).map(|number| message(number, 10_000)).collect();
    let messages: Vec<_> = bodies.iter().map(|body| store.keep(Arc::clone(body))).collect();
    wait_for(|| store.excess_bytes() == 0);
    drop(store);
    let is_cached: Vec<_> = bodies.iter().map(|body| Arc::strong_count(body) > 1).collect();
    assert!(is_cached.is_sorted() && !is_cached[500] && is_cached[999]);
    assert!(messages.iter().map(number).eq(0..1000));
}

#[test]
fn a_file_is_deleted_with_its_last_message_and_completed_messages_are_not_written() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let waiting = store.keep(message(7, 10));
    (0..1000).for_each(|number| drop(store.keep(message(number, 10_000))));
    assert_eq!(files(directory.path()), 0);
    store.segments.spill(0).unwrap();
    store.segments.remove_unused_files().unwrap();
    assert!(store.segments.stats.disk_bytes.load(Ordering::Relaxed) < 100);
    assert_eq!((files(directory.path()), number(&waiting)), (1, 7));
    drop(waiting);
    store.segments.remove_unused_files().unwrap();
    assert_eq!(files(directory.path()), 0);
}

#[test]
fn messages_stay_in_memory_while_writes_fail_and_are_evicted_later() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    fs::remove_dir(directory.path()).unwrap();
    let messages = fill(&store, 1000);
    wait_for(|| store.segments.stats.failures.load(Ordering::Relaxed) > 0);
    assert_eq!(number(&messages[0]), 0);
    fs::create_dir(directory.path()).unwrap();
    wait_for(|| store.excess_bytes() == 0);
    assert!(messages.iter().map(number).eq(0..1000));
}

#[test]
fn segments_beyond_the_open_file_limit_can_be_read() {
    let directory = tempfile::tempdir().unwrap();
    let segments = Segments::open(&directory.path().into(), 1).unwrap();
    let kept = (0..300).map(|number| segments.keep(message(number, 9)));
    let messages: Vec<_> = kept.inspect(|_| segments.spill(0).unwrap()).collect();
    assert_eq!(files(directory.path()), 300);
    assert!(messages.iter().map(number).eq(0..300));
}

#[test]
fn queue_memory_is_the_cache_size_plus_one_entry_per_message() {
    let stats = SpillStats::default();
    stats.cached_bytes.store(1_000, Ordering::Relaxed);
    assert_eq!(stats.memory_bytes(10, 5_000_000), 1_000 + 10 * MESSAGE_COST_BYTES);
    assert_eq!(stats.memory_bytes(1, 300), 300 + MESSAGE_COST_BYTES);
    assert_eq!(stats.memory_bytes(0, 0), 0);
}

#[test]
fn adding_messages_never_blocks_on_a_stalled_disk() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let stands_still = lock(&store.segments.table);
    assert!(!store.is_behind());
    let messages = fill(&store, 3000);
    assert!(store.is_behind(), "whoever has more for the log is to wait a little");
    drop(stands_still);
    wait_for(|| store.excess_bytes() == 0);
    assert!(!store.is_behind());
    assert_eq!((number(&messages[0]), number(&messages[2999])), (0, 2999));
}
