//! Invariant: a subscriber to a retained topic ends up with the latest value, even if it subscribes
//! while the value changes. Spec: MQTT 5.0 section 3.3.1.3.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_core::types::NodeId;

use super::Invariant;
use crate::counters::{Count, Tally};
use crate::environment::elapsed;
use crate::event::{Client, Event};
use crate::network::Network;
use crate::oracle::Oracle;
use crate::scenario::RETAINED_PREFIX;

/// The delivery deadline, from the value's acknowledgement or from the SUBSCRIBE.
const WAY: Duration = Duration::from_secs(2);

/// How long the subscriber's broker must have been healthy.
const WELL: Duration = Duration::from_secs(5);

/// A client that watches all topics.
struct Watcher {
    node: NodeId,
    since: Duration,
    /// The last value received, by topic.
    last: BTreeMap<Arc<str>, u64>,
}

/// Tracks the watchers and the acknowledged retained values.
pub(super) struct LastValue {
    network: Network,
    tally: Tally,
    watchers: BTreeMap<Client, Watcher>,
    /// When each node joined; `None` if it has left.
    members: BTreeMap<NodeId, Option<Duration>>,
    /// The leader, unless it has ended, and when it was elected.
    leader: Option<(NodeId, Duration)>,
    /// When the hung disk of a node recovers.
    hung_until: BTreeMap<NodeId, Duration>,
    /// The latest acknowledged value of each topic, and when it was acknowledged.
    values: BTreeMap<Arc<str>, (u64, Duration)>,
}

impl LastValue {
    pub(super) const fn new(network: Network, tally: Tally) -> Self {
        Self {
            network,
            tally,
            watchers: BTreeMap::new(),
            members: BTreeMap::new(),
            leader: None,
            hung_until: BTreeMap::new(),
            values: BTreeMap::new(),
        }
    }

    /// Whether the watcher's broker has been up to date since it subscribed.
    fn is_up_to_date(&self, watcher: &Watcher) -> bool {
        let joined = self.members.get(&watcher.node).copied().unwrap_or(Some(Duration::ZERO));
        joined.is_some_and(|joined| watcher.since >= joined + WELL)
            && self.network.is_well(watcher.node, WAY + WELL)
    }

    /// Checks that the current value has arrived, before it changes or the watcher leaves.
    fn look(&self, watcher: &Watcher, topic: &Arc<str>) -> Result<(), String> {
        let Some((seq, acknowledged)) = self.values.get(topic) else { return Ok(()) };
        let due = watcher.since.max(*acknowledged) + WAY;
        // A lookup reads the committed values, so it needs a leader and its broker's disk.
        let awaits_replica = !watcher.last.contains_key(topic)
            && (self.leader.is_none_or(|it| elapsed() < it.1 + WAY)
                || self.hung_until.get(&watcher.node).is_some_and(|at| elapsed() < *at + WAY));
        if elapsed() < due || awaits_replica || !self.is_up_to_date(watcher) {
            return Ok(());
        }
        self.tally.count(Count::LastValueChecked);
        match watcher.last.get(topic) {
            Some(last) if last >= seq => Ok(()),
            last => {
                Err(format!("{topic} holds {seq}, a subscriber at {} has {last:?}", watcher.node))
            }
        }
    }

    fn look_at_all(&self) -> Result<(), String> {
        let all = self.watchers.values().flat_map(|w| self.values.keys().map(move |t| (w, t)));
        all.into_iter().try_for_each(|(watcher, topic)| self.look(watcher, topic))
    }
}

impl Invariant for LastValue {
    fn name(&self) -> &'static str {
        "last_value"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Joins { node } => drop(self.members.insert(*node, Some(elapsed()))),
            Event::Leads { node, .. } => self.leader = Some((*node, elapsed())),
            Event::Ended { node, .. } => drop(self.leader.take_if(|it| it.0 == *node)),
            Event::DiskHangs { node, until } => drop(self.hung_until.insert(*node, *until)),
            Event::Leaves { node } => drop(self.members.insert(*node, None)),
            Event::Watches { client, node } => {
                let watcher = Watcher { node: *node, since: elapsed(), last: BTreeMap::new() };
                self.watchers.insert(Arc::clone(client), watcher);
            }
            Event::Lost { client } => {
                if let Some(watcher) = self.watchers.remove(client) {
                    self.values.keys().try_for_each(|topic| self.look(&watcher, topic))?;
                }
            }
            Event::Received { client, message, .. } => {
                if let Some(watcher) = self.watchers.get_mut(client) {
                    watcher.last.insert(Arc::clone(&message.topic), message.seq);
                }
            }
            Event::Acknowledged { message, .. } if message.topic.starts_with(RETAINED_PREFIX) => {
                self.look_at_all()?;
                self.values.insert(Arc::clone(&message.topic), (message.seq, elapsed()));
            }
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, _oracle: &Oracle) -> Result<(), String> {
        self.look_at_all()
    }
}
