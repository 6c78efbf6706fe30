//! Actions that the claim registry emits for the hub. Pure data.

use crate::client_id_claims::Claim;
use crate::client_id_claims::message::{ToArbiter, ToPeer};
use crate::types::{ClientId, ConnectionId, NodeId};

/// A worker of this node, by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkerIndex(pub u8);

/// A connection of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionPlace {
    /// Its worker.
    pub worker: WorkerIndex,
    /// Its ID within that worker.
    pub connection: ConnectionId,
}

/// Correlates a [`NodeAction::TakeOver`] with its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The result of a connection's claim request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimResponse<S> {
    /// The connection owns the client ID.
    Granted {
        /// The claim.
        claim: Claim,
        /// The previous session, if any.
        session: Option<S>,
    },
    /// A newer connection has requested the client ID.
    Superseded,
    /// The connection closed before the arbiter responded.
    Withdrawn,
    /// There is no arbiter, or the request timed out.
    Unavailable,
}

/// An action for the hub. Actions must run in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeAction<S> {
    /// Send to the arbiter, on this node or another.
    ToArbiter {
        /// The arbiter's node.
        leader: NodeId,
        /// The message.
        message: ToArbiter,
    },
    /// Send to another node.
    ToPeer {
        /// The node.
        node: NodeId,
        /// The message.
        message: ToPeer<S>,
    },
    /// Make a worker release the client ID, then call
    /// [`NodeClaims::on_extracted`](super::NodeClaims::on_extracted).
    TakeOver {
        /// The worker.
        worker: WorkerIndex,
        /// The client ID.
        client_id: ClientId,
        /// The newer claim.
        claim: Claim,
        /// Whether the session is to be discarded.
        clean_start: bool,
        /// Correlates the response.
        ticket: Ticket,
    },
    /// Answer a connection's claim.
    Answer {
        /// The connection.
        place: ConnectionPlace,
        /// The requested client ID.
        client_id: ClientId,
        /// The result.
        answer: ClaimResponse<S>,
    },
}
