//! The test oracle: tracks which messages were acknowledged and which were received. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_core::types::QoS;

use crate::event::{Client, Event, ExpectedSession, MessageId};

/// A message's outcome, as seen by its publisher.
#[derive(Debug, Clone)]
pub(crate) struct PublishOutcome {
    pub(crate) qos: QoS,
    /// The event number of the first transmission.
    pub(crate) sent: u64,
    pub(crate) is_acknowledged: bool,
}

/// The clients' combined view of publishes, subscriptions and deliveries.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    events: u64,
    messages: BTreeMap<MessageId, PublishOutcome>,
    /// The event number of each SUBACK, by client and prefix.
    subscriptions: BTreeMap<(Client, &'static str), u64>,
    received: BTreeSet<(Client, MessageId)>,
    /// Each node's retained messages at the end of the run.
    pub(crate) retained: Vec<(broker_core::types::NodeId, Vec<MessageId>)>,
}

impl Oracle {
    pub(crate) fn observe(&mut self, event: &Event) {
        self.events += 1;
        match event {
            Event::Sent { message, qos, .. } => {
                let fate = PublishOutcome { qos: *qos, sent: self.events, is_acknowledged: false };
                self.messages.insert(message.clone(), fate);
            }
            Event::Acknowledged { message, .. } => {
                if let Some(fate) = self.messages.get_mut(message) {
                    fate.is_acknowledged = true;
                }
            }
            Event::Returned { client, due, .. } if *due != ExpectedSession::Kept => {
                self.subscriptions.retain(|(who, _), _| who != client);
            }
            Event::Subscribed { client, prefix } => {
                let events = self.events;
                self.subscriptions.entry((Arc::clone(client), prefix)).or_insert(events);
            }
            Event::Received { client, message, is_retained: false, .. } => {
                self.received.insert((Arc::clone(client), message.clone()));
            }
            Event::Retained { node, found } => self.retained.push((*node, found.clone())),
            _ => {}
        }
    }

    /// Whether a client received the message through its subscription.
    pub(crate) fn has_received(&self, client: &str, message: &MessageId) -> bool {
        self.received.contains(&(Arc::from(client), message.clone()))
    }

    /// The QoS of a message that was sent.
    pub(crate) fn qos(&self, message: &MessageId) -> Option<QoS> {
        self.messages.get(message).map(|fate| fate.qos)
    }

    /// All messages and their outcomes.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (&MessageId, &PublishOutcome)> {
        self.messages.iter()
    }

    /// Acknowledged messages of this QoS that did not reach a durable session subscribed before
    /// they were sent. Excludes clients that may not receive them.
    pub(crate) fn missing(&self, qos: QoS) -> Vec<(Client, MessageId)> {
        let mut missing = Vec::new();
        for (message, fate) in &self.messages {
            if !fate.is_acknowledged || fate.qos != qos {
                continue;
            }
            for ((client, prefix), since) in &self.subscriptions {
                let is_match = message.topic.starts_with(prefix)
                    && *since < fate.sent
                    && crate::policy::may_receive(client, &message.topic);
                let received = (Arc::clone(client), message.clone());
                if is_match && !self.received.contains(&received) {
                    missing.push(received);
                }
            }
        }
        missing
    }
}
