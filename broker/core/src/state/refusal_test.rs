//! Tests that messages without a waiting publisher respect refusing queues.

use super::testing::*;
use super::*;
use crate::types::QoS::AtLeastOnce;

#[test]
fn a_will_drops_no_pending_broadcast() {
    let mut machine = Machine::with_fleet(200);
    (machine.limits.messages_max, machine.limits.in_flight_max, machine.limits.refuses) =
        (1, 0, true);
    let [watcher, device] = ["d0000", "d0001"]
        .map(|id| session(id, machine.store.sessions().attachment_of(id).unwrap().1));
    machine.subscribe(watcher, "gone/#", AtLeastOnce);
    for _ in 0..5 {
        assert_eq!(machine.publish("all/x", "x", AtLeastOnce), OperationOutcome::Done);
    }
    machine.run_one(detach(device, 0));
    assert_eq!(machine.payloads("d0000"), ["x"; 5]);
}
