//! Subscription interest: propagation of topic filters between workers and nodes.
//!
//! Pure: takes messages and times, and returns messages and updates for the hub to deliver.
//!
//! Each node is authoritative for its own sessions' filters. When a link comes up, it sends the
//! peer a snapshot under a new epoch, followed by deltas. The peer acknowledges a change once all
//! its workers route by it. The change is confirmed, and its SUBACK may be sent, when all other
//! local workers and all live peers have applied it. A peer that does not acknowledge within
//! [`ACKNOWLEDGE_MILLIS_MAX`] is not awaited until it catches up.
//!
//! One [`FilterTable`] contains the filters of all workers and peers. An update only invalidates a
//! worker's cached routes.
//!
//! A batch has at most about [`SLICE_FILTERS_MAX`] filters. Larger sets are sent in parts, and the
//! receiver forwards every message to the sender until the set is complete.
//!
//! Shared subscription groups are advertised with their member counts. An unreachable peer's
//! members count as offline, so connected members receive their share.
//!
//! A peer's filters remain until it is [lost](PeerReach::Lost), and for at least [`GRACE_MILLIS`]
//! after its link fails.

mod change;
mod destination;
mod gossip;
mod groups;
mod inbound;
mod message;
mod outbound;
mod peer_filters;
mod snapshot_sender;
mod table;
mod worker_updates;

#[cfg(test)]
mod batching_test;
#[cfg(test)]
mod gossip_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod test_model;

pub use change::*;
pub use gossip::{InterestAction, InterestGossip, PeerReach};
pub use message::InterestMessage;
pub use table::{FilterTable, Interested};

/// Longest wait for a peer's acknowledgement, in milliseconds.
pub const ACKNOWLEDGE_MILLIS_MAX: u64 = 1_000;

/// How long a disconnected peer's filters remain, in milliseconds.
pub const GRACE_MILLIS: u64 = 5_000;

/// Soft limit on filter bytes per message, which keeps it well below the frame limit.
pub const MESSAGE_BYTES_SOFT_MAX: usize = 256 * 1024;

/// Maximum filters sent, applied or scanned per batch.
pub const SLICE_FILTERS_MAX: usize = 2_048;

/// Maximum unacknowledged snapshot parts. Raft heartbeats queue behind them on the link.
const PARTS_IN_FLIGHT_MAX: u64 = 4;

/// Maximum changed filters to check a cached route against. Beyond this, rebuilding is as cheap.
pub(crate) const CHANGES_CHECKED_MAX: usize = 64;
