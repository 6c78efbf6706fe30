//! Retained messages and sessions as plain values, for the exchange with other brokers' files. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::Policy;

use super::retained_store::Item;
use super::{Feature, StateSnapshot};
use crate::router::Message;
use crate::sorted::Sorted;
use crate::state::{PlainSession, ReplicatedSnapshot};
use crate::stored::MessageLost;

/// The part of the state that every MQTT broker has.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PlainState {
    /// Retained messages by topic.
    pub retained: BTreeMap<Arc<str>, Arc<Message>>,
    /// Sessions, each with a Client Identifier of its own.
    pub sessions: Vec<PlainSession>,
}

impl StateSnapshot {
    /// A state to found a cluster from. `policy` must admit the sessions' users, or its next change
    /// ends the sessions. The cluster chooses its secret and raises the feature level.
    #[must_use]
    pub fn from_plain(policy: Policy, state: &PlainState) -> Self {
        let mut retained = Sorted::default();
        for (topic, message) in &state.retained {
            retained.push(Item { topic: Arc::clone(topic), message: Arc::clone(message) });
        }
        Self {
            records: policy.into(),
            retained,
            sessions: ReplicatedSnapshot::from_plain(&state.sessions),
            secret: None,
            feature_level: Feature::StreamedSnapshots.level(),
        }
    }

    /// The retained messages and sessions, in memory. Wills and delayed messages are left out.
    ///
    /// # Errors
    /// A queued message can't be read.
    pub fn to_plain(&self) -> Result<PlainState, MessageLost> {
        let items = self.retained.iter().cloned();
        let retained = items.map(|item| (item.topic, item.message)).collect();
        Ok(PlainState { retained, sessions: self.sessions.to_plain()? })
    }
}
