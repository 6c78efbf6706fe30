//! Tests of two hubs in one process, with fake links and workers.

mod buffers;
mod pacing;

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use broker_core::client_id_claims::{FromArbiter, ToArbiter};
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::engine::ClaimOutcome;
use broker_core::forward_batch_format::{Address, Shared, encode_record, push_record};
use broker_core::interest::{
    Destination, InterestChange, InterestSeq, RemoteInterest, SharedMembers,
};
use broker_core::session::SessionState;
use broker_core::types::{Claim, ClientId, ConnectionId, Millis, NodeId, PacketId, QoS};
use bytes::Bytes;
use tokio::sync::mpsc;

use super::core::{CoreParts, HubState};
use super::peers::PeerTransport;
use super::wire;
use crate::inter_thread::{Clock, ToHub, ToWorker, WORKERS_MAX, WorkerHandle, WorkerId};
use crate::raft::Leadership;
use broker_process::poison_free_lock::lock;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
/// A node to which no frame can be sent.
const UNLINKED: NodeId = NodeId(3);
const WORKERS: u8 = 2;
const QUEUE: usize = 8;
const SHARED: &str = "$share/g/a";

type Frames = Arc<Mutex<VecDeque<(NodeId, NodeId, u8, Vec<u8>)>>>;

/// Queues sent frames for the test to deliver.
struct Wire {
    from: NodeId,
    frames: Frames,
    has_space: Arc<AtomicBool>,
}

impl PeerTransport for Wire {
    fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> bool {
        if node == UNLINKED {
            return false;
        }
        assert!(body.len() <= crate::FRAME_BODY_BYTES_MAX);
        self.frames.lock().unwrap().push_back((self.from, node, kind, body.to_vec()));
        true
    }

    fn has_space(&self, _node: NodeId) -> bool {
        self.has_space.load(Relaxed) || self.frames.lock().unwrap().is_empty()
    }
}

struct Node {
    core: Arc<Mutex<HubState>>,
    inboxes: Vec<mpsc::Receiver<ToWorker>>,
}

struct Pair {
    nodes: [(NodeId, Node); 2],
    frames: Frames,
    has_space: Arc<AtomicBool>,
}

impl Pair {
    /// Two linked nodes, with A as leader.
    fn new() -> Self {
        let frames = Frames::default();
        let has_space = Arc::new(AtomicBool::new(true));
        let node = |id| Self::new_node(id, &frames, &has_space);
        let mut pair = Self { nodes: [node(A), node(B)], frames, has_space };
        for (node, peer) in [(A, B), (B, A)] {
            lock(&pair.node(node).core).on_link_up(peer);
            let leadership = Leadership { term: 1, leader: Some(A) };
            lock(&pair.node(node).core).set_leadership(leadership, node == A);
        }
        pair.deliver_frames();
        pair
    }

    fn new_node(id: NodeId, frames: &Frames, has_space: &Arc<AtomicBool>) -> (NodeId, Node) {
        let (handles, inboxes): (Vec<_>, Vec<_>) = (0..WORKERS)
            .map(|number| {
                let (inbox, receiver) = mpsc::channel(QUEUE);
                let id = WorkerId(number);
                (
                    WorkerHandle { id, inbox, ..WorkerHandle::create_queues(1).0[0].clone() },
                    receiver,
                )
            })
            .unzip();
        let carrier =
            Wire { from: id, frames: Arc::clone(frames), has_space: Arc::clone(has_space) };
        let core = HubState::new(CoreParts {
            this: id,
            start: 1,
            clock: Clock::start(),
            transport: Box::new(carrier),
            workers: &handles,
            counters: Arc::default(),
            is_sticky: false,
        });
        (id, Node { core, inboxes })
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        let found = self.nodes.iter_mut().find(|(node, _)| *node == id);
        &mut found.unwrap().1
    }

    /// Delivers all frames in flight.
    fn deliver_frames(&mut self) {
        loop {
            let Some((from, to, kind, body)) = self.frames.lock().unwrap().pop_front() else {
                return;
            };
            lock(&self.node(to).core).handle_peer_frame(from, kind, Bytes::from(body));
        }
    }

