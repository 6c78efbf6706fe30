//! Fetches the backlog of messages that reach a session's previous owner during a handover.

use std::collections::{BTreeMap, VecDeque};

use broker_core::client_id_claims::Claim;
use broker_core::session::HandoverItem;
use broker_core::types::{Millis, NodeId};

use super::super::counters::HubCounters;
use super::super::wire::{BacklogFrame, PeerMessage, RESTS_LEVEL};
use super::Core;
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
    earlier: BTreeMap<Claim, BacklogHolder>,
    /// Expiry times of those entries, in order.
    forgotten: VecDeque<(Millis, Claim)>,
    /// Outstanding requests.
    asking: BTreeMap<Claim, BacklogRequest>,
}

/// A pending request for a session's backlog.
#[derive(Debug)]
struct BacklogRequest {
    asker: BacklogHolder,
    /// The previous owner, if known.
    asked: Option<BacklogHolder>,
    /// The request's deadline.
    due: Millis,
}

impl Backlogs {
    /// Records that a session was taken from `holder`.
    pub(super) fn note(&mut self, now: Millis, claim: Claim, holder: BacklogHolder) {
        while let Some((_, old)) = self.forgotten.pop_front_if(|(due, _)| *due <= now) {
            self.earlier.remove(&old);
        }
        self.earlier.insert(claim, holder);
        self.forgotten.push_back((now.plus(REMEMBER_MILLIS), claim));
    }

    /// Registers a request and returns the previous owner.
    fn ask(&mut self, now: Millis, claim: Claim, asker: BacklogHolder) -> Option<BacklogHolder> {
        let asked = self.earlier.remove(&claim);
        self.asking.insert(claim, BacklogRequest { asker, asked, due: now.plus(FETCH_MILLIS_MAX) });
        asked
    }

    fn answered(&mut self, claim: Claim) -> Option<BacklogHolder> {
        self.asking.remove(&claim).map(|question| question.asker)
    }

    pub(super) fn next_timeout(&self) -> Option<Millis> {
        self.asking.values().map(|question| question.due).min()
    }

    /// Returns the claims whose requests match a predicate.
    fn asking(&self, is_meant: impl Fn(&BacklogRequest) -> bool) -> Vec<Claim> {
        let meant = self.asking.iter().filter(|(_, question)| is_meant(question));
        meant.map(|(claim, _)| *claim).collect()
    }
}

impl<E: Environment> Core<E> {
    /// Requests the backlog from a session's previous owner.
    pub(super) fn fetch_rest(&mut self, now: Millis, claim: Claim, asker: BacklogHolder) {
        match self.rests.ask(now, claim, asker) {
            Some(BacklogHolder::Worker(worker)) => {
                self.answer(worker, ToWorker::GiveRest { claim })
            }
            Some(BacklogHolder::Node(node)) if self.carrier.knows(node, RESTS_LEVEL) => {
                self.to_peer(node, &PeerMessage::Rest(BacklogFrame::Fetch { claim }));
            }
            // Older brokers keep no backlog.
            Some(BacklogHolder::Node(_)) => {
                self.give_up_rest(
                    claim,
                    "the previous broker is unreachable or runs an older version",
                );
            }
            None => self.give_up_rest(claim, "the previous owner is no longer known"),
        }
    }

    /// Resumes a session without its backlog. The number of lost messages is unknown.
    fn give_up_rest(&mut self, claim: Claim, reason: &str) {
        HubCounters::add(&self.counters.handovers_incomplete, 1);
        // The rate limit reads the real clock, which simulations without logging must avoid.
        if tracing::enabled!(tracing::Level::WARN) && INCOMPLETE.allows_one() {
            let from = self.rests.asking.get(&claim).and_then(|question| question.asked);
            tracing::warn!(
                from = from.map(tracing::field::debug),
                reason,
                "a moved session may have lost messages that were published during the move"
            );
        }
        self.rest_came(claim, None);
    }

    /// Handles a backlog response.
    pub(super) fn rest_came(&mut self, claim: Claim, messages: Option<Vec<HandoverItem>>) {
        match self.rests.answered(claim) {
            Some(BacklogHolder::Worker(worker)) => {
                self.answer(worker, ToWorker::RestFetched { claim, messages });
            }
            Some(BacklogHolder::Node(node)) => {
                // An empty response would claim to be complete, so let the peer time out.
                let Some(messages) = messages else { return };
                self.to_peer(node, &PeerMessage::Rest(BacklogFrame::Fetched { claim, messages }));
            }
            None => {}
        }
    }

    /// Abandons the requests that have timed out.
    pub(in crate::hub) fn give_up_rests(&mut self, now: Millis) {
        for claim in self.rests.asking(|question| question.due <= now) {
            self.give_up_rest(claim, "request timed out");
        }
    }

    /// Abandons the requests to an unreachable node.
    pub(super) fn give_up_rests_of(&mut self, node: NodeId) {
        for claim in self.rests.asking(|question| question.asked == Some(BacklogHolder::Node(node)))
        {
            self.give_up_rest(claim, "the link to the previous broker closed");
        }
    }
}
