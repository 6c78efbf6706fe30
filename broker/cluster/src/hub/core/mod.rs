//! The hub's state machines and their wiring. All input is handled synchronously, under one lock,
//! on the cluster thread.

mod channels;
mod forward;
mod handover_backlog;
mod leadership;
mod members;
mod sync_flow_control;
mod takeover;
mod workers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, Weak};

use broker_core::client_id_claims::{
    Arbiter, ClaimResponse, ConnectionPlace, FromArbiter, NodeAction, NodeClaims, RequestId,
    RetiredClaims, ToArbiter, ToPeer, WorkerIndex,
};
use broker_core::engine::ClaimOutcome;
use broker_core::interest::{InterestAction, InterestGossip};
use broker_core::types::{Millis, NodeId};
use broker_policy::Policy;
use bytes::Bytes;
use tokio::sync::{Notify, oneshot};

use super::channel::{BUFFER_BYTES_MAX, Channel};
use super::counters::HubCounters;
use super::peers::Departures;
use super::peers::PeerTransport;
use super::policy_enforcement::Enforcement;
use super::wire::{self, BacklogFrame, Heartbeat, PeerMessage, Session};
use super::worker_overflow::Outbox;
use crate::inter_thread::{InterestUpdateId, ToHub, ToWorker, WORKERS_MAX, WorkerHandle, WorkerId};
use crate::raft::{Leadership, RaftGroup};
use crate::{Environment, Process, WallClock};
use handover_backlog::{BacklogHolder, Backlogs};

/// The hub's state, shared by its task, the link handler and the tasks that await workers.
pub(super) struct HubState<E: Environment = Process> {
    this: NodeId,
    clock: E::Clock,
    transport: Box<dyn PeerTransport>,
    outboxes: Vec<Outbox>,
    claims: NodeClaims<Session>,
    /// The Raft group that stores wills; `None` on a stand-alone broker.
    pub(super) raft: Option<RaftGroup<E>>,
    /// Present while this node is leader.
    arbiter: Option<Arbiter>,
    /// Tables of former arbiters, waiting to be freed.
    retired: Vec<RetiredClaims>,
    /// The sequence number after which the next arbiter's grants start.
    last_grant: u64,
    /// Arbiter requests received without a confirmed quorum.
    waiting_requests: VecDeque<(NodeId, ToArbiter)>,
    interest: InterestGossip,
    /// When the next batch of filters or claims is sent or cleaned up.
    step_due: Option<Millis>,
    backlogs: Backlogs,

    pub(super) enforcement: Enforcement,
    leadership: Leadership,
    /// On the leader: whether a quorum has acknowledged it recently.
    is_quorum_fresh: bool,
    linked: BTreeSet<NodeId>,
    departures: Departures,
    /// Differs from that of every other process of this node.
    incarnation: u64,
    /// One for each peer.
    pub(super) channels: BTreeMap<NodeId, Channel>,
    /// Those of former members. A process that returns remembers the batch numbers and gaps.
    idle_channels: BTreeMap<NodeId, Channel>,
    /// The part of a heartbeat that is the same for all peers.
    own_heartbeat: Heartbeat,
    /// Whether connected clients may have missed a peer's messages.
    has_gap: bool,
    /// Reassembly buffers for fragmented messages.
    parts: BTreeMap<NodeId, Vec<u8>>,
    pub(super) counters: Arc<HubCounters>,
    /// Wakes the hub task when a deadline moves forward or queue space is freed.
    pub(super) wake: Arc<Notify>,
    armed: Option<Millis>,
    myself: Weak<Mutex<Self>>,
}

/// The dependencies of a `HubState`.
pub(super) struct CoreParts<'a, E: Environment = Process> {
    pub(super) this: NodeId,
    /// This node's start counter.
    pub(super) start: u64,
    pub(super) clock: E::Clock,
    pub(super) transport: Box<dyn PeerTransport>,
    pub(super) workers: &'a [WorkerHandle],
    pub(super) counters: Arc<HubCounters>,
    /// Whether a shared subscription's messages stick to one worker.
    pub(super) is_sticky: bool,
}

