//! The registry of peer links, and the API for sending on them.
//!
//! A node dials every discovered peer. It sends requests on outbound links and serves them on
//! inbound links, so each pair of nodes has two connections. A response uses the same connection as
//! its request.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use arc_swap::ArcSwap;
use broker_core::cluster_state::FEATURE_LEVEL_FIRST;
use broker_core::types::NodeId;
use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::connection::{Connection, Handlers, LinkEnd, Peer};
use super::discovery::Discovery;
use super::hello::Expected;
use super::link_flapping::FlapDetector;
use super::link_types::{
    LinkError, LinkEvent, LinksConfig, LinksStatus, LiveNode, PeerHandler, Refusal, RefusalKind,
};
use super::recovery_epoch::Epoch;
use super::refused_peers::Refusals;
use super::{accept, dial};
use broker_process::critical_tasks;
use broker_process::poison_free_lock::lock;
use broker_tls::PeerTls;

/// Maximum inbound connections per node (an old one may still be closing).
const ACCEPTED_PER_NODE_MAX: usize = 4;

/// Counters of all links together.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) frames_dropped: AtomicU64,
    pub(super) links_overloaded: AtomicU64,
    pub(super) links_closed: AtomicU64,
}

pub(super) struct Shared {
    pub(super) config: LinksConfig,
    /// `None` on a stand-alone broker, which has no links.
    pub(super) tls: Option<Arc<ArcSwap<PeerTls>>>,
    pub(super) counters: Arc<Counters>,
    pub(super) discovery: Mutex<Discovery>,
    pub(super) discovery_changed: Notify,
    /// Failures in the last discovery round.
    pub(super) discovery_problems: AtomicU64,
    pub(super) stop: watch::Sender<bool>,
    pub(super) handlers: Handlers,
    /// The highest recovery epoch of a rejected peer, since this node last changed its own.
    pub(super) newer_epoch: watch::Sender<Epoch>,
    registry: Mutex<Registry>,
    refusals: Mutex<Refusals>,
    /// The cluster's feature level, as far as this node knows.
    feature_level: AtomicU16,
    /// Members of the cluster, by name.
    members: Mutex<BTreeMap<NodeId, String>>,
}

#[derive(Default)]
struct Registry {
    dialled: BTreeMap<NodeId, Arc<Connection>>,
    accepted: BTreeMap<NodeId, Vec<Arc<Connection>>>,
    closings: FlapDetector,
    epoch: Epoch,
}

/// All peer links of this node. Cheap to clone; dropping it stops nothing, [`Links::stop`] does.
#[derive(Clone)]
pub struct Links {
    shared: Arc<Shared>,
}

impl Links {
    /// Creates the links, idle until [`Links::start`]. Each new connection reads `tls`, so storing
    /// a new value rotates the certificates.
    #[must_use]
    pub fn new(config: LinksConfig, tls: Arc<ArcSwap<PeerTls>>) -> Self {
        Self::prepared(config, Some(tls))
    }

    /// Creates the permanently empty registry of a stand-alone broker.
    #[must_use]
    pub fn standalone(config: LinksConfig) -> Self {
        Self::prepared(config, None)
    }

