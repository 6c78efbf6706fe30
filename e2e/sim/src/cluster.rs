//! The simulated cluster: its broker slots and the node that occupies each.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_core::state::streams::StreamSpec;
use broker_core::types::NodeId;
use tokio::sync::watch;

use crate::counters::Count;
use crate::disk::Disk;
use crate::features::Features;
use crate::history::History;
use crate::network::Network;
use crate::node::{Host, Node};
use crate::random::Random;
use crate::schemas::Extension;

/// The number of voters, if the cluster has enough brokers.
pub(crate) const VOTERS: usize = 3;

/// The smallest clock skew that is counted.
const APART: Duration = Duration::from_secs(1);

/// The desired Raft role of each broker slot.
#[derive(Debug, Default)]
struct Placement {
    voters: BTreeSet<usize>,
    /// Brokers to exclude from the membership.
    out: BTreeSet<usize>,
}

/// A shared handle to a simulated cluster.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) history: History,
    places: Arc<Mutex<Vec<Host>>>,
    placement: Arc<Mutex<Placement>>,
    pub(crate) features: Features,
    pub(crate) extension: Extension,
    /// The desired definition of the archive stream.
    pub(crate) archive: watch::Sender<Option<StreamSpec>>,
    /// Held from a fault that destroys data until the cluster has repaired it.
    pub(crate) damaging: Arc<tokio::sync::Mutex<()>>,
    /// Held while records are edited.
    pub(crate) editing: Arc<tokio::sync::Mutex<()>>,
    /// Set when publishers must stop sending new messages.
    is_ending: Arc<AtomicBool>,
    /// Publishers that are still sending or awaiting acknowledgements.
    publishers: Arc<AtomicUsize>,
}

impl Cluster {
    /// Creates the broker slots without starting the brokers.
    pub(crate) fn new(
        network: Network,
        history: History,
        brokers: usize,
        features: Features,
        random: &mut Random,
    ) -> Self {
        let place = |number| Host::new(number, Random::new(random.number(), "place"));
        let places: Vec<Host> = (0..brokers).map(place).collect();
        let voters = (0..brokers.min(VOTERS)).collect();
        let placement = Placement { voters, out: BTreeSet::new() };
        let cluster = Self {
            network,
            history,
            places: Arc::new(Mutex::new(places)),
            placement: Arc::new(Mutex::new(placement)),
            features,
            extension: Extension::new(features.hook_fault),
            archive: watch::Sender::default(),
            damaging: Arc::default(),
            editing: Arc::default(),
            is_ending: Arc::default(),
            publishers: Arc::default(),
        };
        if cluster.clocks_apart() >= APART {
            cluster.history.count(Count::ClocksApart);
        }
        cluster
    }

    fn with<T>(&self, act: impl FnOnce(&mut Vec<Host>) -> T) -> T {
        act(&mut self.places.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The skew between the clocks that are right.
    pub(crate) fn clocks_apart(&self) -> Duration {
        self.with(|places| {
            let clocks = places.iter().map(|place| place.clock.ahead);
            let (first, last) = (clocks.clone().max(), clocks.min());
            Duration::from_millis(first.unwrap_or(0) - last.unwrap_or(0))
        })
    }

    /// The desired number of brokers.
    pub(crate) fn size(&self) -> usize {
        self.with(|places| places.len())
    }

    /// The running nodes, in slot order.
    pub(crate) fn nodes(&self) -> Vec<Arc<Node>> {
        self.with(|places| places.iter().filter_map(|place| place.node.clone()).collect())
    }

    /// The running node in a slot.
    pub(crate) fn node(&self, place: usize) -> Option<Arc<Node>> {
        self.with(|places| places.get(place)?.node.clone())
    }

    /// The disk in a slot.
    pub(crate) fn disk(&self, place: usize) -> Disk {
        self.place(place, |host| host.disk.clone())
    }

    /// Modifies the host in a slot.
    pub(crate) fn place<T>(&self, place: usize, change: impl FnOnce(&mut Host) -> T) -> T {
        self.with(|places| change(&mut places[place]))
    }

    fn with_placement<T>(&self, act: impl FnOnce(&mut Placement) -> T) -> T {
        act(&mut self.placement.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The desired members, and whether each should be a voter.
    pub(crate) fn wanted(&self) -> Vec<(NodeId, bool)> {
        let ids: Vec<NodeId> = self.with(|places| places.iter().map(|place| place.id).collect());
        self.with_placement(|placement| {
            let of = |(place, id)| (id, placement.voters.contains(&place));
            let is_in = |(place, _): &(usize, NodeId)| !placement.out.contains(place);
            ids.into_iter().enumerate().filter(is_in).map(of).collect()
        })
    }

    /// Whether the broker in a slot should be a voter.
    pub(crate) fn is_to_vote(&self, place: usize) -> bool {
        self.with_placement(|placement| placement.voters.contains(&place))
    }

    /// Moves the voter role. Returns false unless `from` is a voter and `to` a learner.
    pub(crate) fn move_vote(&self, from: usize, to: usize) -> bool {
        self.with_placement(|placement| {
            let may = placement.voters.contains(&from)
                && !placement.voters.contains(&to)
                && !placement.out.contains(&to);
            if may {
                placement.voters.remove(&from);
                placement.voters.insert(to);
            }
            may
        })
    }

    /// Removes a learner from the desired membership. Returns false for a voter.
    pub(crate) fn take_out(&self, place: usize) -> bool {
        self.with_placement(|placement| {
            !placement.voters.contains(&place) && placement.out.insert(place)
        })
    }

    /// Restores all brokers to the desired membership.
    pub(crate) fn take_all_in(&self) {
        self.with_placement(|placement| placement.out.clear());
    }

    /// Signals the publishers to stop.
    pub(crate) fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    /// Registers an active publisher.
    pub(crate) fn publisher_begins(&self) {
        self.publishers.fetch_add(1, Ordering::Relaxed);
    }

    /// Unregisters a publisher whose messages are all acknowledged.
    pub(crate) fn publisher_ends(&self) {
        self.publishers.fetch_sub(1, Ordering::Relaxed);
    }

    /// Publishers that are not done.
    pub(crate) fn publishers(&self) -> usize {
        self.publishers.load(Ordering::Relaxed)
    }
}