impl<E: Environment> HubState<E> {
    pub(super) fn new(parts: CoreParts<'_, E>) -> Arc<Mutex<Self>> {
        let now = parts.clock.now();
        // Nanoseconds, so that a later process starts above any value that this one can reach.
        let first = now.0.saturating_mul(1_000_000);
        let workers = u8::try_from(parts.workers.len()).unwrap_or(u8::MAX);
        // The seed affects only memory layout, so simulations stay deterministic.
        let seed = RandomState::new().hash_one(first);
        Arc::new_cyclic(|myself| {
            Mutex::new(Self {
                this: parts.this,
                clock: parts.clock,
                transport: parts.transport,
                outboxes: parts.workers.iter().map(Outbox::new).collect(),
                claims: NodeClaims::new(now, parts.this, RequestId(first)),
                raft: None,
                arbiter: None,
                retired: Vec::new(),
                last_grant: Arbiter::first_seq(parts.start),
                waiting_requests: VecDeque::new(),
                interest: InterestGossip::new(workers, WORKERS_MAX as u8, first, seed)
                    .with_sticky_groups(parts.is_sticky),
                step_due: None,
                backlogs: Backlogs::default(),

                enforcement: Enforcement::new(parts.workers.len()),
                leadership: Leadership::default(),
                is_quorum_fresh: false,
                linked: BTreeSet::new(),
                departures: Departures::default(),
                incarnation: first.wrapping_add(parts.start),
                channels: BTreeMap::new(),
                idle_channels: BTreeMap::new(),
                own_heartbeat: Heartbeat::default(),
                has_gap: false,
                parts: BTreeMap::new(),
                counters: parts.counters,
                wake: Arc::default(),
                armed: None,
                myself: myself.clone(),
            })
        })
    }

    /// Handles worker messages other than proposals.
    pub(super) fn handle_worker_messages(&mut self, messages: impl IntoIterator<Item = ToHub>) {
        let now = self.clock.now();
        for message in messages {
            self.handle_worker_message(now, message);
        }
        self.execute_actions(now);
    }

    fn handle_worker_message(&mut self, now: Millis, message: ToHub) {
        match message {
            ToHub::Claim { worker, connection, client_id, clean_start, claims_max } => {
                if claims_max.is_some_and(|max| self.claims.would_exceed(&client_id, max)) {
                    let outcome = ClaimOutcome::LimitReached;
                    self.send_to_worker(worker.0.into(), ToWorker::Claimed { connection, outcome });
                    return;
                }
                let place = ConnectionPlace { worker: WorkerIndex(worker.0), connection };
                self.claims.claim(now, place, &client_id, clean_start);
            }
            ToHub::Withdraw { worker, connection, client_id } => {
                let place = ConnectionPlace { worker: WorkerIndex(worker.0), connection };
                self.claims.cancel_request(place, &client_id);
            }
            ToHub::Release { client_id, claim, worker: _ } => {
                self.claims.release(&client_id, claim);
            }
            ToHub::FetchRemainder { worker, claim } => {
                self.fetch_backlog(now, claim, BacklogHolder::Worker(worker));
            }
            ToHub::Remainder { claim, messages } => self.on_backlog_response(claim, Some(messages)),
            ToHub::Interest { worker, seq, changes } => {
                self.interest.on_changed(now, WorkerIndex(worker.0), seq, &changes);
            }
            ToHub::InterestApplied { worker, update } => {
                self.interest.on_applied(WorkerIndex(worker.0), update.0);
            }
            ToHub::Forward { destination, batch } => self.forward(destination, batch),
            ToHub::PolicyEnforced { worker, serial } => {
                self.enforcement.record_enforced(worker, serial);
            }
            ToHub::Echo(senders) => drop(senders),
            ToHub::Propose { .. } | ToHub::ProposeSessions { .. } | ToHub::Barrier { .. } => {
                debug_assert!(false, "proposals go to the Raft group");
            }
        }
    }

    /// Handles a frame from a peer.
    pub(super) fn handle_peer_frame(&mut self, from: NodeId, kind: u8, body: Bytes) {
        let now = self.clock.now();
        match kind {
            wire::NUMBERED => self.deliver_numbered(now, from, body),
            wire::PART => {
                let whole = self.parts.entry(from).or_default();
                if whole.len() + body.len() <= wire::WHOLE_BYTES_MAX {
                    whole.extend_from_slice(&body);
                }
            }
            _ => {
                let message = match self.parts.remove(&from) {
                    None => PeerMessage::decode(kind, &body),
                    Some(mut whole) => {
                        whole.extend_from_slice(&body);
                        PeerMessage::decode(kind, &whole)
                    }
                };
                match message {
                    Some(message) => self.handle_peer_message(now, from, message),
                    None => {
                        HubCounters::add(&self.counters.malformed_frames, 1);
                        tracing::warn!(node_id = %from, kind, "cannot decode a peer's frame");
                    }
                }
            }
        }
        self.execute_actions(now);
    }