    fn handle_worker(&mut self, id: NodeId, message: ToHub) {
        lock(&self.node(id).core).handle_worker_messages([message]);
        self.deliver_frames();
    }

    /// The worker's next message. It applies updates of its peers' reachability by itself.
    fn received(&mut self, id: NodeId, worker: u8) -> Option<ToWorker> {
        loop {
            match self.node(id).inboxes[usize::from(worker)].try_recv().ok()? {
                ToWorker::InterestUpdate { update, changes, .. }
                    if matches!(*changes, [RemoteInterest::Peers { .. }]) =>
                {
                    self.handle_worker(
                        id,
                        ToHub::InterestApplied { worker: WorkerId(worker), update },
                    );
                }
                message => return Some(message),
            }
        }
    }

    fn claim(&mut self, id: NodeId, worker: u8, connection: u64) {
        let (worker, connection) = (WorkerId(worker), ConnectionId(connection));
        let client_id = ClientId::new("x");
        self.handle_worker(
            id,
            ToHub::Claim { worker, connection, client_id, clean_start: false, claims_max: None },
        );
    }

    /// The claim that a connection was granted, and the session that came with it.
    fn expect_grant(&mut self, id: NodeId, worker: u8) -> (Claim, Option<Box<SessionState>>) {
        match self.received(id, worker) {
            Some(ToWorker::Claimed {
                outcome: ClaimOutcome::Granted { claim, session }, ..
            }) => (claim, session),
            other => panic!("not granted: {other:?}"),
        }
    }

    fn subscribe(&mut self, id: NodeId, worker: u8, seq: u64, filter: &str) {
        let changes = vec![InterestChange::Added(Arc::from(filter))];
        let (worker, seq) = (WorkerId(worker), InterestSeq(seq));
        self.handle_worker(id, ToHub::Interest { worker, seq, changes });
    }

    /// Has a worker apply its next update.
    fn apply_update(&mut self, id: NodeId, worker: u8) -> Vec<RemoteInterest> {
        let Some(ToWorker::InterestUpdate { update, changes, .. }) = self.received(id, worker)
        else {
            panic!("no update")
        };
        self.handle_worker(id, ToHub::InterestApplied { worker: WorkerId(worker), update });
        changes.to_vec()
    }
}

pub(super) fn batch(qos: QoS) -> Vec<u8> {
    batch_for(qos, [None])
}

/// A batch for the members of a group at these positions.
fn shared_batch<const N: usize>(positions: [u32; N]) -> Vec<u8> {
    let shared = |position| Some(Shared { filter: SHARED, position, hops: 0, turns_kept: 0 });
    batch_for(QoS::AtLeastOnce, positions.map(shared))
}

