//! The peer messages of the subscription interest protocol. Pure data.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::interest::{InterestChange, SharedMembers};

/// A message between nodes. A sender's epochs increase within a process, and receivers ignore
/// messages from older epochs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InterestMessage {
    /// A part of the sender's full filter set.
    Snapshot {
        /// The link's epoch.
        epoch: u64,
        /// The snapshot's sequence number. Deltas continue from the next one.
        seq: u64,
        /// Marks the first part.
        first: bool,
        /// Marks the last part. The snapshot replaces the receiver's previous set.
        last: bool,
        /// The filters in this part.
        filters: Vec<Arc<str>>,
        /// The QoS 0-only filters in this part.
        filters_qos0: Vec<Arc<str>>,
        /// The shared subscription groups in this part, with their member counts.
        groups: Vec<(Arc<str>, SharedMembers)>,
    },
    /// The sender's set has changed.
    Delta {
        /// The link's epoch.
        epoch: u64,
        /// The previous message's sequence number plus one.
        seq: u64,
        /// The changes.
        changes: Vec<InterestChange>,
    },
    /// Every worker of the sender routes by the receiver's set as of `seq`.
    Acknowledge {
        /// The receiver's epoch.
        epoch: u64,
        /// The acknowledged sequence number.
        seq: u64,
    },
    /// Requests a new snapshot, because a message of this epoch was lost.
    Resync {
        /// The receiver's epoch.
        epoch: u64,
    },
    /// Acknowledges snapshot parts.
    Taken {
        /// The receiver's epoch.
        epoch: u64,
        /// Total parts received.
        parts: u64,
    },
    /// A multi-part snapshot and the changes buffered during it have all been sent.
    CaughtUp {
        /// The link's epoch.
        epoch: u64,
    },
}