    fn handle_peer_message(&mut self, now: Millis, from: NodeId, message: PeerMessage) {
        match message {
            PeerMessage::Interest(message) => self.interest.handle(from, message),
            PeerMessage::Heartbeat(heartbeat) => self.on_heartbeat(now, from, heartbeat),
            PeerMessage::ToArbiter(message) => self.handle_to_arbiter(now, from, message),
            PeerMessage::FromArbiter(message) => self.claims.handle_arbiter(now, from, message),
            PeerMessage::ToPeer(message) => {
                if let ToPeer::TakenOver { claim, session: Some(_), .. } = &message {
                    self.backlogs.add_previous(now, *claim, BacklogHolder::Node(from));
                }
                self.claims.handle_peer(from, message);
            }
            PeerMessage::Remainder(BacklogFrame::Fetch { claim }) => {
                self.fetch_backlog(now, claim, BacklogHolder::Node(from));
            }
            PeerMessage::Remainder(BacklogFrame::Fetched { claim, messages }) => {
                self.on_backlog_response(claim, Some(messages));
            }
        }
    }

    /// Sets whether clients are accepted without consulting the cluster.
    pub(super) fn set_leaderless(&mut self, is_alone: bool) {
        self.claims.set_isolated(is_alone);
    }

    /// Distributes a new policy to the workers.
    pub(super) fn set_policy(&mut self, policy: &Arc<Policy>) {
        self.enforcement.record_sent(policy.serial(), policy.revision());
        self.broadcast_to_workers(|| ToWorker::Policy(Arc::clone(policy)));
    }

    /// Handles expired timers.
    pub(super) fn handle_timeout(&mut self) {
        let now = self.clock.now();
        self.claims.handle_timeout(now);
        if let Some(arbiter) = &mut self.arbiter {
            arbiter.handle_timeout(now);
        }
        self.interest.handle_timeout(now);
        self.expire_backlog_requests(now);
        self.run_sync_step(now);
        self.execute_actions(now);
    }

    /// The next deadline for [`Self::handle_timeout`]. `wake` signals an earlier one.
    pub(super) fn arm_timer(&mut self) -> Option<Millis> {
        self.armed = self.next_timeout();
        self.armed
    }

    /// Whether a worker or a peer lags so far that the hub must stop accepting input.
    pub(super) fn is_backed_up(&self) -> bool {
        self.outboxes.iter().any(Outbox::is_stuck)
            || self.fullest_buffer_bytes() >= 2 * BUFFER_BYTES_MAX
    }

    /// Whether the subscription interest of all these nodes has been received.
    pub(super) fn has_filters_from(&self, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        nodes.into_iter().all(|node| node == self.this || self.interest.has_all_filters(node))
    }

    /// Whether any of these nodes is reachable but has not sent all its filters.
    pub(super) fn awaits_filters_from(&self, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        nodes.into_iter().any(|node| self.interest.awaits_filters(node))
    }

    /// Whether any of these nodes is still sending a large initial set of filters.
    pub(super) fn is_receiving_filters(&self, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        nodes.into_iter().any(|node| self.interest.is_receiving_filters(node))
    }

    /// Whether a leader is available to arbitrate client ID claims.
    pub(super) const fn has_arbiter(&self) -> bool {
        self.claims.has_arbiter()
    }

    /// Updates the gauges.
    pub(super) fn publish_counters(&self) {
        let (local, peers) = self.interest.filter_counts();
        HubCounters::set(&self.counters.local_filters, local);
        HubCounters::set(&self.counters.peer_filters, peers);
        HubCounters::set(&self.counters.claims_known, self.claims.len());
        let arbitrated = self.arbiter.as_ref().map_or(0, Arbiter::len);
        HubCounters::set(&self.counters.claims_arbitrated, arbitrated);
        let waiting = self.outboxes.iter().map(Outbox::waiting).sum();
        HubCounters::set(&self.counters.messages_waiting, waiting);
        let kept = self.channels.values().map(Channel::bytes).sum();
        HubCounters::set(&self.counters.unacknowledged_bytes, kept);
    }

    fn next_timeout(&self) -> Option<Millis> {
        let arbiter = self.arbiter.as_ref().and_then(Arbiter::next_timeout);
        let (interest, rests) = (self.interest.next_timeout(), self.backlogs.next_timeout());
        let timeouts = [self.claims.next_timeout(), arbiter, interest, rests, self.step_due];
        timeouts.into_iter().flatten().min()
    }

    /// Executes the state machines' actions until none remain.
    fn execute_actions(&mut self, now: Millis) {
        loop {
            let claims = self.claims.take_actions();
            let arbiter = self.arbiter.as_mut().map(Arbiter::take_output).unwrap_or_default();
            let interest = self.interest.take_actions();
            if claims.is_empty() && arbiter.is_empty() && interest.is_empty() {
                break;
            }
            for action in claims {
                self.execute_claim_action(now, action);
            }
            for (node, message) in arbiter {
                self.send_from_arbiter(now, node, message);
            }
            for action in interest {
                self.execute_interest_action(action);
            }
        }
        self.schedule_sync_step(now);
        let next = self.next_timeout();
        if next.is_some_and(|next| self.armed.is_none_or(|armed| next < armed)) {
            self.wake.notify_one();
        }
    }

