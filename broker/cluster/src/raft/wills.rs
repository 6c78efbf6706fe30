//! Delivers wills from the Raft log to subscribers outside the replicated state (ADR 21).
//!
//! Each node delivers a will to its own subscribers, and the proposer to shared subscriptions.
//! The client may reconnect to another node, so its CONNACK
//! waits until the will has reached every broker.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use broker_core::state::{LiveAudience, LiveMessage, Operation, ReplicatedState, WillOperation};
use broker_core::types::{Claim, ClientId, Millis, NodeId};
use futures::future::{join, join_all};
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::watch;

use super::RaftGroup;
use super::proposals::InstantOf;
use super::read_lease::{APPLIED_TIMEOUT, LEASE_MILLIS, parse_u64s};
use super::rpc_client::kind;
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks, spawn};
use broker_process::poison_free_lock::lock;

/// Timeout for wills to reach all brokers. A dead link closes sooner, dropping its frames.
const ROUTED_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum wait for the old connection's will in a takeover. The other node waits three seconds.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A node that catches up this quickly is current. It tries at most so often before routing late wills.
const CURRENT_WITHIN: Duration = Duration::from_millis(20);
const CATCH_UPS_MAX: usize = 4;

/// Interval between checks for the wills of failed brokers.
const ORPHANS_PAUSE: Duration = Duration::from_millis(250);

/// Polling interval during shutdown.
const STOP_PAUSE: Duration = Duration::from_millis(10);

/// The wills that may be in transit.
#[derive(Debug, Default)]
pub(super) struct WillsInTransit {
    /// For each node that may still be routing a will, the last entry that assigned it one.
    routers: Mutex<BTreeMap<NodeId, u64>>,
    /// The time of each client's latest will, if this node has yet to route it.
    unrouted: Mutex<BTreeMap<ClientId, Millis>>,
    /// Has a receiver while late wills wait here.
    late: watch::Sender<()>,
}

impl WillsInTransit {
    /// Tracks an applied message, unless it is from a rule or bridge. After validation, a will is
    /// indistinguishable from a delayed message.
    pub(super) fn track(&self, log_index: u64, live: &LiveMessage, is_own: bool) {
        if client_of(live).is_some_and(|client_id| !client_id.starts_with('\0')) {
            lock(&self.routers).insert(live.node, log_index);
        }
        if let Some(at) = live.will_at
            && let LiveAudience::Others { client_id, .. } = &live.audience
        {
            match is_own {
                true => lock(&self.unrouted).insert(client_id.clone(), at),
                false => lock(&self.unrouted).remove(client_id),
            };
        }
    }

    /// Drops the late wills, because a snapshot hides whether later connections have superseded them.
    pub(super) fn on_snapshot_installed(&self) {
        lock(&self.unrouted).clear();
    }

    /// Stops tracking a will. Returns false if a later connection's will has superseded it.
    fn untrack(&self, will: &LiveMessage) -> bool {
        let Some((at, client_id)) = will.will_at.zip(client_of(will)) else { return true };
        let mut unrouted = lock(&self.unrouted);
        unrouted.get(client_id) == Some(&at) && unrouted.remove(client_id).is_some()
    }

    fn is_superseded(&self, will: &LiveMessage) -> bool {
        client_of(will).is_some_and(|it| lock(&self.unrouted).get(it) > will.will_at.as_ref())
    }
}

fn client_of(live: &LiveMessage) -> Option<&str> {
    match &live.audience {
        LiveAudience::Others { client_id, .. } => Some(client_id.as_str()),
        LiveAudience::Group(_) => None,
    }
}

/// The node that a will's client is connected to, according to the replicated state.
fn node_of_client(state: &ReplicatedState, will: &LiveMessage) -> Option<NodeId> {
    let client_id = client_of(will)?;
    let connection = state.wills().connection_of(client_id).map(|(holder, _)| holder.node);
    connection.or_else(|| state.sessions().attachment_of(client_id).map(|(holder, _)| holder.node))
}

impl<E: Environment> RaftGroup<E> {
    /// Waits until all locally applied wills are validated and have reached every broker. Returns
    /// immediately if there are none.
    pub async fn wait_wills_delivered(&self) {
        self.wait_verdicts_applied().await;
        let events = self.session_events();
        let routers = lock(&events.transit.routers).clone();
        if routers.is_empty() {
            return;
        }
        let log_index = self.machine.watch_applied().get();
        let members = self.status().members.into_iter().map(|member| member.node);
        let others = members.filter(|node| !routers.contains_key(node));
        let others = join_all(others.map(|node| self.wait_routed_by(node, log_index)));
        let proposers = join_all(routers.keys().map(|node| self.wait_routed_by(*node, log_index)));
        let _ = join(proposers, E::Runtime::timeout(APPLIED_TIMEOUT, others)).await;
        lock(&events.transit.routers).retain(|node, last| routers.get(node) != Some(last));
    }

    async fn wait_routed_by(&self, node: NodeId, log_index: u64) {
        if node == self.node_id() {
            return self.wait_routed_locally(log_index).await;
        }
        let until = InstantOf::<E>::now() + APPLIED_TIMEOUT;
        let request = self.links.request(node, kind::ROUTED, &log_index.to_le_bytes());
        if let Ok(Err(_)) = E::Runtime::timeout(ROUTED_TIMEOUT, request).await {
            // After this, the node treats any will that it still routes as late.
            self.read_leases.wait_applied_by(node, log_index, until).await;
        }
    }

