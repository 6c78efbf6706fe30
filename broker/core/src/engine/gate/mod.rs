//! The engine's side of the [gate](crate::gate): what it asks, and what it does with the answer.

mod client;
mod due;
mod turns;

use std::collections::VecDeque;

use broker_admin_api::TraceVerdict;
use broker_policy::realm::name_of;

pub(super) use turns::PASS_STEPS_MAX;

use super::{DropReason, Engine};
use crate::codec::packet::Publish;
use crate::connection::ConnectionSlot;
use crate::feed::Stamp;
use crate::gate::{Arrival, Decision, Failure, Gate, Memory, Purpose};
use crate::hooks::Hooks;
use crate::router::{Author, Message, RouteChecks};
use crate::types::{ConnectionId, Millis};

/// An engine's gate, and those who use it. It holds no memory until a message is checked.
#[derive(Debug, Default)]
pub(super) struct Gating {
    pub(super) gate: Option<Box<dyn Gate>>,
    pub(super) hooks: Option<Box<dyn Hooks>>,
    /// By the slot of the connection.
    visitors: Vec<Visitor>,
    /// The gate's work since the last round of turns.
    pub(super) steps: u64,
    /// Connections whose next PUBLISH waits for its turn, each once.
    waiting: VecDeque<ConnectionId>,
    /// When the first of them began to wait.
    since: Millis,
    /// Whether the present packet has waited already, and so waits no more.
    pub(super) has_waited: bool,
    /// Wills and delayed messages that wait for extensions.
    due: due::Line,
}

/// A connection that has published to a checked topic, or that extensions remember.
#[derive(Debug, Default)]
struct Visitor {
    memory: Memory,
    hooks_memory: Memory,
}

impl Engine {
    /// From now on every message that enters here passes this gate.
    pub fn set_gate(&mut self, gate: Option<Box<dyn Gate>>) {
        self.gating.gate = gate;
        self.router.forget_checks();
    }

    /// What the gate would do with a message. Nothing is counted. `None`: it passes as it is.
    pub fn try_gate(
        &mut self,
        now: Millis,
        author: Author<'_>,
        publish: &Publish<'_>,
    ) -> Option<Box<Decision>> {
        self.gating.judge_alone(now, author, publish, Purpose::Trial)
    }

    /// Counts a message that nobody gets, and says how a trace shows it. A discarded one is no error.
    fn count_refusal(&mut self, decision: &Decision) -> TraceVerdict {
        match &decision.remark {
            None => self.counters.dropped.count(DropReason::SchemaRefused),
            Some(it) if it.code.is_error() => {
                self.counters.dropped.count(DropReason::ExtensionRefused)
            }
            Some(_) => return TraceVerdict::None,
        }
        TraceVerdict::Refused
    }

    /// Tells rules of failures, and keeps a flagged message for review.
    fn report(&mut self, failures: &[Failure], stamp: &Stamp, publish: Option<&Publish<'_>>) {
        for failure in failures {
            self.deliveries().emit_failure(failure, stamp, publish);
            if let (Some(publish), Some((feed, stamp))) = (publish, failure.review(stamp))
                && self.durable.has_feeds()
            {
                self.proposals().offer_to(Some(&feed), publish, stamp);
            }
        }
    }

    /// A message that the gate has made, as a packet. Its expiry keeps to the configuration's limit.
    pub(super) fn packet_of<'a>(&self, now: Millis, made: &'a Message) -> Option<Publish<'a>> {
        let mut publish = made.publish_at(now)?;
        self.cap_expiry(&mut publish);
        Some(publish)
    }

    /// Applies the configured maximum to a message's expiry interval.
    pub(super) fn cap_expiry(&self, publish: &mut Publish<'_>) {
        if let max @ 1.. = self.config.mqtt.message_expiry_max_seconds {
            let seconds = &mut publish.properties.message_expiry_seconds;
            *seconds = Some(seconds.map_or(max, |seconds| seconds.min(max)));
        }
    }
}

impl Gating {
    /// The extensions, with what they remember of the connection in this slot.
    #[inline]
    pub(super) fn hooks_with(
        &mut self,
        slot: Option<ConnectionSlot>,
    ) -> (Option<&mut Box<dyn Hooks>>, Option<&mut Memory>) {
        (self.hooks.as_mut(), slot.map(|slot| &mut visitor(&mut self.visitors, slot).hooks_memory))
    }

    /// Forgets a connection that ends.
    pub(super) fn forget(&mut self, slot: ConnectionSlot) {
        self.visitors.get_mut(slot as usize).map(std::mem::take);
    }

    /// What is to be checked on a topic.
    fn checks(&self, topic: &str) -> RouteChecks {
        let checks = self.gate.as_ref().and_then(|gate| gate.checks(topic));
        match (checks, self.hooks.as_ref().is_some_and(|hooks| hooks.sees(topic))) {
            (None, false) => RouteChecks::None,
            (checks, is_hooked) => RouteChecks::Some(checks, is_hooked),
        }
    }

    /// Judges a message that comes without a connection.
    fn judge_alone(
        &mut self,
        now: Millis,
        Author { client_id, username }: Author<'_>,
        publish: &Publish<'_>,
        purpose: Purpose,
    ) -> Option<Box<Decision>> {
        let gate = self.gate.as_mut()?;
        let checks = gate.checks(publish.topic)?;
        let username = name_of(username);
        let arrival = Arrival { publish, client_id, username, address: None, now, purpose };
        let passage = gate.judge(&checks, &arrival, None);
        self.steps += passage.steps;
        passage.decision
    }
}

fn visitor(visitors: &mut Vec<Visitor>, slot: u32) -> &mut Visitor {
    let slot = slot as usize;
    if visitors.len() <= slot {
        visitors.resize_with(slot + 1, Visitor::default);
    }
    &mut visitors[slot]
}
