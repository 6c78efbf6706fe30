//! Executes the engines' barriers, which need no log entry (ADR 6).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::time::Duration;

use broker_core::engine::BarrierKind;
use broker_core::state::WillStorage;
use broker_core::types::NodeId;
use broker_process::poison_free_lock::lock;
use bytes::Bytes;
use futures::future::{join, join_all};
use openraft::AsyncRuntime;

use super::RaftGroup;
use super::intake::Intake;
use super::proposals::PROPOSE_TIMEOUT;
use super::read_lease::{APPLIED_TIMEOUT, parse_u64s};
use super::rpc_client::kind;
use super::sessions::AppliedIndex;
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks, spawn};

/// How long a lookup waits for uncommitted retained messages. Later ones arrive live.
const RETAINED_TIMEOUT: Duration = Duration::from_millis(375);

/// Follows the index of a [`kind::APPLIED`] that also waits for the workers.
const FLUSH: u8 = 1;

/// A [`kind::APPLIED`] that asks a peer to flush its own links.
const FLUSH_LINKS: &[u8] = &[2];

/// A [`kind::APPLIED`] that is answered at once. It shows that the sender's earlier frames have arrived.
pub(super) const PING: &[u8] = &[0; 8];

/// The progress of this node's proposer. Proposals are numbered in queue order.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) numbered: AtomicU64,
    /// The last queued proposal that a client may be waiting for.
    pub(super) urgent: AtomicU64,
    /// The number of proposals with retained messages.
    retained: AtomicU64,
    /// How many of those have had their results sent to the workers, which then route the messages.
    answered: AppliedIndex,
    /// A log index that is not before those.
    answered_index: AtomicU64,
    /// By node, how many of those have reached it.
    routed: Mutex<BTreeMap<NodeId, u64>>,
    /// The last one with a result.
    pub(super) settled: AppliedIndex,
    /// The last entry that the proposer has committed.
    pub(super) log_index: AtomicU64,
    pub(super) intake: Intake,
    /// Peers that have missed a barrier, and whether that waited for their replica. Such barriers skip them
    /// until they respond in time again.
    lagging: Mutex<BTreeSet<(NodeId, bool)>>,
}

impl<E: Environment> RaftGroup<E> {
    /// The state of the proposer's intake.
    pub(crate) fn intake(&self) -> &Intake {
        &self.proposals.progress.intake
    }

    /// Numbers a proposal with a retained message.
    pub(crate) fn number_retained_proposal(&self) -> u64 {
        self.proposals.progress.retained.fetch_add(1, AcqRel) + 1
    }

    /// Records that the result of such a proposal has been sent to its worker.
    pub(crate) async fn record_retained_result(&self, number: u64) {
        let Progress { answered, answered_index, log_index, .. } = &*self.proposals.progress;
        answered_index.fetch_max(log_index.load(Acquire), AcqRel);
        answered.wait_applied(number - 1).await;
        answered.set(number);
    }

    /// Waits until a barrier has passed. For [`BarrierKind::Retained`], returns the nodes whose messages
    /// have all arrived.
    pub(crate) async fn wait_barrier(&self, kind: BarrierKind) -> Option<BTreeSet<NodeId>> {
        let applied = || self.machine.watch_applied().get();
        match kind {
            BarrierKind::Retained => return Some(self.wait_retained_arrived().await),
            BarrierKind::Forwarded => _ = self.query_peers(PING.into(), APPLIED_TIMEOUT).await,
            BarrierKind::Global => {
                // A peer must not be taken for lagging because it waits for another.
                let peers = self.query_peers(FLUSH_LINKS.into(), APPLIED_TIMEOUT * 3);
                join(self.flush_everywhere(applied()), peers).await;
            }
            BarrierKind::Outbound => {
                let log_index = self.wait_settled().await;
                self.flush_everywhere(log_index.max(applied())).await;
            }
        }
        None
    }

    async fn wait_retained_arrived(&self) -> BTreeSet<NodeId> {
        let peers = self.query_peers(Vec::new(), RETAINED_TIMEOUT + APPLIED_TIMEOUT * 3 / 2);
        let (own, peers) = join(self.wait_retained_routed(self.node_id()), peers).await;
        let peers = peers.iter().filter_map(|(node, body)| Some((*node, parse_u64s(body)?)));
        let all = Vec::from_iter(peers.chain([(self.node_id(), own)]));
        let log_index = all.iter().fold(0, |last, (_, [log_index, _])| last.max(*log_index));
        let _ = E::Runtime::timeout(PROPOSE_TIMEOUT, self.wait_applied(log_index)).await;
        all.iter().filter(|(_, [_, have_arrived])| *have_arrived != 0).map(|it| it.0).collect()
    }

