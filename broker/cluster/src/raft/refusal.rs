//! The error responses that a peer acts on. Pure.

use crate::link_types::LinkError;

/// Why a node has refused a Raft request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// It may have lost entries, and does not vote.
    Abstains,
    NotLeader,
    /// Its log waits for the disk.
    Stalled,
}

impl Refusal {
    /// The body of the error frame. It is part of the released peer protocol, and must not change.
    pub(super) const fn encode(self) -> &'static str {
        match self {
            Self::Abstains => "this broker does not vote until it has caught up",
            Self::NotLeader => "this broker does not lead the cluster",
            Self::Stalled => "the follower's disk is full or hung",
        }
    }

    /// Decodes the response to a request.
    pub(super) fn of<T>(response: &Result<T, LinkError>) -> Option<Self> {
        let Err(LinkError::Refused { reason, .. }) = response else { return None };
        [Self::Abstains, Self::NotLeader, Self::Stalled]
            .into_iter()
            .find(|it| it.encode() == reason)
    }
}
