//! One live connection per Client Identifier across the cluster.
//!
//! Layer: above the engine's vocabulary, below the hub. Pure: messages and times come in, messages
//! and actions go out; the hub carries them.
//!
//! The leader of the meta group is the [`Arbiter`]: it numbers every grant with a rising [`Claim`]
//! and remembers, in memory only, which nodes may hold an identifier. Each node has a
//! [`NodeClaims`]: the registry of which worker holds what, under which claim.
//!
//! A connection is granted its claim together with the list of all nodes that may still hold the
//! identifier. It goes live after each of them has let go ([`ToPeer::TakeOver`]: the older
//! connection is closed and the session moves), or has not answered within
//! [`TAKE_OVER_MILLIS_MAX`]. Then the node tells the arbiter who has let go
//! ([`ToArbiter::Settled`]); whoever hasn't is told to ([`FromArbiter::Revoke`]) as soon as it can
//! be reached. So a connection outlives a newer grant only where it can't be reached. The next
//! grant of the same identifier waits for this one to settle, [`SETTLE_MILLIS_MAX`] at most.
//!
//! None of this relies on the order of messages. That a session always moves with its identifier
//! does: what one node sends to another must arrive in order, as it does on a peer link.
//!
//! A new leader knows nothing. It asks the nodes for what they hold and grants nothing until all
//! live ones have begun their reports or [`RECOVERY_MILLIS_MAX`] has passed. A node that has begun
//! to report to a term accepts no grant of an earlier one. Until its report is complete, it counts
//! as a possible holder of every identifier.

mod arbiter;
mod holders;
mod message;
mod node;
mod taking;

#[cfg(test)]
mod arbiter_test;
#[cfg(test)]
mod node_test;
#[cfg(test)]
mod property_test;
#[cfg(test)]
mod slices_test;

pub use crate::types::Claim;
pub use arbiter::Arbiter;
pub use holders::RetiredClaims;
pub use message::{Denial, FromArbiter, Holding, RequestId, ToArbiter, ToPeer};
pub use node::{ClaimAnswer, ConnectionPlace, NodeAction, NodeClaims, Ticket, WorkerIndex};

/// Longest wait for the nodes that may hold an identifier, in milliseconds. One that has not
/// answered by then is treated as unreachable, and the client gets a fresh session. A link that is
/// silent ends earlier: who is waited for that long is there, and busy.
pub const TAKE_OVER_MILLIS_MAX: u64 = 3_000;

/// How long the arbiter waits for a grant to settle before it makes the next one, in milliseconds:
/// the take-over and the messages before and after it.
pub const SETTLE_MILLIS_MAX: u64 = TAKE_OVER_MILLIS_MAX + 500;

/// Longest wait of a connection for its grant, in milliseconds: covers an election and the new
/// leader's recovery.
pub const GRANT_MILLIS_MAX: u64 = 4_000;

/// How long a new arbiter waits for the reports of live nodes, in milliseconds.
pub const RECOVERY_MILLIS_MAX: u64 = 1_000;

/// Most requests that wait for a recovery to end; more are denied.
pub const RECOVERY_REQUESTS_MAX: usize = 100_000;

/// Most identifiers in one part of a report, so that a part stays far below a frame's limit.
pub const REPORT_PART_MAX: usize = 1_000;

/// Most identifiers that one step of any other work touches.
pub const STEP_CLAIMS_MAX: usize = 1_000;

/// Drops a few deadlines at the front that nothing waits for any more. Most waits end within
/// milliseconds, so next to none are kept.
fn skip_over<T>(deadlines: &mut std::collections::VecDeque<T>, is_over: impl Fn(&T) -> bool) {
    for _ in 0..4 {
        if deadlines.pop_front_if(|first| is_over(first)).is_none() {
            break;
        }
    }
}
