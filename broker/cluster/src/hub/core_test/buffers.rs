//! Tests of the buffer for a peer's unacknowledged batches.

use super::*;
use crate::hub::channel::BUFFER_BYTES_MAX;

/// Two hubs, where worker 1 of A subscribes. Returns A's destination at B.
fn subscribed_pair() -> (Pair, Destination) {
    let mut pair = Pair::new();
    pair.subscribe(A, 1, 1, "a");
    (pair, Destination::new(WORKERS_MAX as u8).unwrap())
}

#[tokio::test]
async fn a_full_buffer_holds_publishers_back_until_the_peer_acknowledges() {
    let (mut pair, destination) = subscribed_pair();
    lock(&pair.node(B).core).on_link_down(A);
    let table = std::iter::from_fn(|| pair.received(B, 0)).find_map(|message| match message {
        ToWorker::InterestUpdate { table, .. } => Some(table),
        _ => None,
    });
    let (table, mut large) = (table.unwrap(), batch(QoS::AtLeastOnce));
    large.resize(BUFFER_BYTES_MAX / 4, 0);
    for count in 1..=9 {
        pair.handle_worker(B, ToHub::Forward { destination, batch: large.clone() });
        let is_backed_up = lock(&pair.node(B).core).is_backed_up();
        assert_eq!((table.has_markers(), is_backed_up), (count >= 4, count >= 8));
    }
    lock(&pair.node(B).core).on_link_up(A);
    pair.deliver_frames();
    assert_eq!(lock(&pair.node(A).core).counters.read().received_batches, 9);
    assert!(!table.has_markers() && !lock(&pair.node(B).core).is_backed_up());
}

#[tokio::test]
async fn a_slow_worker_loses_only_qos_0() {
    let (mut pair, destination) = subscribed_pair();
    for qos in std::iter::repeat_n(QoS::AtLeastOnce, 5_000).chain([QoS::AtMostOnce]) {
        pair.handle_worker(B, ToHub::Forward { destination, batch: batch(qos) });
    }
    assert_eq!(lock(&pair.node(A).core).counters.read().dropped_slow_worker, 1);
}

#[tokio::test]
async fn a_lagging_peer_loses_only_qos_0() {
    let mut pair = Pair::new();
    pair.has_space.store(false, Relaxed);
    let (destination, mut large) =
        (Destination::new(WORKERS_MAX as u8).unwrap(), batch(QoS::AtLeastOnce));
    large.resize(BUFFER_BYTES_MAX / 4, 0);
    let batches = [large.clone(), large, batch(QoS::AtMostOnce), batch(QoS::AtLeastOnce)];
    let mut core = lock(&pair.node(B).core);
    core.handle_worker_messages(batches.map(|batch| ToHub::Forward { destination, batch }));
    let reading = core.counters.read();
    assert_eq!((reading.forwarded_batches, reading.dropped_slow_peer), (3, 1));
}
