use std::collections::BTreeMap;

use broker_core::types::NodeId;

use super::*;

const START: Millis = Millis(1_000_000);

fn linked(incarnation: u64) -> Channel {
    let mut channel = Channel::new(START, incarnation);
    channel.set_linked(START, true);
    channel
}

fn beat(now: Millis, from: &mut Channel, to: &mut Channel) -> Losses {
    let own = Heartbeat { is_serving: true, ..Heartbeat::default() };
    to.on_heartbeat(now, from.heartbeat(now, true, own))
}

fn pair() -> (Channel, Channel) {
    let (mut a, mut b) = (linked(1), linked(2));
    beat(START, &mut a, &mut b);
    beat(START, &mut b, &mut a);
    (a, b)
}

/// Sends all due frames, and returns the bytes of the batches that are accepted.
fn transfer(from: &mut Channel, to: &mut Channel) -> Vec<u8> {
    let frames = std::iter::from_fn(|| from.next_frame().map(Bytes::copy_from_slice));
    frames.filter_map(|frame| to.receive(frame)).flatten().collect()
}

#[test]
fn a_new_link_delivers_what_the_old_one_lost_once_and_in_order() {
    let (mut a, mut b) = pair();
    a.push(b"1");
    assert_eq!(transfer(&mut a, &mut b), b"1");
    a.push(b"2");
    assert!(a.next_frame().is_some(), "lost in flight");
    a.set_linked(START, false);
    a.push(b"3");
    assert!(a.next_frame().is_none() && a.is_resending(START));
    a.set_linked(START, true);
    assert_eq!(transfer(&mut a, &mut b), b"23");
    a.on_heartbeat(START, b.heartbeat(START, false, Heartbeat::default()));
    assert!(a.bytes() > 0, "a receiver without room acknowledges nothing");
    assert_eq!((beat(START, &mut b, &mut a), a.bytes()), (Losses::default(), 0));
}

#[test]
fn a_restarted_peer_starts_afresh_in_both_directions() {
    let (mut a, mut b) = pair();
    b.push(b"1");
    transfer(&mut b, &mut a);
    a.push(b"sent");
    a.next_frame();
    a.set_linked(START, false);
    a.push(b"kept");
    a.set_linked(START, true);
    let mut restarted = linked(3);
    beat(START, &mut a, &mut restarted);
    assert_eq!(transfer(&mut a, &mut restarted), b"");
    let undelivered = beat(START, &mut restarted, &mut a).undelivered;
    assert_eq!(Vec::from_iter(undelivered.iter().map(|it| it.may_have_arrived)), [true, false]);
    beat(START, &mut b, &mut a);
    a.push(b"new");
    restarted.push(b"2");
    assert_eq!(transfer(&mut a, &mut restarted), b"new");
    assert_eq!(transfer(&mut restarted, &mut a), b"2");
}

#[test]
fn a_silent_peer_becomes_stale_then_lost_and_hears_of_the_gap_once() {
    let (mut a, mut b) = pair();
    assert_eq!(a.reach(START.plus(FILTER_LEASE_MILLIS - 1)), PeerReach::Current);
    assert_eq!(a.reach(START.plus(FILTER_LEASE_MILLIS)), PeerReach::Stale);
    assert!(b.may_hold_lease(START.plus(FILTER_LEASE_MILLIS)));
    let end = START.plus(KEEP_MILLIS);
    assert!(!a.should_give_up(Millis(end.0 - 1), true) && a.should_give_up(end, false));
    a.give_up();
    assert_eq!(a.reach(end), PeerReach::Lost);
    beat(end, &mut b, &mut a);
    assert_eq!([(); 2].map(|()| beat(end, &mut a, &mut b).has_gap), [true, false]);
}

#[test]
fn a_full_buffer_is_given_up_early_only_if_the_leader_has_lost_the_peer_too() {
    let (mut a, _) = pair();
    a.push(&vec![0; BUFFER_BYTES_MAX]);
    let later = START.plus(LEADERLESS_MILLIS_MAX);
    assert!(a.should_give_up(later, true));
    assert!(!a.should_give_up(later, false) && !a.should_give_up(Millis(later.0 - 1), true));
}

#[test]
fn publishers_wait_for_a_peer_that_responds_without_acknowledging_and_it_is_never_given_up() {
    let (mut a, mut b) = pair();
    (0..BATCHES_MAX).for_each(|_| a.push(b"1"));
    transfer(&mut a, &mut b);
    let later = START.plus(2 * KEEP_MILLIS);
    beat(later, &mut a, &mut b);
    a.on_heartbeat(later, b.heartbeat(later, false, Heartbeat::default()));
    assert!(a.is_congested() && !a.should_give_up(later, false));
    beat(later, &mut b, &mut a);
    assert!(!a.is_congested());
}

#[test]
fn the_fewest_brokers_are_fenced_and_none_for_a_dead_peer() {
    let fenced = |unreachable: &[&[u64]], idle: u64| {
        let heartbeats = Vec::from_iter((1..).zip(unreachable).map(|(node, peers)| Heartbeat {
            unreachable: peers.iter().copied().map(NodeId).collect(),
            is_serving: node != idle,
            ..Heartbeat::default()
        }));
        let followers = BTreeMap::from_iter((1..).map(NodeId).zip(&heartbeats));
        Vec::from_iter(choose_fenced(&followers).iter().map(|node| node.0))
    };
    assert_eq!(fenced(&[&[2], &[1]], 0), [2]);
    assert_eq!(fenced(&[&[2], &[1]], 1), [1], "it has no clients");
    assert_eq!(fenced(&[&[2, 3, 4], &[1], &[1], &[1]], 0), [1]);
    assert_eq!(fenced(&[&[2, 3], &[1], &[1]], 3), [3, 2], "3 has no clients");
    assert_eq!(fenced(&[&[9], &[9]], 0), [0; 0], "the leader cannot reach 9");
    assert_eq!(fenced(&[&[2], &[]], 0), [0; 0], "2 has just restarted");
}