    fn send_from_arbiter(&mut self, now: Millis, node: NodeId, message: FromArbiter) {
        if node == self.this {
            self.claims.handle_arbiter(now, node, message);
        } else {
            self.send_to_peer(node, &PeerMessage::FromArbiter(message));
        }
    }

    fn execute_claim_action(&mut self, now: Millis, action: NodeAction<Session>) {
        match action {
            NodeAction::ToArbiter { leader, message } if leader == self.this => {
                self.handle_to_arbiter(now, leader, message);
            }
            NodeAction::ToArbiter { leader, message } => {
                self.send_to_peer(leader, &PeerMessage::ToArbiter(message));
            }
            NodeAction::ToPeer { node, mut message } => {
                self.trim_session_for_link(node, &mut message);
                self.send_to_peer(node, &PeerMessage::ToPeer(message));
            }
            NodeAction::TakeOver { worker, client_id, claim, clean_start, ticket } => {
                if !clean_start {
                    self.backlogs.add_previous(
                        now,
                        claim,
                        BacklogHolder::Worker(WorkerId(worker.0)),
                    );
                }
                let will =
                    self.raft.as_ref().and_then(|it| it.wait_takeover_will(&client_id, claim));
                let (reply, session) = oneshot::channel();
                let message = ToWorker::TakeOver { client_id, claim, clean_start, reply };
                self.send_to_worker(usize::from(worker.0), message);
                self.await_session(ticket, session, will);
            }
            NodeAction::Answer { place, client_id: _, answer } => {
                let outcome = match answer {
                    ClaimResponse::Granted { claim, session } => {
                        ClaimOutcome::Granted { claim, session }
                    }
                    ClaimResponse::Superseded => {
                        HubCounters::add(&self.counters.claims_superseded, 1);
                        ClaimOutcome::Superseded
                    }
                    // The connection has already closed.
                    ClaimResponse::Withdrawn => ClaimOutcome::Superseded,
                    ClaimResponse::Unavailable => {
                        HubCounters::add(&self.counters.claims_unavailable, 1);
                        ClaimOutcome::Unavailable
                    }
                };
                let message = ToWorker::Claimed { connection: place.connection, outcome };
                self.send_to_worker(usize::from(place.worker.0), message);
            }
        }
    }

    fn execute_interest_action(&mut self, action: InterestAction) {
        match action {
            InterestAction::ToWorkers { update, except, changes } => {
                let update = InterestUpdateId(update);
                for worker in 0..self.outboxes.len() {
                    if except.is_none_or(|except| usize::from(except.0) != worker) {
                        let (table, changes) =
                            (Arc::clone(self.interest.table()), Arc::clone(&changes));
                        self.send_to_worker(
                            worker,
                            ToWorker::InterestUpdate { update, table, changes },
                        );
                    }
                }
            }
            InterestAction::ToPeer { node, message } => {
                self.send_to_peer(node, &PeerMessage::Interest(message))
            }
            InterestAction::Confirm { worker, seq } => {
                self.send_to_worker(usize::from(worker.0), ToWorker::InterestConfirmed { seq });
            }
            InterestAction::GivenUp { nodes } => {
                HubCounters::add(&self.counters.interest_given_up, nodes.len());
                for node in nodes {
                    tracing::warn!(
                        node_id = %node,
                        "peer did not acknowledge subscriptions in time and is considered down"
                    );
                }
            }
        }
    }

    /// Trims a session to the link's capacity. A larger one would close the link and be lost.
    fn trim_session_for_link(&self, node: NodeId, message: &mut ToPeer<Session>) {
        let ToPeer::TakenOver { client_id, session: Some(session), .. } = message else { return };
        let dropped = session.drop_messages_beyond(wire::SESSION_BYTES_MAX);
        if dropped > 0 {
            HubCounters::add(&self.counters.dropped_in_handover, dropped);
            tracing::warn!(
                %client_id,
                node_id = %node,
                messages = dropped,
                "session is too large to move: dropped its oldest queued messages"
            );
        }
    }

    /// Sends a message to a peer's hub. Without a link it is dropped; the state machines are
    /// notified of link failures.
    fn send_to_peer(&self, node: NodeId, message: &PeerMessage) {
        let Some((kind, body)) = message.encode() else {
            tracing::error!(node_id = %node, "cannot encode a message for a peer");
            return;
        };
        let mut rest = body.as_slice();
        while rest.len() > wire::PART_BYTES_MAX {
            let (part, behind) = rest.split_at(wire::PART_BYTES_MAX);
            if !self.transport.send(node, wire::PART, part) {
                return;
            }
            rest = behind;
        }
        self.transport.send(node, kind, rest);
    }
}
