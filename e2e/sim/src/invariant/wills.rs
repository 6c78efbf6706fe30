//! Invariant: the will of a client that stays offline reaches a durable subscriber, even if its
//! broker fails. No will arrives twice, or after a newer connection's message. Source: ADR 21.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Invariant;
use crate::counters::{Count, Tally};
use crate::event::{Client, Event, MessageId};
use crate::oracle::Oracle;

/// Tracks the announcements and wills that subscribers receive. Wills have odd numbers.
pub(super) struct Wills {
    tally: Tally,
    owed: BTreeSet<MessageId>,
    arrived: BTreeSet<MessageId>,
    /// The highest number of each topic on each subscriber's present connection.
    newest: BTreeMap<Client, BTreeMap<Arc<str>, u64>>,
}

impl Wills {
    pub(super) const fn new(tally: Tally) -> Self {
        Self { tally, owed: BTreeSet::new(), arrived: BTreeSet::new(), newest: BTreeMap::new() }
    }
}

impl Invariant for Wills {
    fn name(&self) -> &'static str {
        "wills"
    }

    fn observe(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::WillOwed { message } => _ = self.owed.insert(message.clone()),
            // A resumed session resends unacknowledged messages.
            Event::Connected { client, .. } => _ = self.newest.remove(client),
            Event::Presence { client, is_durable, message } => {
                let topics = self.newest.entry(client.clone()).or_default();
                let newest = topics.entry(message.topic.clone()).or_default();
                if message.seq % 2 == 1 {
                    self.tally.count(Count::Wills);
                    self.arrived.extend(is_durable.then(|| message.clone()));
                    if message.seq <= *newest {
                        return Err(format!("{client} has the will {message} after {newest}"));
                    }
                }
                *newest = message.seq.max(*newest);
            }
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, _oracle: &Oracle) -> Result<(), String> {
        let lost = self.owed.difference(&self.arrived).next();
        lost.map_or(Ok(()), |will| Err(format!("the will {will} has not arrived")))
    }
}
