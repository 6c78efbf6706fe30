//! Fetches the backlog of messages that reach a session's previous owner during a handover.

use std::collections::{BTreeMap, VecDeque};

use broker_core::client_id_claims::Claim;
use broker_core::session::HandoverItem;
use broker_core::types::{Millis, NodeId};

use super::super::counters::HubCounters;
use super::super::wire::{BacklogFrame, PeerMessage};
use super::HubState;
use crate::Environment;
use crate::inter_thread::{ToWorker, WorkerId};
use broker_process::logging::LogRateLimit;

static INCOMPLETE: LogRateLimit = LogRateLimit::new("more moved sessions may have lost messages");

/// How long a session's previous owner is remembered, in milliseconds.
const REMEMBER_MILLIS: u64 = 10_000;

/// Fetch timeout in milliseconds. The fetch delays CONNACK, and ends early if the link closes.
const FETCH_MILLIS_MAX: u64 = 3_000;

/// A worker of this node, or another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BacklogHolder {
    Worker(WorkerId),
    Node(NodeId),
}

/// Recently moved sessions, keyed by the claim that took them over.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    /// Their previous owners.
    previous_owners: BTreeMap<Claim, BacklogHolder>,
    /// Expiry times of those entries, in order.
    expiries: VecDeque<(Millis, Claim)>,
    /// Outstanding requests.
    requests: BTreeMap<Claim, BacklogRequest>,
}

/// A pending request for a session's backlog.
#[derive(Debug)]
struct BacklogRequest {
    requester: BacklogHolder,
    /// The previous owner, if known.
    previous_owner: Option<BacklogHolder>,
    /// The request's deadline.
    deadline: Millis,
}

impl Backlogs {
    /// Records that a session was taken from `holder`.
    pub(super) fn add_previous(&mut self, now: Millis, claim: Claim, holder: BacklogHolder) {
        while let Some((_, old)) = self.expiries.pop_front_if(|(due, _)| *due <= now) {
            self.previous_owners.remove(&old);
        }
        self.previous_owners.insert(claim, holder);
        self.expiries.push_back((now.plus(REMEMBER_MILLIS), claim));
    }

    /// Registers a request and returns the previous owner.
    fn start_request(
        &mut self,
        now: Millis,
        claim: Claim,
        requester: BacklogHolder,
    ) -> Option<BacklogHolder> {
        let previous_owner = self.previous_owners.remove(&claim);
        self.requests.insert(
            claim,
            BacklogRequest { requester, previous_owner, deadline: now.plus(FETCH_MILLIS_MAX) },
        );
        previous_owner
    }

    fn finish_request(&mut self, claim: Claim) -> Option<BacklogHolder> {
        self.requests.remove(&claim).map(|question| question.requester)
    }

    pub(super) fn next_timeout(&self) -> Option<Millis> {
        self.requests.values().map(|question| question.deadline).min()
    }

    /// Returns the claims whose requests match a predicate.
    fn matching_requests(&self, is_meant: impl Fn(&BacklogRequest) -> bool) -> Vec<Claim> {
        let meant = self.requests.iter().filter(|(_, question)| is_meant(question));
        meant.map(|(claim, _)| *claim).collect()
    }
}

impl<E: Environment> HubState<E> {
    /// Requests the backlog from a session's previous owner.
    pub(super) fn fetch_backlog(&mut self, now: Millis, claim: Claim, asker: BacklogHolder) {
        match self.backlogs.start_request(now, claim, asker) {
            Some(BacklogHolder::Worker(worker)) => {
                self.reply_to_worker(worker, ToWorker::RequestRemainder { claim })
            }
            Some(BacklogHolder::Node(node)) if self.linked.contains(&node) => {
                self.send_to_peer(node, &PeerMessage::Remainder(BacklogFrame::Fetch { claim }));
            }
            Some(BacklogHolder::Node(_)) => {
                self.abandon_backlog(claim, "the previous broker is unreachable");
            }
            None => self.abandon_backlog(claim, "the previous owner is no longer known"),
        }
    }

    /// Resumes a session without its backlog. The number of lost messages is unknown.
    fn abandon_backlog(&mut self, claim: Claim, reason: &str) {
        HubCounters::add(&self.counters.handovers_incomplete, 1);
        // The rate limit reads the real clock, which simulations without logging must avoid.
        if tracing::enabled!(tracing::Level::WARN) && INCOMPLETE.allows_line() {
            let from =
                self.backlogs.requests.get(&claim).and_then(|question| question.previous_owner);
            tracing::warn!(
                from = from.map(tracing::field::debug),
                reason,
                "a moved session may have lost messages that were published during the move"
            );
        }
        self.on_backlog_response(claim, None);
    }

    /// Handles a backlog response.
    pub(super) fn on_backlog_response(
        &mut self,
        claim: Claim,
        messages: Option<Vec<HandoverItem>>,
    ) {
        match self.backlogs.finish_request(claim) {
            Some(BacklogHolder::Worker(worker)) => {
                self.reply_to_worker(worker, ToWorker::RemainderFetched { claim, messages });
            }
            Some(BacklogHolder::Node(node)) => {
                // An empty response would claim to be complete, so let the peer time out.
                let Some(messages) = messages else { return };
                self.send_to_peer(
                    node,
                    &PeerMessage::Remainder(BacklogFrame::Fetched { claim, messages }),
                );
            }
            None => {}
        }
    }

    /// Abandons the requests that have timed out.
    pub(in crate::hub) fn expire_backlog_requests(&mut self, now: Millis) {
        for claim in self.backlogs.matching_requests(|question| question.deadline <= now) {
            self.abandon_backlog(claim, "request timed out");
        }
    }

    /// Abandons the requests to an unreachable node.
    pub(super) fn abandon_backlogs_from(&mut self, node: NodeId) {
        for claim in self.backlogs.matching_requests(|question| {
            question.previous_owner == Some(BacklogHolder::Node(node))
        }) {
            self.abandon_backlog(claim, "the link to the previous broker closed");
        }
    }
}
