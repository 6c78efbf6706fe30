//! Calls [message validation](crate::validation) (schemas and extension hooks) and applies the results.

mod budget;
mod client;
mod deferred;

use std::collections::VecDeque;

use broker_admin_api::TraceVerdict;

pub(super) use budget::PASS_STEPS_MAX;

use super::durable::DiskSpace;
use super::split_borrows::Validation;
use super::{Engine, EngineConfig};
use crate::codec::packet::Publish;
use crate::connection::{ConnectionSlot, slot_of};
use crate::feed::Stamp;
use crate::hooks::Hooks;
use crate::loss_reason::LossReason;
use crate::router::{Author, Message, RouteChecks};
use crate::types::{ConnectionId, Millis};
use crate::validation::{Decision, Memory, MessageValidator, Purpose, ValidationInput};

/// An engine's validation state. It allocates nothing until a message is validated.
#[derive(Debug, Default)]
pub(super) struct ValidationState {
    validator: Option<Box<dyn MessageValidator>>,
    hooks: Option<Box<dyn Hooks>>,
    /// Indexed by connection slot.
    publishers: Vec<PublisherState>,
    /// The validation work done since the budget was last reset.
    steps: u64,
    /// Connections whose next PUBLISH waits for validation budget, without duplicates.
    waiting: VecDeque<ConnectionId>,
    /// When the first of them began to wait.
    since: Millis,
    /// Whether the current packet has already waited for budget, and so is exempt.
    pub(super) has_waited: bool,
    /// Wills and delayed messages that wait for extensions.
    deferred: deferred::DeferredQueue,
}

/// The schema and extension state of one connection.
#[derive(Debug, Default)]
struct PublisherState {
    memory: Memory,
    hooks_memory: Memory,
}

impl Engine {
    /// Sets the validator for all messages subsequently published on this engine.
    pub fn set_validator(&mut self, validator: Option<Box<dyn MessageValidator>>) {
        self.validation.validator = validator;
        self.router.invalidate_checks();
    }

    /// Validates a message as a dry run, without counting it. `None`: it passes unchanged.
    pub fn dry_run_validation(
        &mut self,
        now: Millis,
        author: Author<'_>,
        publish: &Publish<'_>,
    ) -> Option<Box<Decision>> {
        self.validation.validate_detached(
            now,
            self.durable.date(now),
            author,
            publish,
            Purpose::DryRun,
        )
    }
}

impl EngineConfig {
    /// Converts a message produced by validation to a packet, with its expiry capped.
    pub(super) fn as_packet<'a>(&self, now: Millis, validated: &'a Message) -> Option<Publish<'a>> {
        let mut publish = validated.to_publish_at(now)?;
        self.cap_expiry(&mut publish);
        Some(publish)
    }

    /// Applies the configured maximum to a message's expiry interval.
    pub(super) fn cap_expiry(&self, publish: &mut Publish<'_>) {
        if let max @ 1.. = self.mqtt.message_expiry_max_seconds {
            let seconds = &mut publish.properties.message_expiry_seconds;
            *seconds = Some(seconds.map_or(max, |seconds| seconds.min(max)));
        }
    }
}

/// The reason and the trace verdict for a rejected message. A discard is not an error.
fn loss_of(decision: &Decision) -> (LossReason, TraceVerdict) {
    match &decision.hook_reason {
        None => (LossReason::SchemaRejected, TraceVerdict::Refused),
        Some(it) if it.code.is_error() => (LossReason::ExtensionRejected, TraceVerdict::Refused),
        Some(_) => (LossReason::ExtensionDiscarded, TraceVerdict::None),
    }
}

impl Validation<'_> {
    /// Emits failure events for rules, and stores a flagged message for review.
    fn report_failures(
        &mut self,
        now: Millis,
        decision: &Decision,
        stamp: &Stamp,
        publish: &Publish<'_>,
    ) {
        for failure in &decision.failures {
            let shown = decision.for_events(now, publish);
            self.durable.emit_schema_failure(failure, stamp, Some(&shown));
            if let Some((feed, stamp)) = failure.review_target(stamp)
                && self.durable.has_feeds()
            {
                self.feeds().propose_to_feed(Some(&feed), publish, stamp, DiskSpace::Unreserved);
            }
        }
    }
}

impl ValidationState {
    /// Returns the hooks and their state for this connection.
    #[inline]
    pub(super) fn hooks_and_state(
        &mut self,
        slot: Option<ConnectionSlot>,
    ) -> (Option<&mut Box<dyn Hooks>>, Option<&mut Memory>) {
        (
            self.hooks.as_mut(),
            slot.map(|slot| &mut publisher_state(&mut self.publishers, slot).hooks_memory),
        )
    }

    /// Replaces the hooks. False if there were none and are none.
    pub(super) fn set_hooks(&mut self, hooks: Option<Box<dyn Hooks>>) -> bool {
        std::mem::replace(&mut self.hooks, hooks).is_some() || self.hooks.is_some()
    }

    /// Whether a schema applies to a topic.
    pub(super) fn has_schema(&self, topic: &str) -> bool {
        self.validator.as_ref().is_some_and(|validator| validator.checks(topic).is_some())
    }

    fn has_publish_hook(&self, topic: &str) -> bool {
        self.hooks.as_ref().is_some_and(|hooks| hooks.sees(topic))
    }

    /// Drops the state of a closing connection.
    pub(super) fn clear_connection(&mut self, id: ConnectionId) {
        self.publishers.get_mut(slot_of(id) as usize).map(std::mem::take);
        self.hooks.iter_mut().for_each(|hooks| _ = hooks.announce(id, false));
    }

    /// Whether a schema or a publish hook applies to a topic.
    pub(super) fn applies_to(&self, topic: &str) -> bool {
        !matches!(self.checks_for(topic), RouteChecks::None)
    }

    /// The checks that apply to a topic.
    fn checks_for(&self, topic: &str) -> RouteChecks {
        let checks = self.validator.as_ref().and_then(|validator| validator.checks(topic));
        match (checks, self.has_publish_hook(topic)) {
            (None, false) => RouteChecks::None,
            (checks, is_hooked) => RouteChecks::Some(checks, is_hooked),
        }
    }

    /// Validates a message that has no connection.
    fn validate_detached(
        &mut self,
        now: Millis,
        date: Millis,
        author: Author<'_>,
        publish: &Publish<'_>,
        purpose: Purpose,
    ) -> Option<Box<Decision>> {
        let validator = self.validator.as_mut()?;
        let checks = validator.checks(publish.topic)?;
        let input = ValidationInput { purpose, ..ValidationInput::of(now, date, author, publish) };
        let evaluation = validator.evaluate(&checks, &input, None);
        self.steps += evaluation.steps;
        evaluation.decision
    }
}

fn publisher_state(publishers: &mut Vec<PublisherState>, slot: u32) -> &mut PublisherState {
    let slot = slot as usize;
    if publishers.len() <= slot {
        publishers.resize_with(slot + 1, PublisherState::default);
    }
    &mut publishers[slot]
}
