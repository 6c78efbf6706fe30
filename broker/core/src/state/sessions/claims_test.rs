//! Tests that the newer of two connections gets the session, regardless of commit order.

use crate::state::testing::*;
use crate::state::*;
use crate::types::Claim;
use crate::types::QoS::AtLeastOnce;

const fn claim(term: u64, seq: u64) -> Claim {
    Claim { term, seq }
}

fn attach(claim: Claim, clean_start: bool) -> Operation<'static> {
    Operation::AttachClaimed { claim, attach: AttachForm { clean_start, ..attach_form("a") } }
}

/// A session with a Subscription, of a connection with the claim (5, 7).
fn machine() -> (Machine, u64) {
    let mut machine = Machine::new();
    let OperationOutcome::Attached { attachment, .. } = machine.run_one(attach(claim(5, 7), false))
    else {
        panic!("a new session");
    };
    machine.subscribe(session("a", attachment), "t", AtLeastOnce);
    (machine, attachment)
}

#[test]
fn an_older_connection_neither_ends_nor_takes_over_the_session_of_a_newer_one() {
    let (mut machine, attachment) = machine();
    let before = machine.encoded();
    for older in [claim(5, 6), claim(4, 900), claim(0, u64::MAX)] {
        for operation in [
            attach(older, false),
            attach(older, true),
            Operation::DiscardClaimed { claim: older, client_id: "a" },
        ] {
            let applied = machine.run(std::slice::from_ref(&operation));
            assert_eq!(applied.outcomes, [OperationOutcome::Stale], "{operation:?}");
            assert!(applied.ready.is_empty(), "nobody is told to look");
        }
    }
    assert!(machine.store.sessions().is_attached("a", attachment));
    // Only the record of proposers has changed.
    assert_eq!(machine.encoded().len(), before.len());
}

#[test]
fn a_newer_claim_keeps_the_session_even_while_its_client_is_offline() {
    let (mut machine, attachment) = machine();
    machine.run_one(detach(session("a", attachment), 0));
    assert_eq!(machine.run_one(attach(claim(5, 6), false)), OperationOutcome::Stale);
    let newer = machine.run_one(attach(claim(6, 1), false));
    assert!(matches!(newer, OperationOutcome::Attached { session_present: true, .. }));
    let discard = Operation::DiscardClaimed { claim: claim(6, 2), client_id: "a" };
    assert_eq!(machine.run_one(discard), OperationOutcome::Done);
    assert!(!machine.store.sessions().contains("a"));
}

#[test]
fn a_claim_survives_a_snapshot() {
    let (mut machine, _) = machine();
    machine.restore();
    assert_eq!(machine.run_one(attach(claim(5, 6), false)), OperationOutcome::Stale);
}

#[test]
fn an_operation_without_a_claim_counts_as_new() {
    let (mut machine, _) = machine();
    let without = machine.run_one(Operation::Attach(attach_form("a")));
    assert!(matches!(without, OperationOutcome::Attached { session_present: true, .. }));
    assert_eq!(machine.run_one(attach(claim(5, 6), false)), OperationOutcome::Stale);
    assert_eq!(machine.run_one(Operation::Discard { client_id: "a" }), OperationOutcome::Done);
}

/// The previous version's encoding: the variant number, then its fields.
#[test]
fn operations_without_a_claim_keep_their_legacy_encoding() {
    let mut bytes = Vec::new();
    assert!(Operation::Attach(attach_form("a")).encode(&mut bytes));
    assert_eq!(bytes, [0, 1, b'a', 0, 3, 0, 0x90, 0x1C, 0, 0]);
    bytes.clear();
    assert!(Operation::Discard { client_id: "a" }.encode(&mut bytes));
    assert_eq!(bytes, [2, 1, b'a']);
}