    /// Waits until the peers have all wills that this node routes, up to an entry.
    async fn wait_routed_locally(&self, log_index: u64) {
        let events = self.session_events();
        let routed = async {
            self.wait_applied(log_index).await;
            // The hub defers late wills before forwarding the echo.
            events.wait_forwarded().await;
            events.transit.late.closed().await;
            let send_request =
                |node| self.links.request(node, kind::APPLIED, super::barriers::PING);
            join_all(self.links.live().into_iter().map(send_request)).await;
        };
        let _ = E::Runtime::timeout(ROUTED_TIMEOUT, routed).await;
    }

    /// Handles [`kind::ROUTED`]. The body is an eight-byte index.
    pub(super) fn handle_routed_request(&self, body: &[u8], replier: Replier) {
        let Some([log_index]) = parse_u64s(body) else {
            return replier.fail("an index must be eight bytes: run the same version");
        };
        let raft = self.clone();
        spawn::<E>(async move {
            raft.wait_routed_locally(log_index).await;
            replier.reply(&[]);
        });
    }

    /// Defers wills that a partition, freeze or full disk made so late that other nodes may have
    /// stopped waiting. They are routed after catching up, unless their clients have reconnected.
    pub(crate) fn defer_late_wills(&self, live: &mut Vec<LiveMessage>) {
        let events = self.session_events();
        let is_late = |live: &mut LiveMessage| {
            live.will_at.is_some_and(|at| self.may_be_late(at))
                && (node_of_client(&self.state(), live) != Some(self.node_id())
                    || events.transit.is_superseded(live))
        };
        let late: Vec<LiveMessage> = live.extract_if(.., is_late).collect();
        for will in live.iter() {
            events.transit.untrack(will);
        }
        if late.is_empty() {
            return;
        }
        let raft = self.clone();
        let waiting = events.transit.late.subscribe();
        spawn::<E>(async move {
            // A client may reconnect while this node catches up.
            for _ in 0..CATCH_UPS_MAX {
                let started = InstantOf::<E>::now();
                raft.read_leases.catch_up().await;
                if started.elapsed() <= CURRENT_WITHIN {
                    break;
                }
            }
            let latest = late.into_iter().filter(|will| events.transit.untrack(will));
            for will in latest.filter(|will| node_of_client(&raft.state(), will).is_none()) {
                events.push_live_message(LiveMessage { will_at: None, ..will });
            }
            events.wait_forwarded().await;
            drop(waiting);
        });
    }

    /// Whether peers may have stopped waiting for a will of this time. They wait only briefly, and
    /// not at all for a node without a read lease.
    fn may_be_late(&self, at: Millis) -> bool {
        let now = self.now();
        now.since(at) >= LEASE_MILLIS
            || !self.state().is_confirmed_at(now)
            || !self.read_leases.is_held_since(at)
    }

    /// If the client taken over under `claim` has a replicated will on this node, returns a future
    /// that waits until it is settled. Otherwise the new connection would cancel it. [MQTT-3.1.2-8]
    pub(crate) fn wait_takeover_will(
        &self,
        client_id: &ClientId,
        claim: Claim,
    ) -> Option<impl Future<Output = ()> + Send + use<E>> {
        let state = self.state();
        let connection = state.wills().connection_of(client_id.as_str());
        connection.filter(|(holder, older)| holder.node == self.node_id() && *older < claim)?;
        let (raft, client_id) = (self.clone(), client_id.clone());
        Some(Box::pin(async move {
            let ended = async {
                let has_ended = || state.wills().connection_of(client_id.as_str()) != connection;
                raft.machine.watch_applied().wait_until(has_ended).await;
                raft.wait_wills_delivered().await;
            };
            let _ = E::Runtime::timeout(TAKEOVER_TIMEOUT, ended).await;
        }))
    }

    /// After disconnecting clients, waits until their wills reach the peers or the leader is lost.
    pub async fn wait_own_wills_delivered(&self) {
        while self.state().wills().has_any_of(self.node_id()) && self.status().has_leader_contact {
            E::Runtime::sleep(STOP_PAUSE).await;
        }
        if lock(&self.session_events().transit.routers).contains_key(&self.node_id()) {
            self.wait_routed_locally(0).await;
        }
    }

    /// On the leader, publishes the wills of failed brokers. One batch is committed while the
    /// previous one is routed; more could overflow a queue.
    pub(crate) async fn publish_orphaned_wills(self) {
        let mut operation = Vec::new();
        let _ = Operation::Will(WillOperation::PublishOrphans).encode(&mut operation);
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            if self.state().wills().has_orphans()
                && self.raft.is_leader()
                && let next = self.propose_sessions(self.now(), operation.clone().into())
                && let ((), Ok(proposed)) = join(self.wait_wills_delivered(), next).await
            {
                self.wait_applied(proposed.log_index).await;
            } else {
                E::Runtime::sleep(ORPHANS_PAUSE).await;
            }
        }
    }
}
