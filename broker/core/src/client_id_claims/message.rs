//! The messages of the client ID ownership protocol. Pure data.

use serde::{Deserialize, Serialize};

use super::Claim;
use crate::types::{ClientId, NodeId};

/// A node's request number. Never reused, even after a restart.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct RequestId(pub u64);

/// One claim in a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedClaim {
    /// The client ID.
    pub client_id: ClientId,
    /// The claim it is held under.
    pub claim: Claim,
    /// Whether the takeover from earlier holders is complete.
    pub settled: bool,
}

/// From a node to the arbiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToArbiter {
    /// All of the node's claims, in parts of at most [`super::REPORT_PART_MAX`].
    Report {
        /// The term that the report is for; another arbiter ignores it.
        term: u64,
        /// Marks the first part. Claims from an unfinished earlier report stay valid.
        first: bool,
        /// Marks the last part. The node's claims that the report omits are dropped.
        last: bool,
        /// Grants to requests below this number are refused by the node from now on.
        requests_below: RequestId,
        /// The claims in this part.
        held: Vec<ReportedClaim>,
    },
    /// Requests a client ID for a connection.
    Request {
        /// The arbiter's term.
        term: u64,
        /// Correlates the response with the request.
        request: RequestId,
        /// The client ID.
        client_id: ClientId,
    },
    /// Releases a claim.
    Release {
        /// The client ID.
        client_id: ClientId,
        /// The claim.
        claim: Claim,
    },
    /// The takeover is complete and the connection is live.
    Settled {
        /// The client ID.
        client_id: ClientId,
        /// The claim.
        claim: Claim,
        /// Nodes that have released their older claims.
        cleared: Vec<NodeId>,
    },
}

/// From the arbiter to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromArbiter {
    /// Requests a report of the node's claims.
    AskReport {
        /// The arbiter's term.
        term: u64,
    },
    /// The node owns the client ID once the previous holders have released it.
    Granted {
        /// The request.
        request: RequestId,
        /// The client ID.
        client_id: ClientId,
        /// The claim.
        claim: Claim,
        /// Nodes that may hold an earlier claim, possibly including the receiver.
        previous: Vec<NodeId>,
    },
    /// The request is not granted.
    Denied {
        /// The arbiter's term.
        term: u64,
        /// The request.
        request: RequestId,
        /// The client ID.
        client_id: ClientId,
        /// The reason.
        denial: Denial,
    },
    /// The client ID is live elsewhere under this claim. Older claims must be released.
    Revoke {
        /// The client ID.
        client_id: ClientId,
        /// The newer claim.
        claim: Claim,
    },
    /// Acknowledges a report part and requests the next.
    Entered {
        /// The arbiter's term.
        term: u64,
    },
}

/// Why a request is not granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denial {
    /// The node must report its claims first.
    NotReported,
    /// Too many requests wait for the recovery to end.
    Overloaded,
}

/// From node to node. `S` is the session's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToPeer<S> {
    /// Asks the receiver to release the client ID and hand over its session.
    TakeOver {
        /// The client ID.
        client_id: ClientId,
        /// The sender's claim. Only earlier claims are affected.
        claim: Claim,
        /// Whether to discard the session.
        clean_start: bool,
    },
    /// Confirms that all earlier claims are released.
    TakenOver {
        /// The client ID.
        client_id: ClientId,
        /// The claim of the request.
        claim: Claim,
        /// The session, if any.
        session: Option<S>,
    },
}
