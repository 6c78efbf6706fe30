//! Invariant: a durable session receives messages with the same topic, publisher and QoS in send
//! order. Duplicates are allowed, but first deliveries must be in order. Spec: MQTT 5.0 section
//! 4.6.
//!
//! A retransmission counts as a new message if the original may have been rejected and the
//! rejection lost with the connection: the publisher's permission keeps changing, or it received
//! another rejection just before or meanwhile. A later message may have been accepted between the two. A
//! retransmission also counts as new for a session whose SUBACK arrived while the original was in
//! flight, because nothing is guaranteed before SUBACK.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Invariant;
use crate::event::{Client, Event, MessageId};
use crate::policy::REVOKED_PREFIX;

#[derive(Debug, Default)]
struct Seen {
    last: u64,
    all: BTreeSet<u64>,
}

/// Tracks the messages received on each topic.
#[derive(Debug, Default)]
pub(super) struct Order {
    seen: BTreeMap<(Client, Arc<str>), Seen>,
    /// Each client's unacknowledged messages; true if the client has since seen a rejection.
    open: BTreeMap<Client, BTreeMap<MessageId, bool>>,
    /// Clients whose latest response was a rejection.
    refused: BTreeSet<Client>,
    /// Retransmitted messages whose first copy may have been rejected.
    perhaps_refused: BTreeSet<MessageId>,
    /// Messages that were unacknowledged when a session received its SUBACK.
    before_suback: BTreeSet<(Client, MessageId)>,
    /// Confirmed subscriptions, by client and prefix.
    subscribed: BTreeSet<(Client, &'static str)>,
}

impl Order {
    /// Tracks which retransmissions may count as new messages.
    fn note_answers(&mut self, event: &Event) {
        match event {
            Event::Sent { client, message, .. } => {
                self.open
                    .entry(client.clone())
                    .or_default()
                    .insert(message.clone(), self.refused.contains(client));
            }
            Event::Acknowledged { client, message } => {
                self.refused.remove(client);
                self.open.entry(client.clone()).or_default().remove(message);
            }
            Event::Refused { client, message, .. } => {
                self.refused.insert(client.clone());
                let open = self.open.entry(client.clone()).or_default();
                open.remove(message);
                open.values_mut().for_each(|is_doubtful| *is_doubtful = true);
            }
            Event::SentAgain { client, message } => {
                let open = self.open.get(client).and_then(|open| open.get(message));
                if open == Some(&true) || message.topic.starts_with(REVOKED_PREFIX) {
                    self.perhaps_refused.insert(message.clone());
                }
            }
            Event::Connected { client, session_present: false, .. } => {
                self.subscribed.retain(|(subscriber, _)| subscriber != client);
            }
            Event::Subscribed { client, prefix } => {
                self.subscribed.insert((client.clone(), prefix));
                let open = self.open.values().flat_map(BTreeMap::keys);
                self.before_suback.extend(open.map(|message| (client.clone(), message.clone())));
            }
            _ => {}
        }
    }
}

impl Invariant for Order {
    fn name(&self) -> &'static str {
        "order"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        self.note_answers(event);
        let Event::Received { client, message, is_retained: false, .. } = event else {
            return Ok(());
        };
        if !crate::scenario::is_durable(client) || **client == *crate::feeds::UNORDERED {
            return Ok(());
        }
        let key = (client.clone(), Arc::clone(&message.topic));
        let seen = self.seen.entry(key).or_default();
        if !seen.all.insert(message.seq)
            || message.seq > seen.last
            || self.perhaps_refused.contains(message)
            || self.before_suback.contains(&(client.clone(), message.clone()))
            || !self
                .subscribed
                .iter()
                .any(|(who, prefix)| who == client && message.topic.starts_with(prefix))
        {
            seen.last = seen.last.max(message.seq);
            return Ok(());
        }
        Err(format!("{client} has received {message} after {}", seen.last))
    }
}
