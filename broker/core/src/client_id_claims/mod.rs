//! Client ID ownership: at most one live connection per client ID in the cluster.
//!
//! Pure: takes messages and times, and returns messages and actions for the hub to deliver.
//!
//! The Raft leader is the [`Arbiter`]. It numbers each grant with an increasing [`Claim`] and
//! tracks, in memory only, which nodes may hold a client ID. Each node's [`NodeClaims`] records
//! which worker holds each client ID, and under which claim.
//!
//! A grant lists the nodes that may still hold the client ID. The connection goes live once each
//! has released it ([`ToPeer::TakeOver`] closes the older connection and moves the session), or
//! after [`TAKE_OVER_MILLIS_MAX`]. The node then reports which nodes released it
//! ([`ToArbiter::Settled`]); the others receive [`FromArbiter::Revoke`] when reachable. So a
//! connection outlives a newer grant only on an unreachable node. The next grant of the client ID
//! waits up to [`SETTLE_MILLIS_MAX`] for this one to settle.
//!
//! Ownership does not depend on message order. Session transfer does: it requires in-order delivery
//! between two nodes, which peer links provide.
//!
//! A new leader starts with an empty table and requests each node's claims. It grants nothing until
//! all live nodes have started their reports or [`RECOVERY_MILLIS_MAX`] has passed. A node that has
//! started to report in a term rejects grants from earlier terms. Until its report is complete, it
//! is a possible holder of every client ID.

mod arbiter;
mod holders;
mod message;
mod node;
mod takeover;

#[cfg(test)]
mod arbiter_test;
#[cfg(test)]
mod batching_test;
#[cfg(test)]
mod node_test;
#[cfg(test)]
mod property_test;

pub use crate::types::Claim;
pub use arbiter::Arbiter;
pub use holders::RetiredClaims;
pub use message::{Denial, FromArbiter, ReportedClaim, RequestId, ToArbiter, ToPeer};
pub use node::{ClaimResponse, ConnectionPlace, NodeAction, NodeClaims, Ticket, WorkerIndex};

/// Takeover timeout, in milliseconds. A holder that has not responded is treated as unreachable,
/// and the client gets a new session. Silent links close sooner, so only a live but busy node
/// reaches this timeout.
pub const TAKE_OVER_MILLIS_MAX: u64 = 3_000;

/// How long the arbiter waits for a grant to settle before it makes the next one, in milliseconds:
/// the take-over and the messages before and after it.
pub const SETTLE_MILLIS_MAX: u64 = TAKE_OVER_MILLIS_MAX + 500;

/// Timeout for a grant, in milliseconds. Covers an election and the new leader's recovery.
pub const GRANT_MILLIS_MAX: u64 = 4_000;

/// How long a new arbiter waits for the reports of live nodes, in milliseconds.
pub const RECOVERY_MILLIS_MAX: u64 = 1_000;

/// Maximum requests queued during recovery. Further requests are denied.
pub const RECOVERY_REQUESTS_MAX: usize = 100_000;

/// Maximum client IDs per report part, which keeps a part well below the frame limit.
pub const REPORT_PART_MAX: usize = 1_000;

/// Maximum client IDs per batch of any other work.
pub const STEP_CLAIMS_MAX: usize = 1_000;

/// Pops a few obsolete deadlines. Most waits end within milliseconds, so the queue stays short.
fn pop_obsolete<T>(deadlines: &mut std::collections::VecDeque<T>, is_over: impl Fn(&T) -> bool) {
    for _ in 0..4 {
        if deadlines.pop_front_if(|first| is_over(first)).is_none() {
            break;
        }
    }
}
