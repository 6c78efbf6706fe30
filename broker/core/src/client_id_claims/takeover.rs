//! The state of a client ID takeover in progress. Pure.

use crate::types::NodeId;

use super::Claim;

/// Collects responses from the nodes that may hold an earlier claim.
#[derive(Debug)]
pub(super) struct Takeover<S> {
    /// The new claim.
    pub(super) claim: Claim,
    awaited: Vec<NodeId>,
    cleared: Vec<NodeId>,
    session: Option<S>,
}

impl<S> Takeover<S> {
    /// Waits for the `unanswered` nodes. The `cleared` nodes are known to hold no claim.
    pub(super) const fn new(claim: Claim, awaited: Vec<NodeId>, cleared: Vec<NodeId>) -> Self {
        Self { claim, awaited, cleared, session: None }
    }

    /// Records a response. At most one can contain a session.
    pub(super) fn record_response(&mut self, node: NodeId, session: Option<S>) {
        if !self.is_awaited(node) {
            return;
        }
        self.awaited.retain(|awaited| *awaited != node);
        self.cleared.push(node);
        if self.session.is_none() {
            self.session = session;
        }
    }

    /// Stops waiting for these nodes. Their claims are revoked later.
    pub(super) fn stop_awaiting(&mut self, is_gone: impl Fn(NodeId) -> bool) {
        self.awaited.retain(|awaited| !is_gone(*awaited));
    }

    /// Whether a response from `node` is outstanding.
    fn is_awaited(&self, node: NodeId) -> bool {
        self.awaited.contains(&node)
    }

    /// Whether no response is outstanding.
    pub(super) const fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Returns the nodes that released the client ID, and the session.
    pub(super) fn finish(self) -> (Vec<NodeId>, Option<S>) {
        (self.cleared, self.session)
    }
}