    fn prepared(config: LinksConfig, tls: Option<Arc<ArcSwap<PeerTls>>>) -> Self {
        let shared = Shared {
            discovery: Mutex::new(config.discovery.clone()),
            config,
            tls,
            counters: Arc::default(),
            discovery_changed: Notify::new(),
            discovery_problems: AtomicU64::new(0),
            stop: watch::Sender::new(false),
            handlers: Handlers::default(),
            newer_epoch: watch::Sender::default(),
            registry: Mutex::default(),
            refusals: Mutex::default(),
            feature_level: AtomicU16::new(FEATURE_LEVEL_FIRST),
            members: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Registers `handler` for `kinds`, including on existing links, and for future link events.
    pub fn register_handler(&self, kinds: RangeInclusive<u8>, handler: Arc<dyn PeerHandler>) {
        let added = [(kinds, handler)];
        self.shared.handlers.rcu(|handlers| [handlers.as_slice(), &added].concat());
    }

    /// Starts accepting on `listener` (already bound) and dialling. Runs on the current runtime.
    pub fn start(&self, listener: tokio::net::TcpListener) {
        let accepting = accept::run(Arc::clone(&self.shared), listener);
        tokio::spawn(critical_tasks::task("the peer acceptor", accepting));
        tokio::spawn(critical_tasks::task(
            "the peer discovery task",
            dial::run(Arc::clone(&self.shared)),
        ));
    }

    /// Closes every link and stops accepting and dialling. Waiting requests fail.
    pub fn stop(&self) {
        self.shared.stop.send_replace(true);
        let registry = lock(&self.shared.registry);
        for connection in registry.dialled.values().chain(registry.accepted.values().flatten()) {
            connection.close();
        }
    }

    /// Replaces the discovery method. Established links are kept.
    pub fn set_discovery(&self, discovery: Discovery) {
        *lock(&self.shared.discovery) = discovery;
        self.shared.discovery_changed.notify_one();
    }

    /// Sends a request and awaits the response. The frame is queued immediately, so requests arrive
    /// in call order even if not awaited. The caller must add a timeout. Dropping the future
    /// discards the response.
    pub fn request(
        &self,
        node: NodeId,
        kind: u8,
        body: &[u8],
    ) -> impl Future<Output = Result<Bytes, LinkError>> + Send + use<> {
        let call = self.link(node).and_then(|connection| connection.call(kind, body));
        async move { call?.await }
    }

    /// Sends a one-way frame. `Ok` means queued, not received.
    ///
    /// # Errors
    /// `NoLink`, `Closed`, `TooLong`; `Overloaded` when the peer reads so slowly that the link had
    /// to be closed.
    pub fn send(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<(), LinkError> {
        self.link(node)?.send(kind, body)
    }

    /// Sends a best-effort (QoS 0) frame. If the peer reads too slowly, drops and counts it, and
    /// returns `Ok(false)`.
    ///
    /// # Errors
    /// `NoLink`, `Closed`, `TooLong`.
    pub fn send_droppable(&self, node: NodeId, kind: u8, body: &[u8]) -> Result<bool, LinkError> {
        self.link(node)?.send_droppable(kind, body)
    }

    /// False while the link's send buffer exceeds the limit for droppable frames.
    #[must_use]
    pub fn has_capacity(&self, node: NodeId) -> bool {
        self.link(node).ok().is_none_or(|link| link.has_capacity())
    }

    /// Whether the outbound link to `node` is up.
    #[must_use]
    pub fn is_live(&self, node: NodeId) -> bool {
        lock(&self.shared.registry).dialled.contains_key(&node)
    }

    /// The nodes with an outbound link.
    #[must_use]
    pub fn outbound_nodes(&self) -> Vec<NodeId> {
        lock(&self.shared.registry).dialled.keys().copied().collect()
    }

    /// The nodes with an inbound link.
    #[must_use]
    pub fn inbound_nodes(&self) -> Vec<NodeId> {
        lock(&self.shared.registry).accepted.keys().copied().collect()
    }

    /// Highest feature level that a connected node advertises.
    #[must_use]
    pub fn feature_level_max(&self, node: NodeId) -> Option<u16> {
        let registry = lock(&self.shared.registry);
        registry.dialled.get(&node).map(|connection| connection.peer().feature_level_max)
    }

    /// Sets the cluster's feature level. Peers that do not support it are disconnected and refused.
    pub fn set_feature_level(&self, level: u16) {
        self.shared.feature_level.store(level, Ordering::Relaxed);
        let registry = lock(&self.shared.registry);
        for connection in registry.dialled.values().chain(registry.accepted.values().flatten()) {
            if connection.peer().feature_level_max < level {
                connection.close();
            }
        }
    }

    /// Sets this node's recovery epoch. Peers of other epochs are disconnected and refused.
    pub(crate) fn set_epoch(&self, epoch: Epoch) {
        self.shared.newer_epoch.send_replace(Epoch::default());
        let mut registry = lock(&self.shared.registry);
        registry.epoch = epoch;
        for connection in registry.dialled.values().chain(registry.accepted.values().flatten()) {
            if connection.peer().epoch != epoch.number {
                connection.close();
            }
        }
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.shared.epoch()
    }

    /// Watches the highest recovery epoch of a rejected peer.
    pub(crate) fn watch_newer_epoch(&self) -> watch::Receiver<Epoch> {
        self.shared.newer_epoch.subscribe()
    }

    /// Sets the member names. A peer that uses another member's node ID is refused.
    pub fn set_members(&self, members: BTreeMap<NodeId, String>) {
        *lock(&self.shared.members) = members;
    }

    /// This node.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.shared.config.node_id
    }

    /// This broker's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.config.name
    }

    /// The links for status report and metrics.
    #[must_use]
    pub fn status(&self) -> LinksStatus {
        let registry = lock(&self.shared.registry);
        let refusals = lock(&self.shared.refusals);
        let live = registry.dialled.values().map(|connection| LiveNode {
            node: connection.peer().node,
            name: connection.peer().name.clone(),
            address: connection.peer().address,
            version: connection.peer().version,
        });
        LinksStatus {
            live: live.collect(),
            accepted: registry.accepted.keys().copied().collect(),
            refusals: refusals.recent(),
            refused: refusals.counts(),
            discovery_problems: self.shared.discovery_problems.load(Ordering::Relaxed),
            frames_dropped: self.shared.counters.frames_dropped.load(Ordering::Relaxed),
            links_overloaded: self.shared.counters.links_overloaded.load(Ordering::Relaxed),
            links_closed: self.shared.counters.links_closed.load(Ordering::Relaxed),
            unstable: registry.closings.unstable_peers(Instant::now()),
        }
    }

    fn link(&self, node: NodeId) -> Result<Arc<Connection>, LinkError> {
        lock(&self.shared.registry).dialled.get(&node).cloned().ok_or(LinkError::NoLink { node })
    }
}

/// Unregisters the connection on drop, even after a panic. A stale entry would block new links.
pub(super) struct Registered<'a> {
    pub(super) shared: &'a Shared,
    pub(super) connection: &'a Arc<Connection>,
    pub(super) remove: fn(&Shared, &Arc<Connection>),
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        (self.remove)(self.shared, self.connection);
    }
}

