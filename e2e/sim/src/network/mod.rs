//! The simulated network: ordered links between nodes that break, delay frames and reconnect.
//!
//! A link models one TCP connection. Frames arrive in order, each with its own delay. Frames
//! blocked by a partition arrive when it heals, unless the link was abandoned meanwhile. Frames on
//! different links can overtake each other.

mod deliver;
mod dial;
mod link;
mod links;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_cluster::PeerHandler;
use broker_core::types::NodeId;

use crate::counters::Tally;
use crate::digest::Digest;
use crate::environment::elapsed;
use crate::process_state::ProcessState;
use crate::random::Random;
use link::Link;
pub(crate) use links::SimLinks;

/// The half-open range of frame latency, in milliseconds.
const DELAY: (u64, u64) = (1, 12);

/// The latency at which a link counts as unhealthy.
const DELAY_TROUBLE_MILLIS: u64 = 100;

type Handlers = Vec<(RangeInclusive<u8>, Arc<dyn PeerHandler>)>;

/// A shared handle to the simulated network.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<State>>);

struct State {
    random: Random,
    nodes: BTreeMap<NodeId, Port>,
    links: BTreeMap<u64, Link>,
    last_link: u64,
    /// Partitioned directions.
    blocked: BTreeSet<(NodeId, NodeId)>,
    /// The (dialler, acceptor) pairs whose connections a firewall drops.
    firewalled: BTreeSet<(NodeId, NodeId)>,
    /// The latency that every link has in addition, in milliseconds.
    distance: u64,
    /// The maximum added latency per direction, in milliseconds.
    slow: BTreeMap<(NodeId, NodeId), u64>,
    /// When each node last lacked a fast two-way link to a running peer.
    troubled: BTreeMap<NodeId, Duration>,
    tally: Tally,
    /// A hash of all delivered frames.
    digest: Digest,
    /// Frames sent so far; each has its number.
    sent: u64,
    /// The number of the latest frame that has arrived at a node, and the bytes of all its requests.
    arrived: BTreeMap<NodeId, (u64, usize)>,
}

/// A node's network endpoint.
struct Port {
    life: ProcessState,
    name: Arc<str>,
    handlers: Handlers,
    /// Whether it dials and accepts.
    is_open: bool,
}

impl State {
    /// Whether the frames from one end of a link are held back.
    fn is_blocked(&self, link: &Link, from: link::End) -> bool {
        self.blocked.contains(&link.direction(from))
            || self.firewalled.contains(&(link.dialler, link.acceptor))
    }
}

impl Network {
    pub(crate) fn new(random: Random, tally: Tally) -> Self {
        let network = Self(Arc::new(Mutex::new(State {
            random,
            nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            last_link: 0,
            blocked: BTreeSet::new(),
            firewalled: BTreeSet::new(),
            distance: 0,
            slow: BTreeMap::new(),
            troubled: BTreeMap::new(),
            tally,
            digest: Digest::default(),
            sent: 0,
            arrived: BTreeMap::new(),
        })));
        crate::environment::spawn(network.clone().tend());
        network
    }

    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Registers a node's process. It has no links until [`Network::open`].
    pub(crate) fn join(&self, node: NodeId, name: &str, life: &ProcessState) -> SimLinks {
        let name: Arc<str> = name.into();
        self.with(|state| {
            let (life, name) = (life.clone(), Arc::clone(&name));
            let port = Port { life, name, handlers: Vec::new(), is_open: false };
            state.nodes.insert(node, port);
            state.troubled.insert(node, elapsed());
        });
        SimLinks { network: self.clone(), node, name, life: life.clone() }
    }

    /// Lets a node dial and accept.
    pub(crate) fn open(&self, node: NodeId) {
        self.with(|state| {
            if let Some(port) = state.nodes.get_mut(&node) {
                port.is_open = true;
            }
        });
    }

    /// Removes an exited process. Its peers are either notified, as by the kernel, or time out.
    pub(crate) fn leave(&self, node: NodeId, are_peers_told: bool) {
        let ends = self.with(|state| {
            state.nodes.remove(&node);
            let mut ends = Vec::new();
            for (serial, link) in &mut state.links {
                if let Some(own) = link.end_of(node) {
                    link.shut(own);
                    ends.push((*serial, own.other()));
                }
            }
            ends
        });
        for (serial, end) in ends {
            let network = self.clone();
            let time = self.with(|state| match are_peers_told {
                true => state.random.millis(DELAY.0, DELAY.1),
                false => state.random.millis(2000, 2500),
            });
            crate::environment::spawn(async move {
                crate::environment::sleep(time).await;
                network.close(serial, end);
            });
        }
    }

    /// Blocks traffic from one node to another.
    pub(crate) fn block(&self, from: NodeId, to: NodeId) {
        self.with(|state| state.blocked.insert((from, to)));
    }

    /// Drops the connections that one node opens to another. Those of the other keep working.
    pub(crate) fn block_dial(&self, dialler: NodeId, acceptor: NodeId) {
        self.with(|state| state.firewalled.insert((dialler, acceptor)));
    }

    #[cfg(test)]
    pub(crate) fn received_bytes(&self, node: NodeId) -> usize {
        self.with(|state| state.arrived.get(&node).map_or(0, |it| it.1))
    }

    /// Resets the links between two nodes. Their frames in flight are lost.
    pub(crate) fn reset(&self, one: NodeId, other: NodeId) {
        for (dialler, acceptor) in [(one, other), (other, one)] {
            if let Some(serial) = self.with(|state| state.dialled(dialler, acceptor)) {
                // The link may be back before the next periodic check.
                self.with(|state| state.troubled.insert(dialler, elapsed()));
                self.close(serial, link::End::Acceptor);
            }
        }
    }

    /// Adds up to `millis` of latency.
    pub(crate) fn slow(&self, from: NodeId, to: NodeId, millis: u64) {
        self.with(|state| state.slow.insert((from, to), millis));
    }

    /// Adds this latency to every link, in both directions.
    #[cfg(test)]
    pub(crate) fn move_apart(&self, millis: u64) {
        self.with(|state| state.distance = millis);
    }

    /// Ends every partition and delay.
    pub(crate) fn heal(&self) {
        self.with(|state| {
            state.blocked.clear();
            state.firewalled.clear();
            state.slow.clear();
        });
        self.release();
    }

    /// Removes partitions and delays in these directions.
    pub(crate) fn repair(&self, directions: &[(NodeId, NodeId)]) {
        self.with(|state| {
            for direction in directions {
                state.blocked.remove(direction);
                state.firewalled.remove(direction);
                state.slow.remove(direction);
            }
        });
        self.release();
    }

    /// A hash of all delivered frames and their arrival times.
    pub(crate) fn digest(&self) -> Digest {
        self.with(|state| state.digest)
    }

    /// Whether the node has had fast two-way links to all running peers for `time`.
    pub(crate) fn is_well(&self, node: NodeId, time: Duration) -> bool {
        let last = self.with(|state| state.troubled.get(&node).copied()).unwrap_or_default();
        elapsed().saturating_sub(last) >= time
    }
}
