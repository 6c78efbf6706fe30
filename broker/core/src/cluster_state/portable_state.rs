//! Retained messages and sessions as plain values, for import and export. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::Policy;

use super::retained_store::Item;
use super::{FEATURE_LEVEL_FLOOR, StateSnapshot};
use crate::message_store::MessageLost;
use crate::router::Message;
use crate::sorted_list::Sorted;
use crate::state::{PlainSession, ReplicatedSnapshot};
use crate::time::shifted;

/// The part of the state that every MQTT broker has.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PlainState {
    /// Retained messages by topic.
    pub retained: BTreeMap<Arc<str>, Arc<Message>>,
    /// Sessions, with distinct client IDs.
    pub sessions: Vec<PlainSession>,
}

impl PlainState {
    /// Converts cluster time to dates, which other brokers expect.
    fn shift_deadlines(&mut self, millis: i64) {
        let move_expiry = |message: &mut Arc<Message>| {
            let at = shifted(message.expires_at(), millis);
            if at != message.expires_at() {
                *message = Arc::new(Message::clone(message).expiring_at(at));
            }
        };
        self.retained.values_mut().for_each(move_expiry);
        for PlainSession { state, expires_at } in &mut self.sessions {
            *expires_at = shifted(*expires_at, millis);
            let sent = state.in_flight.iter_mut().filter_map(|sent| sent.delivery.as_mut());
            sent.chain(&mut state.queue).for_each(|delivery| move_expiry(&mut delivery.message));
        }
    }
}

impl StateSnapshot {
    /// Builds a state to bootstrap a cluster. `policy` must admit the sessions' users, or its next
    /// change removes the sessions. The cluster sets its secret and raises the feature level.
    #[must_use]
    pub fn from_plain(mut policy: Policy, state: &PlainState) -> Self {
        let mut retained = Sorted::default();
        for (topic, message) in &state.retained {
            retained.push(Item { topic: Arc::clone(topic), message: Arc::clone(message) });
        }
        // Serial 0 stands for the empty policy of a new cluster.
        policy.set_serial(1);
        Self {
            records: policy.into(),
            retained,
            sessions: ReplicatedSnapshot::from_plain(&state.sessions),
            secret: None,
            feature_level: FEATURE_LEVEL_FLOOR,
        }
    }

    /// Loads the retained messages and sessions, omitting wills and delayed messages.
    ///
    /// # Errors
    /// A queued message can't be read.
    pub fn to_plain(&self) -> Result<PlainState, MessageLost> {
        let items = self.retained.iter().cloned();
        let retained = items.map(|item| (item.topic, item.message)).collect();
        let mut state = PlainState { retained, sessions: self.sessions.to_plain()? };
        state.shift_deadlines(self.records.calendar.offset());
        Ok(state)
    }
}