impl Shared {
    pub(super) fn epoch(&self) -> Epoch {
        lock(&self.registry).epoch
    }

    /// The requirements for a peer that identifies itself as `node`.
    pub(super) fn peer_requirements(&self, node: NodeId) -> Expected<'_> {
        let member = lock(&self.members).get(&node).cloned();
        let linked = || {
            let registry = lock(&self.registry);
            let accepted = registry.accepted.get(&node).and_then(|all| all.first());
            registry.dialled.get(&node).or(accepted).map(|link| link.peer().name.clone())
        };
        Expected {
            config: &self.config,
            feature_level: self.feature_level.load(Ordering::Relaxed),
            owner: member.or_else(linked),
            epoch: self.epoch(),
        }
    }

    /// Records a refusal for the status report, and logs it if it is new.
    pub(super) fn record_refusal(&self, what: &str, refusal: Refusal) {
        let logged = refusal.clone();
        let Some(left_out) = lock(&self.refusals).record(Instant::now(), refusal) else { return };
        tracing::warn!(
            address = %logged.address,
            common_name = logged.common_name.as_deref().unwrap_or(""),
            node_id = logged.node_id.map(tracing::field::display),
            name = logged.name,
            cluster_id = logged.cluster_id.as_deref().unwrap_or(""),
            kind = logged.kind.as_str(),
            reason = logged.reason,
            lines_left_out = left_out,
            "{what}"
        );
    }

    /// Returns why a link closed, and records a protocol violation as a refusal.
    pub(super) fn record_link_end(&self, peer: &Peer, end: LinkEnd) -> &'static str {
        match end {
            LinkEnd::Closed(reason) => reason,
            LinkEnd::BadFrame(error) => {
                let refusal = Refusal {
                    address: peer.address,
                    common_name: Some(peer.name.clone()),
                    cluster_id: Some(self.config.cluster_id.clone()),
                    node_id: Some(peer.node),
                    name: Some(peer.name.clone()),
                    kind: RefusalKind::Frame,
                    reason: error.to_string(),
                };
                self.record_refusal("closed the link with a peer", refusal);
                "bad frame"
            }
        }
    }

    /// Registers an outbound connection; false if the node has a live one or the epoch has changed.
    pub(super) fn add_dialled(&self, connection: &Arc<Connection>) -> bool {
        let peer = connection.peer();
        {
            let mut registry = lock(&self.registry);
            if registry.dialled.contains_key(&peer.node) || peer.epoch != registry.epoch.number {
                return false;
            }
            registry.dialled.insert(peer.node, Arc::clone(connection));
        }
        self.notify_handlers(&LinkEvent::Up { node: peer.node, name: peer.name.clone() });
        true
    }

    /// Unregisters an outbound connection.
    pub(super) fn remove_dialled(&self, connection: &Arc<Connection>) {
        let peer = connection.peer();
        {
            let mut registry = lock(&self.registry);
            let is_ours =
                registry.dialled.get(&peer.node).is_some_and(|c| Arc::ptr_eq(c, connection));
            if !is_ours {
                return;
            }
            registry.dialled.remove(&peer.node);
            registry.closings.record_close(Instant::now(), &peer.name);
        }
        self.counters.links_closed.fetch_add(1, Ordering::Relaxed);
        self.notify_handlers(&LinkEvent::Down { node: peer.node, name: peer.name.clone() });
    }

    /// Registers an inbound connection. A peer uses its newest, so the oldest is closed at the
    /// limit. False if the epoch has changed since the handshake.
    pub(super) fn add_accepted(&self, connection: &Arc<Connection>) -> bool {
        let peer = connection.peer();
        {
            let mut registry = lock(&self.registry);
            if peer.epoch != registry.epoch.number {
                return false;
            }
            let connections = registry.accepted.entry(peer.node).or_default();
            connections.push(Arc::clone(connection));
            if connections.len() > ACCEPTED_PER_NODE_MAX {
                connections[0].close();
            }
        }
        self.notify_handlers(&LinkEvent::Accepted { node: peer.node, name: peer.name.clone() });
        true
    }

    /// Unregisters an inbound connection.
    pub(super) fn remove_accepted(&self, connection: &Arc<Connection>) {
        let peer = connection.peer();
        let was_last = {
            let mut registry = lock(&self.registry);
            let Some(connections) = registry.accepted.get_mut(&peer.node) else { return };
            connections.retain(|c| !Arc::ptr_eq(c, connection));
            let was_last = connections.is_empty();
            if was_last {
                registry.accepted.remove(&peer.node);
            }
            was_last
        };
        if was_last {
            self.notify_handlers(&LinkEvent::AcceptedClosed {
                node: peer.node,
                name: peer.name.clone(),
            });
        }
    }

    fn notify_handlers(&self, event: &LinkEvent) {
        for (_, handler) in self.handlers.load().iter() {
            handler.link_event(event);
        }
    }
}
