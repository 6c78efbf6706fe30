//! The claim registry's entry for one client ID. Pure.

use super::action::{ConnectionPlace, WorkerIndex};
use crate::client_id_claims::Claim;
use crate::client_id_claims::message::RequestId;
use crate::client_id_claims::takeover::Takeover;
use crate::types::{ClientId, Millis, NodeId};

#[derive(Debug)]
pub(super) struct Entry<S> {
    pub(super) held: Option<HeldClaim>,
    /// Boxed, because few entries have a pending claim.
    pub(super) pending: Option<Box<Pending<S>>>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct HeldClaim {
    pub(super) worker: WorkerIndex,
    pub(super) claim: Claim,
    /// Gives `Option<Held>` a niche, which saves eight bytes per client ID.
    _tag: bool,
}

const _: () = assert!(size_of::<Entry<()>>() <= 32);

impl HeldClaim {
    pub(super) const fn new(worker: WorkerIndex, claim: Claim) -> Self {
        Self { worker, claim, _tag: false }
    }
}

#[derive(Debug)]
pub(super) struct Pending<S> {
    pub(super) place: ConnectionPlace,
    pub(super) clean_start: bool,
    pub(super) phase: Phase<S>,
    /// Grants below this claim are stale: another node has since taken over the client ID.
    pub(super) fence: Claim,
}

#[derive(Debug)]
pub(super) enum Phase<S> {
    /// Waits for the arbiter's answer.
    Asked { request: RequestId, deadline: Millis },
    /// Granted; waits for the previous holders to release the client ID.
    Taking(Takeover<S>),
}

#[derive(Debug)]
pub(super) struct Extraction {
    pub(super) client_id: ClientId,
    pub(super) claim: Claim,
    pub(super) recipient: Recipient,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Recipient {
    /// A connection of this node.
    Here,
    /// Another node.
    Peer(NodeId),
    /// No recipient: the claim is released.
    Nobody { held: Claim },
}

impl<S> Entry<S> {
    pub(super) const fn empty() -> Self {
        Self { held: None, pending: None }
    }

    /// Prevents an in-flight grant below `claim` from making a connection live.
    pub(super) fn fence_pending(&mut self, claim: Claim) {
        if let Some(pending) = &mut self.pending {
            pending.fence = pending.fence.max(claim);
        }
    }

    pub(super) fn takeover(&self) -> Option<&Takeover<S>> {
        match self.pending.as_deref() {
            Some(Pending { phase: Phase::Taking(taking), .. }) => Some(taking),
            _ => None,
        }
    }

    pub(super) fn takeover_mut(&mut self) -> Option<&mut Takeover<S>> {
        match self.pending.as_deref_mut() {
            Some(Pending { phase: Phase::Taking(taking), .. }) => Some(taking),
            _ => None,
        }
    }
}
