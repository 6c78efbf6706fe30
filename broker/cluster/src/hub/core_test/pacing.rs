//! A set of filters that is larger than a link takes at once.

use super::*;

#[test]
fn a_large_set_goes_as_the_link_has_room_and_the_peer_knows_that_it_lacks_it() {
    let mut pair = Pair::new();
    lock(&pair.node(A).core).link_down(B);
    let added = |number| InterestChange::Added(format!("{number:060000}").into());
    let (worker, changes) = (WorkerId(0), (0..20).map(added).collect());
    pair.handle_worker(A, ToHub::Interest { worker, seq: InterestSeq(1), changes });
    // B starts again, and A's link has room for one frame at a time.
    pair.nodes[1] = Pair::new_node(B, &pair.frames, &pair.carried);
    *pair.carried.lock().unwrap() = Carried::Behind;
    lock(&pair.node(A).core).link_up(B);
    let changes = vec![added(20)];
    lock(&pair.node(A).core).handle_workers([ToHub::Interest {
        worker,
        seq: InterestSeq(2),
        changes,
    }]);

    let mut parts = 0;
    while !pair.frames.lock().unwrap().is_empty() {
        let bytes: usize = pair.frames.lock().unwrap().iter().map(|frame| frame.3.len()).sum();
        assert!(bytes < 400_000, "{bytes} bytes at once");
        pair.carry();
        // The claims' small frames come first.
        parts += usize::from(bytes > 50_000);
        assert_eq!(lock(&pair.node(B).core).is_hearing([A]), parts > 0);
        assert!(lock(&pair.node(A).core).arm().is_some());
        lock(&pair.node(A).core).handle_timeout();
    }
    assert_eq!(parts, 5);
    for worker in 0..WORKERS {
        assert_eq!(
            [pair.apply_update(B, worker).len(), pair.apply_update(B, worker).len()],
            [20, 1]
        );
    }
    let b = lock(&pair.node(B).core);
    assert!(b.has_heard([A]) && !b.is_hearing([A]));
}
