//! Invariant: while its publisher's broker lives, an acknowledged QoS 1 or 2 message that is sent
//! after a SUBACK reaches a clean session that stays connected, once and in order. A shared
//! subscription counts as one subscriber until it loses a member. Source: ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_core::types::NodeId;

use super::Invariant;
use crate::counters::{Count, Tally};
use crate::environment::elapsed;
use crate::event::{Client, Event, MessageId};
use crate::network::Network;
use crate::oracle::Oracle;

/// The delivery deadline after acknowledgement, or after a later message has arrived.
const WAY: Duration = Duration::from_secs(2);

/// The delivery deadline after a network fault has ended.
const WELL: Duration = Duration::from_secs(5);

/// A client's connection: its node, and when it was established.
type Connection = (NodeId, Duration);

/// A connected subscriber, or all members of a shared subscription.
#[derive(Debug, Default)]
struct Listener {
    nodes: Vec<NodeId>,
    prefix: &'static str,
    since: Duration,
    received: BTreeSet<MessageId>,
    /// The latest sequence number by member, topic and publisher's connection.
    latest: BTreeMap<(Client, Arc<str>, Connection), u64>,
    /// The sequence number that arrived last, by topic.
    last: BTreeMap<Arc<str>, u64>,
    due: BTreeMap<MessageId, Due>,
    /// A group's first duplicate or reordering, and its time. Only the loss of a member explains that,
    /// and its client may notice the loss slightly later than the broker.
    suspicion: Option<(String, Duration)>,
}

impl Listener {
    fn report(&mut self, violation: String) -> Result<(), String> {
        if self.nodes.len() == 1 {
            return Err(violation);
        }
        self.suspicion.get_or_insert((violation, elapsed()));
        Ok(())
    }
}

/// An expected delivery.
#[derive(Debug)]
struct Due {
    acknowledged: Duration,
    /// When a later message from the same connection arrived.
    overtaken: Option<Duration>,
    publisher: Connection,
}

/// Tracks connected subscribers and their expected deliveries.
pub(super) struct LiveIsDelivered {
    network: Network,
    tally: Tally,
    connections: BTreeMap<Client, Connection>,
    listeners: BTreeMap<String, Listener>,
    /// The groups that have lost a member, possibly before another member's SUBACK.
    broken_groups: BTreeSet<String>,
    /// The time and connection of each publish, excluding retransmitted messages.
    sent: BTreeMap<MessageId, (Duration, Connection)>,
    checked_at: Duration,
}

/// The members of a shared subscription are named `GROUP.NUMBER`.
fn listener_name(client: &str) -> &str {
    client.split_once('.').map_or(client, |(group, _)| group)
}

impl LiveIsDelivered {
    pub(super) const fn new(network: Network, tally: Tally) -> Self {
        Self {
            network,
            tally,
            connections: BTreeMap::new(),
            listeners: BTreeMap::new(),
            broken_groups: BTreeSet::new(),
            sent: BTreeMap::new(),
            checked_at: Duration::ZERO,
        }
    }

    fn acknowledged(&mut self, message: &MessageId) {
        let Some(&(sent, publisher)) = self.sent.get(message) else { return };
        for listener in self.listeners.values_mut() {
            if message.topic.starts_with(listener.prefix) && listener.since < sent {
                let due = Due { acknowledged: elapsed(), overtaken: None, publisher };
                listener.due.insert(message.clone(), due);
            }
        }
    }

    fn received(
        &mut self,
        client: &Client,
        message: &MessageId,
        is_retained: bool,
    ) -> Result<(), String> {
        let Some(listener) = self.listeners.get_mut(listener_name(client)) else { return Ok(()) };
        let is_new = listener.received.insert(message.clone());
        let last = listener.last.insert(Arc::clone(&message.topic), message.seq);
        let Some(&(_, publisher)) = self.sent.get(message) else { return Ok(()) };
        // The stored value is sent again after an earlier connection's late one.
        let is_correction = is_retained && last < Some(message.seq);
        if !is_new && !is_correction {
            return listener.report(format!("{message} has reached {client} twice"));
        }
        let key = (client.clone(), Arc::clone(&message.topic), publisher);
        if let Some(latest) = listener.latest.insert(key, message.seq)
            && latest > message.seq
        {
            return listener.report(format!("{client} has received {message} after {latest}"));
        }
        let earlier =
            listener.due.range_mut(MessageId { seq: 0, ..message.clone() }..message.clone());
        for (_, due) in earlier.filter(|(_, due)| due.publisher == publisher) {
            // An earlier message may be on its way to another member.
            due.overtaken = due.overtaken.or((listener.nodes.len() == 1).then(elapsed));
        }
        Ok(())
    }

    /// Checks the deliveries whose deadlines have passed.
    fn check_deadlines(&mut self) -> Result<(), String> {
        self.checked_at = elapsed();
        let is_past = |at: Duration| at + WAY <= elapsed();
        let is_well = |node: &NodeId| self.network.is_well(*node, WELL);
        for (name, Listener { nodes, received, due, suspicion, .. }) in &mut self.listeners {
            suspicion.take_if(|it| it.1 + WAY / 10 <= elapsed()).map_or(Ok(()), |it| Err(it.0))?;
            let is_late = |_: &MessageId, due: &mut Due| {
                due.overtaken.is_some_and(is_past)
                    || is_past(due.acknowledged)
                        && nodes.iter().chain([&due.publisher.0]).all(is_well)
            };
            for (message, _) in due.extract_if(.., is_late) {
                self.tally.count(Count::LiveChecked);
                if !received.contains(&message) {
                    return Err(format!("{message} has not reached {name}"));
                }
            }
        }
        Ok(())
    }
}

impl Invariant for LiveIsDelivered {
    fn name(&self) -> &'static str {
        "live_is_delivered"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Connected { client, node, .. } => {
                self.connections.insert(client.clone(), (*node, elapsed()));
            }
            Event::Lost { client } => {
                self.connections.remove(client);
                self.listeners.remove(listener_name(client));
                self.broken_groups.extend(client.split_once('.').map(|it| it.0.to_owned()));
            }
            Event::Ended { node, .. } => {
                self.sent.retain(|_, (_, publisher)| publisher.0 != *node);
                for listener in self.listeners.values_mut() {
                    listener.due.retain(|_, due| due.publisher.0 != *node);
                }
            }
            Event::Listens { client, node, prefix }
                if !self.broken_groups.contains(listener_name(client)) =>
            {
                let listener = self.listeners.entry(listener_name(client).to_owned()).or_default();
                (listener.prefix, listener.since) = (prefix, elapsed());
                listener.nodes.push(*node);
            }
            Event::Sent { client, message, .. } => {
                if let Some(connection) = self.connections.get(client) {
                    self.sent.insert(message.clone(), (elapsed(), *connection));
                }
            }
            Event::SentAgain { message, .. } => {
                self.sent.remove(message);
            }
            Event::Acknowledged { message, .. } => self.acknowledged(message),
            Event::Received { client, message, is_retained, .. } => {
                self.received(client, message, *is_retained)?
            }
            _ => {}
        }
        if elapsed() < self.checked_at + WAY / 20 { Ok(()) } else { self.check_deadlines() }
    }

    fn end(&mut self, _oracle: &Oracle) -> Result<(), String> {
        self.check_deadlines()
    }
}