    /// Waits until every broker has applied an entry, and has received this one's messages.
    async fn flush_everywhere(&self, log_index: u64) {
        let _ = E::Runtime::timeout(APPLIED_TIMEOUT, self.wait_flushed_locally(log_index)).await;
        let body = [&log_index.to_le_bytes()[..], &[FLUSH]].concat();
        self.query_peers(body, APPLIED_TIMEOUT).await;
    }

    /// Workers read durable queues directly, so a later entry could overtake a message in their inbox.
    async fn wait_flushed_locally(&self, log_index: u64) {
        self.wait_applied(log_index).await;
        self.session_events().flush().await;
    }

    /// Handles [`kind::APPLIED`].
    pub(super) fn handle_applied_request(&self, from: NodeId, body: &[u8], replier: Replier) {
        if body.is_empty() {
            return self.handle_retained_request(from, replier);
        }
        if self.is_replica_stale() && body != PING {
            return replier.fail("this broker's replica is stale");
        }
        if body == FLUSH_LINKS {
            let raft = self.clone();
            return spawn::<E>(async move {
                raft.flush_everywhere(raft.machine.watch_applied().get()).await;
                replier.reply(&[]);
            });
        }
        let Some([log_index]) = body.strip_suffix(&[FLUSH]).and_then(parse_u64s) else {
            return self.read_leases.handle_applied_request(body, replier);
        };
        let raft = self.clone();
        spawn::<E>(async move {
            // The requester has a timeout too, which expires first.
            let _ =
                E::Runtime::timeout(APPLIED_TIMEOUT, raft.wait_flushed_locally(log_index)).await;
            replier.reply(&[]);
        });
    }

    /// Waits for the results of the urgent proposals, and returns a log index that is not before them.
    async fn wait_settled(&self) -> u64 {
        if self.state().wills().storage() == WillStorage::CutOff {
            return 0;
        }
        let progress = &self.proposals.progress;
        progress.settled.wait_applied(progress.urgent.load(Acquire)).await;
        progress.log_index.load(Acquire)
    }

    /// Sends [`kind::APPLIED`] to all peers, and returns their responses.
    /// A response shows that this node's earlier frames have arrived. The peer's own use another connection.
    async fn query_peers(&self, body: Vec<u8>, timeout: Duration) -> Vec<(NodeId, Bytes)> {
        let (mut awaited, needs_replica) = (Vec::new(), body != FLUSH_LINKS && body != PING);
        for node in self.links.live() {
            let (progress, peer) = (self.proposals.progress.clone(), (node, needs_replica));
            let (sender, receiver) = tokio::sync::oneshot::channel();
            awaited.extend((!lock(&progress.lagging).contains(&peer)).then_some(receiver));
            let request = self.links.request(node, kind::APPLIED, &body);
            spawn::<E>(async move {
                let Ok(response) = E::Runtime::timeout(timeout, request).await else {
                    lock(&progress.lagging).insert(peer);
                    return;
                };
                lock(&progress.lagging).remove(&peer);
                let _ = response.map(|body| sender.send((node, body)));
            });
        }
        join_all(awaited).await.into_iter().flatten().collect()
    }

    /// Waits until this node's retained messages are committed, and have reached a node. Returns a log
    /// index that follows all that have been routed, and 1 if they have arrived or else 0.
    async fn wait_retained_routed(&self, to: NodeId) -> [u64; 2] {
        let progress = &self.proposals.progress;
        let proposal = progress.retained.load(Acquire);
        let timeout = match self.state().wills().storage() {
            // It routes a message before the commit.
            WillStorage::StandAlone => PROPOSE_TIMEOUT,
            // A peer must not mistake a slow log for a failure of this node.
            WillStorage::Replicated => RETAINED_TIMEOUT,
            WillStorage::CutOff => return [0, 0],
        };
        let flush = async {
            self.session_events().flush().await;
            // The response to `to` uses another connection than the messages.
            to == self.node_id() || self.links.request(to, kind::APPLIED, PING).await.is_ok()
        };
        let routed = lock(&progress.routed).get(&to).copied().unwrap_or(0);
        let have_arrived = proposal <= routed
            || E::Runtime::timeout(timeout, progress.answered.wait_applied(proposal)).await.is_ok()
                && E::Runtime::timeout(APPLIED_TIMEOUT, flush).await.unwrap_or(false);
        if have_arrived {
            lock(&progress.routed).insert(to, proposal);
        }
        [progress.answered_index.load(Acquire), have_arrived.into()]
    }

    fn handle_retained_request(&self, from: NodeId, replier: Replier) {
        let raft = self.clone();
        spawn::<E>(async move {
            replier
                .reply(raft.wait_retained_routed(from).await.map(u64::to_le_bytes).as_flattened());
        });
    }
}