pub(super) fn batch_for<const N: usize>(qos: QoS, receivers: [Option<Shared<'_>>; N]) -> Vec<u8> {
    let publish = Publish {
        dup: false,
        qos,
        retain: false,
        topic: "a",
        packet_id: None,
        properties: PublishProperties::default(),
        payload: b"1",
    };
    let mut batch = Vec::new();
    for shared in receivers {
        let mut record = Vec::new();
        let address = shared.map_or(Address::Everybody { number: 0 }, Address::Group);
        encode_record(&publish, Millis::NEVER, address, &mut record).unwrap();
        push_record(&record, &mut batch);
    }
    batch
}

fn session(queue_bytes: usize) -> Box<SessionState> {
    Box::new(SessionState {
        client_id: ClientId::new("x"),
        username: Some(Arc::from("u".repeat(queue_bytes))),
        expiry_seconds: 60,
        subscriptions: Vec::new(),
        in_flight: Vec::new(),
        next_packet_id: PacketId::MIN,
        queue: Vec::new(),
        inbound_qos2: Vec::new(),
    })
}

#[tokio::test]
async fn a_subscription_is_confirmed_when_the_workers_of_both_nodes_route_by_it() {
    let mut pair = Pair::new();
    pair.subscribe(A, 0, 1, "a/#");
    let own = Destination::new(0).unwrap();
    assert_eq!(pair.apply_update(A, 1), [RemoteInterest::Added(own, Arc::from("a/#"))]);
    let peer = Destination::new(WORKERS_MAX as u8).unwrap();
    assert_eq!(pair.apply_update(B, 0), [RemoteInterest::Added(peer, Arc::from("a/#"))]);
    assert!(pair.received(A, 0).is_none(), "worker 1 of the peer does not route yet");
    pair.apply_update(B, 1);
    let confirmed = pair.received(A, 0);
    assert!(matches!(confirmed, Some(ToWorker::InterestConfirmed { seq: InterestSeq(1) })));
}

#[tokio::test]
async fn messages_of_a_peer_go_to_the_workers_that_hold_filters() {
    let mut pair = Pair::new();
    pair.subscribe(A, 1, 1, "a");
    while pair.received(A, 0).is_some() || pair.received(A, 1).is_some() {}
    let destination = Destination::new(WORKERS_MAX as u8).unwrap();
    let batch = batch(QoS::AtMostOnce);
    pair.handle_worker(B, ToHub::Forward { destination, batch: batch.clone() });
    assert!(pair.received(A, 0).is_none());
    match pair.received(A, 1) {
        Some(ToWorker::Deliver { batch: delivered, .. }) => assert_eq!(delivered, batch),
        other => panic!("not delivered: {other:?}"),
    }
}

impl Pair {
    /// Sets the number of connected group members on a worker of A.
    fn set_shared_members(&mut self, worker: u8, seq: u64, connected: u32) {
        let members = SharedMembers { connected, offline: 0, ..SharedMembers::NONE };
        let changes = vec![InterestChange::Shared { filter: Arc::from(SHARED), members }];
        let (worker, seq) = (WorkerId(worker), InterestSeq(seq));
        self.handle_worker(A, ToHub::Interest { worker, seq, changes });
    }

    /// Batches that a worker was given, in order.
    fn delivered_batches(&mut self, id: NodeId, worker: u8) -> Vec<Bytes> {
        let mut batches = Vec::new();
        while let Some(message) = self.received(id, worker) {
            if let ToWorker::Deliver { batch, .. } = message {
                batches.push(batch);
            }
        }
        batches
    }
}

#[tokio::test]
async fn group_messages_go_to_the_worker_of_the_selected_member() {
    let mut pair = Pair::new();
    pair.set_shared_members(0, 1, 2);
    pair.set_shared_members(1, 1, 1);
    let destination = Destination::new(WORKERS_MAX as u8).unwrap();
    let batch = shared_batch([2, 0, 1, 5]);
    pair.handle_worker(B, ToHub::Forward { destination, batch });
    assert_eq!(pair.delivered_batches(A, 0), [shared_batch([0, 1])]);
    assert_eq!(pair.delivered_batches(A, 1), [shared_batch([0, 0])]);
    // With no member left, a worker must redispatch the message.
    pair.set_shared_members(0, 2, 0);
    pair.set_shared_members(1, 2, 0);
    pair.handle_worker(B, ToHub::Forward { destination, batch: shared_batch([1]) });
    assert_eq!(pair.delivered_batches(A, 0), [shared_batch([1])]);
    assert_eq!(pair.delivered_batches(A, 1), [] as [Bytes; 0]);
}

#[tokio::test]
async fn a_group_message_for_a_peer_that_was_given_up_is_returned() {
    let mut pair = Pair::new();
    lock(&pair.node(B).core).on_link_up(UNLINKED);
    lock(&pair.node(B).core).on_link_down(UNLINKED);
    lock(&pair.node(B).core).channels.get_mut(&UNLINKED).unwrap().give_up();
    let destination = Destination::new(WORKERS_MAX as u8 + 1).unwrap();
    for batch in [shared_batch([1]), batch(QoS::AtLeastOnce)] {
        pair.handle_worker(B, ToHub::Forward { destination, batch });
    }
    assert_eq!(pair.delivered_batches(B, 0), [shared_batch([1])]);
    assert_eq!(lock(&pair.node(B).core).counters.read().dropped_no_link, 1);
}

#[tokio::test]
async fn a_session_moves_to_the_node_of_the_newer_connection() {
    let mut pair = Pair::new();
    pair.claim(B, 0, 1);
    let (first, none) = pair.expect_grant(B, 0);
    assert!(none.is_none());
    pair.claim(A, 0, 1);
    assert!(pair.received(A, 0).is_none(), "not before the older one has let go");
    let Some(ToWorker::TakeOver { claim, reply, .. }) = pair.received(B, 0) else {
        panic!("the older connection is not told")
    };
    assert!(claim > first);
    // Longer than a frame may be.
    let state = session(3 * wire::PART_BYTES_MAX);
    reply.send(Some(state.clone())).unwrap();
    tokio::task::yield_now().await;
    pair.deliver_frames();
    assert_eq!(pair.expect_grant(A, 0), (claim, Some(state)));
}

#[tokio::test]
async fn a_stopped_worker_returns_no_session_and_blocks_no_takeover() {
    let mut pair = Pair::new();
    pair.claim(B, 0, 1);
    pair.expect_grant(B, 0);
    pair.claim(A, 0, 1);
    drop(pair.received(B, 0));
    tokio::task::yield_now().await;
    pair.deliver_frames();
    assert!(pair.expect_grant(A, 0).1.is_none());
}

#[tokio::test]
async fn a_leader_without_a_quorum_grants_no_claims() {
    let mut pair = Pair::new();
    let leadership = Leadership { term: 1, leader: Some(A) };
    lock(&pair.node(A).core).set_leadership(leadership, false);
    for node in [A, B] {
        pair.claim(node, 0, 1);
        assert!(pair.received(node, 0).is_none());
    }
    lock(&pair.node(A).core).set_leadership(leadership, true);
    pair.deliver_frames();
    // B sent its request earlier; the leader A submits its own as soon as it can.
    pair.expect_grant(B, 0);
    let Some(ToWorker::TakeOver { reply, .. }) = pair.received(B, 0) else {
        panic!("the older connection is not told")
    };
    reply.send(None).unwrap();
    tokio::task::yield_now().await;
    pair.deliver_frames();
    pair.expect_grant(A, 0);
}

#[tokio::test]
async fn claims_sent_to_a_new_leader_are_granted_once_it_has_a_quorum() {
    let mut pair = Pair::new();
    for (node, leader) in [(A, None), (B, Some(B))] {
        let leadership = Leadership { term: 2, leader };
        lock(&pair.node(node).core).set_leadership(leadership, false);
    }
    let leadership = Leadership { term: 2, leader: Some(B) };
    lock(&pair.node(A).core).set_leadership(leadership, false);
    pair.claim(A, 0, 1);
    assert!(pair.received(A, 0).is_none());
    lock(&pair.node(B).core).set_leadership(leadership, true);
    pair.deliver_frames();
    pair.expect_grant(A, 0);
}

#[tokio::test]
async fn claims_of_a_removed_node_are_dropped_once_its_link_is_down() {
    let mut pair = Pair::new();
    pair.claim(B, 0, 1);
    pair.expect_grant(B, 0);
    let arbitrated = |pair: &mut Pair, members: &[NodeId]| {
        let core = &pair.node(A).core;
        lock(core).set_members(BTreeSet::from_iter(members.iter().copied()));
        lock(core).publish_counters();
        lock(core).counters.read().claims_arbitrated
    };
    assert_eq!(arbitrated(&mut pair, &[A, B]), 1);
    assert_eq!(arbitrated(&mut pair, &[A]), 1, "its client can still be taken over");
    lock(&pair.node(A).core).on_link_down(B);
    assert_eq!(arbitrated(&mut pair, &[A]), 0);
}

#[tokio::test]
async fn claims_of_a_member_without_a_link_are_kept() {
    let mut pair = Pair::new();
    pair.claim(B, 0, 1);
    pair.expect_grant(B, 0);
    lock(&pair.node(A).core).set_members(BTreeSet::from([A, B]));
    lock(&pair.node(A).core).on_link_down(B);
    lock(&pair.node(A).core).set_members(BTreeSet::from([A, B]));
    lock(&pair.node(A).core).publish_counters();
    assert_eq!(lock(&pair.node(A).core).counters.read().claims_arbitrated, 1);
}

#[tokio::test]
async fn a_worker_that_is_slow_gets_its_messages_in_order_later() {
    let mut pair = Pair::new();
    assert!((0..WORKERS).all(|worker| pair.received(A, worker).is_none()));
    for seq in 1..=3 * QUEUE as u64 {
        pair.subscribe(A, 1, seq, &format!("f/{seq}"));
    }
    let mut updates = Vec::new();
    while updates.len() < 3 * QUEUE {
        let message = pair.node(A).inboxes[0].recv().await.unwrap();
        let ToWorker::InterestUpdate { update, .. } = message else { continue };
        updates.push(update);
    }
    assert!(updates.is_sorted());
    lock(&pair.node(A).core).publish_counters();
    assert_eq!(lock(&pair.node(A).core).counters.read().messages_waiting, 0);
}

#[tokio::test]
async fn frames_that_cannot_be_read_are_counted_and_ignored() {
    let mut pair = Pair::new();
    for kind in [wire::INTEREST, wire::TO_ARBITER, wire::FROM_ARBITER, wire::TO_PEER] {
        lock(&pair.node(A).core).handle_peer_frame(B, kind, Bytes::from_static(&[0xFF; 9]));
    }
    assert_eq!(lock(&pair.node(A).core).counters.read().malformed_frames, 4);
}

#[test]
fn messages_between_hubs_round_trip() {
    let request = ToArbiter::Release {
        client_id: ClientId::new("x"),
        claim: Claim { term: 3, seq: u64::MAX },
    };
    let (kind, mut body) = wire::PeerMessage::ToArbiter(request.clone()).encode().unwrap();
    let Some(wire::PeerMessage::ToArbiter(read)) = wire::PeerMessage::decode(kind, &body) else {
        panic!("another message")
    };
    assert_eq!(read, request);
    body.push(0);
    assert!(wire::PeerMessage::decode(kind, &body).is_none(), "trailing bytes");
    let asked = FromArbiter::AskReport { term: 1 };
    let (kind, _) = wire::PeerMessage::FromArbiter(asked).encode().unwrap();
    assert_eq!(kind, wire::FROM_ARBITER);
}

#[tokio::test]
async fn a_session_handover_without_its_remaining_messages_is_counted() {
    for (end, expected) in [("answer", 0), ("link down", 1), ("timeout", 1)] {
        let mut pair = Pair::new();
        pair.claim(B, 0, 1);
        pair.expect_grant(B, 0);
        pair.claim(A, 0, 2);
        let Some(ToWorker::TakeOver { reply, .. }) = pair.received(B, 0) else {
            panic!("no take-over")
        };
        reply.send(Some(session(0))).unwrap();
        tokio::task::yield_now().await;
        pair.deliver_frames();
        let (claim, _) = pair.expect_grant(A, 0);
        pair.handle_worker(A, ToHub::FetchRemainder { worker: WorkerId(0), claim });
        match end {
            "answer" => pair.handle_worker(B, ToHub::Remainder { claim, messages: Vec::new() }),
            "link down" => lock(&pair.node(A).core).on_link_down(B),
            _ => lock(&pair.node(A).core).expire_backlog_requests(Millis::NEVER),
        }
        let mut reported = std::iter::from_fn(|| pair.received(A, 0));
        assert!(
            reported.any(|message| matches!(message, ToWorker::RemainderFetched { .. })),
            "{end}"
        );
        let reading = lock(&pair.node(A).core).counters.read();
        assert_eq!(reading.handovers_incomplete, expected, "{end}");
    }
}
