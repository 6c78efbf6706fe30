//! Tests of filter sets that exceed a link's send buffer.

use broker_core::interest::SLICE_FILTERS_MAX;

use super::*;
use crate::hub::run::fill_slice;

#[test]
fn a_large_filter_set_is_paced_by_link_capacity_and_the_peer_knows_it_is_incomplete() {
    let mut pair = Pair::new();
    lock(&pair.node(A).core).on_link_down(B);
    let added = |number| InterestChange::Added(format!("{number:060000}").into());
    let (worker, changes) = (WorkerId(0), (0..20).map(added).collect());
    pair.handle_worker(A, ToHub::Interest { worker, seq: InterestSeq(1), changes });
    // B restarts, and A's link accepts one frame at a time.
    pair.nodes[1] = Pair::new_node(B, &pair.frames, &pair.has_space);
    lock(&pair.node(B).core).on_link_up(A);
    pair.deliver_frames();
    pair.has_space.store(false, Relaxed);
    lock(&pair.node(A).core).on_link_up(B);
    let changes = vec![added(20)];
    lock(&pair.node(A).core).handle_worker_messages([ToHub::Interest {
        worker,
        seq: InterestSeq(2),
        changes,
    }]);

    let mut parts = 0;
    while !pair.frames.lock().unwrap().is_empty() {
        let bytes: usize = pair.frames.lock().unwrap().iter().map(|frame| frame.3.len()).sum();
        assert!(bytes < 400_000, "{bytes} bytes at once");
        // The link is full, so a step adds nothing.
        let frames = pair.frames.lock().unwrap().len();
        lock(&pair.node(A).core).handle_timeout();
        assert_eq!(pair.frames.lock().unwrap().len(), frames);
        pair.deliver_frames();
        parts += usize::from(bytes > 50_000);
        assert!(lock(&pair.node(B).core).is_receiving_filters([A]));
        lock(&pair.node(A).core).handle_timeout();
    }
    assert_eq!(parts, 6, "five parts, and the change behind them");
    let peer = Destination::new(WORKERS_MAX as u8).unwrap();
    for worker in 0..WORKERS {
        assert_eq!(pair.apply_update(B, worker), [RemoteInterest::Unknown(peer, true)]);
        let Some(ToWorker::InterestUpdate { table, changes, .. }) = pair.received(B, worker) else {
            panic!("no update")
        };
        assert_eq!(*changes, [RemoteInterest::Unknown(peer, false)]);
        assert_eq!(table.filter_count(), 21);
    }
    let b = lock(&pair.node(B).core);
    assert!(b.has_filters_from([A]) && !b.is_receiving_filters([A]));
}

#[test]
fn the_hub_pauses_after_each_slice_of_its_workers_changes() {
    let interest = |count| ToHub::Interest {
        worker: WorkerId(0),
        seq: InterestSeq(1),
        changes: vec![InterestChange::Added("a".into()); count],
    };
    let (half, mut taken) = (SLICE_FILTERS_MAX / 2, 0);
    assert_eq!(fill_slice(&mut taken, &[interest(half)]), None);
    assert_eq!(fill_slice(&mut taken, &[interest(1), interest(half), interest(1)]), Some(2));
    assert_eq!(fill_slice(&mut taken, &[interest(half)]), None);
}
