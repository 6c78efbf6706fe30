//! What comes for a session while it moves, from where it was to where it is now.

use std::collections::{BTreeMap, VecDeque};

use broker_core::claim::Claim;
use broker_core::session::RestMessage;
use broker_core::types::{Millis, NodeId};

use super::super::counters::HubCounters;
use super::super::wire::{PeerMessage, RESTS_LEVEL, RestFrame};
use super::Core;
use crate::Environment;
use crate::threads::{ToWorker, WorkerId};
use broker_process::telemetry::LineLimit;

static INCOMPLETE: LineLimit = LineLimit::new("more moved sessions may have lost messages");

/// How long it is remembered where a session was taken from, in milliseconds.
const REMEMBER_MILLIS: u64 = 10_000;

/// Longest wait for an answer, in milliseconds: the client's CONNACK waits as well. A node whose link
/// ends is not waited for.
const FETCH_MILLIS_MAX: u64 = 3_000;

/// A worker of this node, or another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestHolder {
    Worker(WorkerId),
    Node(NodeId),
}

/// Sessions that have moved of late, by the claim that they were taken under.
#[derive(Debug, Default)]
pub(super) struct Rests {
    /// Who had them.
    earlier: BTreeMap<Claim, RestHolder>,
    /// When that is forgotten, in order.
    forgotten: VecDeque<(Millis, Claim)>,
    /// Questions that have no answer yet.
    asking: BTreeMap<Claim, Question>,
}

/// Somebody waits for what came for a session elsewhere.
#[derive(Debug)]
struct Question {
    asker: RestHolder,
    /// Who is to answer, if it is known.
    asked: Option<RestHolder>,
    /// Until when it is waited for.
    due: Millis,
}

impl Rests {
    /// A session is taken from `holder`.
    pub(super) fn note(&mut self, now: Millis, claim: Claim, holder: RestHolder) {
        while let Some((_, old)) = self.forgotten.pop_front_if(|(due, _)| *due <= now) {
            self.earlier.remove(&old);
        }
        self.earlier.insert(claim, holder);
        self.forgotten.push_back((now.plus(REMEMBER_MILLIS), claim));
    }

    /// Somebody asks; gives who has to answer.
    fn ask(&mut self, now: Millis, claim: Claim, asker: RestHolder) -> Option<RestHolder> {
        let asked = self.earlier.remove(&claim);
        self.asking.insert(claim, Question { asker, asked, due: now.plus(FETCH_MILLIS_MAX) });
        asked
    }

    fn answered(&mut self, claim: Claim) -> Option<RestHolder> {
        self.asking.remove(&claim).map(|question| question.asker)
    }

    pub(super) fn next_timeout(&self) -> Option<Millis> {
        self.asking.values().map(|question| question.due).min()
    }

    /// Claims whose questions are of a sort.
    fn asking(&self, is_meant: impl Fn(&Question) -> bool) -> Vec<Claim> {
        let meant = self.asking.iter().filter(|(_, question)| is_meant(question));
        meant.map(|(claim, _)| *claim).collect()
    }
}

impl<E: Environment> Core<E> {
    /// Asks for what came to where a session was.
    pub(super) fn fetch_rest(&mut self, now: Millis, claim: Claim, asker: RestHolder) {
        match self.rests.ask(now, claim, asker) {
            Some(RestHolder::Worker(worker)) => self.answer(worker, ToWorker::GiveRest { claim }),
            Some(RestHolder::Node(node)) if self.carrier.knows(node, RESTS_LEVEL) => {
                self.to_peer(node, &PeerMessage::Rest(RestFrame::Fetch { claim }));
            }
            // A broker of an earlier version keeps nothing.
            Some(RestHolder::Node(_)) => {
                self.give_up_rest(claim, "the previous broker has no link or an earlier version");
            }
            None => self.give_up_rest(claim, "the previous place is no longer known"),
        }
    }

    /// Lets a session continue without its rest. The number of lost messages is unknown.
    fn give_up_rest(&mut self, claim: Claim, reason: &str) {
        HubCounters::add(&self.counters.handovers_incomplete, 1);
        // The limit reads the real clock, which a simulation without a log must not depend on.
        if tracing::enabled!(tracing::Level::WARN) && INCOMPLETE.allows_one() {
            let from = self.rests.asking.get(&claim).and_then(|question| question.asked);
            tracing::warn!(
                from = from.map(tracing::field::debug),
                reason,
                "a moved session may have lost messages that were published during the move"
            );
        }
        self.rest_came(claim, Vec::new());
    }

    /// The answer has come.
    pub(super) fn rest_came(&mut self, claim: Claim, messages: Vec<RestMessage>) {
        match self.rests.answered(claim) {
            Some(RestHolder::Worker(worker)) => {
                self.answer(worker, ToWorker::RestFetched { claim, messages });
            }
            Some(RestHolder::Node(node)) => {
                self.to_peer(node, &PeerMessage::Rest(RestFrame::Fetched { claim, messages }));
            }
            None => {}
        }
    }

    /// Goes on without answers that have not come in time.
    pub(in crate::hub) fn give_up_rests(&mut self, now: Millis) {
        for claim in self.rests.asking(|question| question.due <= now) {
            self.give_up_rest(claim, "no answer in time");
        }
    }

    /// Goes on without the answers of a node that can't be reached.
    pub(super) fn give_up_rests_of(&mut self, node: NodeId) {
        for claim in self.rests.asking(|question| question.asked == Some(RestHolder::Node(node))) {
            self.give_up_rest(claim, "the link to the previous broker ended");
        }
    }
}
