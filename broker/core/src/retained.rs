//! Retained message types shared by the replicated state and the engine. Pure.

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::cluster_state::RetainedJournal;
use crate::router::Message;
use crate::types::Millis;

/// The retained message of a topic, with its QoS and expiry.
pub type RetainedMessage = Message;

/// The change that a retained PUBLISH makes to the store.
///
/// Spec: MQTT 5.0 section 3.3.1.3 [MQTT-3.3.1-5], [MQTT-3.3.1-6].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedChange {
    /// Topic Name.
    pub topic: Box<str>,
    /// The topic's new retained message; `None` clears it.
    pub message: Option<RetainedMessage>,
}

/// The progress of a retained message search.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum RetainedSearch {
    /// There is no further match.
    Done,
    /// The visitor stopped, or the budget was spent.
    Stopped {
        /// The topic to resume after; `None` to start from the beginning.
        after: Option<Box<str>>,
    },
}

/// A digest that distinguishes one topic's payloads: length and CRC-32.
#[must_use]
pub fn payload_digest(payload: &[u8]) -> u64 {
    (payload.len() as u64) << 32 | u64::from(crc32fast::hash(payload))
}

/// The retained messages as of now, backed by the replicated state.
pub trait RetainedSource: Send + Sync {
    /// Visits the unexpired retained messages that match `filter`, in ascending byte order of
    /// topic, starting after `after`. Stops when the visitor breaks (that message counts as
    /// unvisited) or `budget` is spent. Each topic examined costs one unit, even if it does not
    /// match.
    ///
    /// This lets the engine pause when a connection's output is full or other clients are waiting,
    /// and resume later.
    fn for_each_match(
        &self,
        filter: &str,
        after: Option<&str>,
        now: Millis,
        budget: &mut usize,
        visit: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch;

    /// The recent changes, if the messages can change while a subscription is being added.
    fn journal(&self) -> Option<&RetainedJournal> {
        None
    }
}
