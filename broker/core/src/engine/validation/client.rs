//! Validates client publishes, and runs connection-level checks on disconnect.

use broker_admin_api::{ClientEventKind, TraceVerdict};
use broker_policy::realm::login_name;

use super::loss_of;
use super::publisher_state;
use crate::codec::ReasonCode;
use crate::codec::packet::{Disconnect, Packet, Publish};
use crate::connection::{ConnectionSlot, PauseReason, slot_of};
use crate::engine::Engine;
use crate::engine::close::WillAction;
use crate::engine::delayed::may_delay;
use crate::engine::events::disconnect_reason;
use crate::engine::losses::Lost;
use crate::engine::publish::{AdmitResult as Admitted, Outcome};
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Validation;
use crate::hooks::{HookEvent, HookResult, Ticket};
use crate::router::{Author, Route, RouteChecks};
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};
use crate::validation::{Checks, Decision, MessageAction, Purpose, ValidationInput};

impl Engine {
    /// Applies a validation decision. `None`: the message is rejected and the publisher notified.
    #[inline(never)]
    pub(in crate::engine) fn apply_decision(
        &mut self,
        now: Millis,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        decision: Box<Decision>,
    ) -> Option<Outcome> {
        let Some(validated) =
            self.validation().validated_message(now, id, session, publish, &decision)
        else {
            self.reject_by_decision(now, id, session, publish, &decision);
            return None;
        };
        let route = self.router.take_route(validated.topic, &self.sessions);
        let outcome =
            self.route_publish(now, session, &validated, route, validated.topic == publish.topic);
        self.publish_copies(now, session, &decision);
        self.deliveries().record_accepted(now, session, publish);
        // Rules must not see what a hook has removed.
        self.deliveries().record_publish(now, session, &validated, outcome.verdict());
        Some(outcome)
    }

    fn publish_copies(&mut self, now: Millis, session: SessionSlot, decision: &Decision) {
        if let Some(client) = self.sessions.get(session).filter(|_| !decision.extras.is_empty()) {
            let (client_id, username) =
                (client.client_id.clone(), client.identity.username.clone());
            let author = Author { client_id: client_id.as_str(), username: username.as_deref() };
            self.publish_additional(now, &decision.extras, author);
        }
    }

    /// Rejects a message, and notifies or disconnects its publisher.
    pub(in crate::engine) fn reject_by_decision(
        &mut self,
        now: Millis,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        decision: &Decision,
    ) {
        if decision.action == MessageAction::Retry {
            self.publish_copies(now, session, decision);
        }
        let (mut code, reason) = (decision.code(), decision.reason());
        // Over HTTP, this code would ask the caller to repeat a final rejection.
        if code == ReasonCode::ImplementationSpecificError
            && decision.is_refusal()
            && self.callers.contains_key(&id)
        {
            code = ReasonCode::NotAuthorized;
        }
        let (loss, verdict) = loss_of(decision);
        self.outputs().tap(|tap| tap.trace_unrouted(session, publish, verdict, reason.redacted()));
        let shown = decision.for_events(now, publish);
        let lost = if code.is_error() {
            Lost::Inbound(&shown, code)
        } else {
            Lost::Other(Some(publish.topic))
        };
        self.deliveries().record_loss(now, session, loss, lost, &reason.to_string());
        if let Some(connection) = self.connections.get_mut(id) {
            connection.counts.rejected = connection.counts.rejected.saturating_add(1);
        }

        self.connections.record_refusal(slot_of(id), code);
        // In MQTT 3, only a disconnect makes the client resend.
        let needs_resend = decision.action == MessageAction::Retry
            && publish.packet_id.is_some()
            && !self.connections.version(slot_of(id)).is_v5();
        // Over HTTP, a disconnect would fail the other lines of a batch.
        let disconnects =
            decision.action == MessageAction::Disconnect && !self.callers.contains_key(&id);
        if !disconnects && !needs_resend {
            return self.acknowledgements().reject_invalid(
                id,
                session,
                publish,
                (code, reason.reveal().into()),
            );
        }
        if self.connections.version(slot_of(id)).is_v5() {
            let packet = Packet::Disconnect(Disconnect::new(code));
            self.outputs().send_reason(slot_of(id), packet, reason.reveal());
        }
        self.events().add_to_timeline(now, id, ClientEventKind::Disconnected, reason.to_string());
        self.outputs().tap(move |tap| tap.trace_broker_close(id, Some(code.into())));
        self.report_disconnect(now, id, || disconnect_reason(Some(code.into())));
        self.close_silently(now, id, WillAction::Published);
    }
}

impl Validation<'_> {
    /// Admits a message whose route may require validation.
    #[inline(never)]
    pub(in crate::engine) fn admit_with_validation(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        session: SessionSlot,
        publish: &Publish<'_>,
        mut route: Box<Route>,
    ) -> Handled<Admitted> {
        if matches!(route.checks, RouteChecks::Unknown) {
            route.checks = self.validation.checks_for(&route.topic);
        }
        let RouteChecks::Some(checks, is_hooked) = &route.checks else {
            return Ok(Admitted::Accept(route));
        };
        let decided =
            self.run_schemas_and_hooks(now, (slot, session), publish, checks.as_ref(), *is_hooked);
        let Some(decided) = decided.transpose() else { return Ok(Admitted::Accept(route)) };
        self.router.put_route(route);
        decided
            .map(Admitted::Decided)
            .inspect_err(|_| self.outputs().uncount_publish(slot, publish))
    }

    /// Runs the schemas and then the extension hooks, once each even if the packet is retried.
    #[inline]
    fn run_schemas_and_hooks(
        &mut self,
        now: Millis,
        (slot, session): (ConnectionSlot, SessionSlot),
        publish: &Publish<'_>,
        checks: Option<&Checks>,
        is_hooked: bool,
    ) -> Handled<Option<Box<Decision>>> {
        if self.validation.has_waited
            && let Some(client) = self.connections.hooks_mut(slot)
            && let Some(hook_result) = client.hook_results.pop()
        {
            let decision = client.decision.take();
            return Ok(self.finalize_validation(now, session, publish, decision, hook_result));
        }
        self.check_validation_budget(now, slot)?;
        let decision = checks
            .and_then(|it| self.evaluate_schemas(now, session, publish, it, Purpose::Publish));
        if decision.is_none() && !is_hooked {
            return Ok(None);
        }
        let call_hooks = |validated: &Publish<'_>| {
            self.call_hooks(now, slot, Ticket::Packet, HookEvent::Publish(validated))
        };
        match Decision::with_validated(decision.as_deref(), now, publish, call_hooks)
            .unwrap_or(Some(HookResult::Pass))
        {
            Some(HookResult::Pass) if decision.is_none() => Ok(None),
            Some(hook_result) => {
                Ok(self.finalize_validation(now, session, publish, decision, hook_result))
            }
            None => {
                self.connections.client_hooks(slot).decision = decision;
                Err(Interrupt::Blocked(PauseReason::Extension))
            }
        }
    }

    /// Admits a `$delayed` message. A rejection is reported to the publisher now; all other results
    /// are determined when the message is due.
    #[cold]
    pub(in crate::engine) fn admit_delayed(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        session: SessionSlot,
        publish: &Publish<'_>,
    ) -> Handled<Admitted> {
        if let (Some(validator), Some(client)) =
            (&self.validation.validator, self.sessions.get(session))
            && let Some((seconds, topic)) = self.config.parse_delay(publish.topic)
            && may_delay(&client.authorizer, seconds, &Publish { topic: &topic, ..*publish })
            && let Some(checks) = validator.checks(&topic)
        {
            self.check_validation_budget(now, slot)
                .inspect_err(|_| self.outputs().uncount_publish(slot, publish))?;
            let real = Publish { topic: &topic, ..*publish };
            let decision = self.evaluate_schemas(now, session, &real, &checks, Purpose::Delay);
            if let Some(decision) = decision.filter(|decision| decision.is_refusal()) {
                self.report_client_failures(now, session, &decision, &real);
                return Ok(Admitted::Decided(decision));
            }
        }
        Ok(Admitted::Delay)
    }

    #[inline]
    fn evaluate_schemas(
        &mut self,
        now: Millis,
        session: SessionSlot,
        publish: &Publish<'_>,
        checks: &Checks,
        purpose: Purpose,
    ) -> Option<Box<Decision>> {
        let validator = self.validation.validator.as_mut()?;
        let Author { client_id, username } = self.sessions.author(session)?;
        let slot = self.sessions.get(session)?.connection;
        let connection = slot.and_then(|slot| self.connections.at(slot));
        let address = connection.and_then(|connection| self.connections.address(connection.id));
        let (username, date) = (login_name(username), self.durable.date(now));
        let input = ValidationInput { publish, client_id, username, address, now, date, purpose };
        let mut memory =
            slot.map(|slot| &mut publisher_state(&mut self.validation.publishers, slot).memory);
        if let Some(memory @ Some(_)) = memory.as_deref_mut()
            && let Some(flow) = slot.and_then(|slot| self.connections.at_mut(slot)?.flow.as_mut())
            && std::mem::take(&mut flow.expects_retry)
        {
            validator.retract(memory);
        }
        let evaluation = validator.evaluate(checks, &input, memory);
        self.validation.steps += evaluation.steps;
        evaluation.decision
    }

    /// Applies the hook result to the schemas' decision, and reports their failures.
    fn finalize_validation(
        &mut self,
        now: Millis,
        session: SessionSlot,
        publish: &Publish<'_>,
        decision: Option<Box<Decision>>,
        hook_result: HookResult,
    ) -> Option<Box<Decision>> {
        let author =
            self.sessions.author(session).unwrap_or(Author { client_id: "", username: None });
        let input = ValidationInput::of(now, self.durable.date(now), author, publish);
        let decision = Decision::with_hook_result(
            decision,
            hook_result,
            &input,
            self.validation.validator.as_mut(),
        )?;
        self.report_client_failures(now, session, &decision, publish);
        Some(decision)
    }

    fn report_client_failures(
        &mut self,
        now: Millis,
        session: SessionSlot,
        decision: &Decision,
        publish: &Publish<'_>,
    ) {
        if !decision.failures.is_empty() && self.durable.has_feeds() {
            let stamp = self.feeds().origin_stamp(now, session);
            self.report_failures(now, decision, &stamp, publish);
            self.feeds().propose_client_events(session);
        }
    }

    /// The message to route after validation. `None`: see [`Engine::reject_by_decision`].
    pub(in crate::engine) fn validated_message<'a>(
        &mut self,
        now: Millis,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'a>,
        decision: &'a Decision,
    ) -> Option<Publish<'a>> {
        let validated = match &decision.action {
            MessageAction::Pass => Some(*publish),
            MessageAction::Changed(validated) => self.config.as_packet(now, validated),
            MessageAction::Refuse | MessageAction::Disconnect | MessageAction::Retry => None,
        };
        // The transformation of the next message may read a retained copy.
        if !decision.extras.is_empty()
            && self.durable.store().is_some()
            && let Some(flow) = self.connections.flow(id)
        {
            flow.needs_barrier = true;
        }
        let validated = validated?;
        if decision.action != MessageAction::Pass {
            let why = || decision.describe(publish.topic);
            self.outputs().tap(|tap| {
                tap.trace_unrouted(session, publish, TraceVerdict::None, why().redacted())
            });
        }
        // The transformed message keeps the original's QoS and packet ID.
        Some(Publish { qos: publish.qos, packet_id: publish.packet_id, ..validated })
    }

    /// Runs the connection-level checks on disconnect, and drops the validation state.
    #[inline]
    pub(in crate::engine) fn validate_end(
        &mut self,
        now: Millis,
        id: ConnectionId,
        of: SessionSlot,
    ) {
        if let Some(publisher) = self.validation.publishers.get_mut(slot_of(id) as usize)
            && let memory @ Some(_) = std::mem::take(publisher).memory
            && let (Some(validator), Some(session)) =
                (&mut self.validation.validator, self.sessions.get(of))
        {
            let failures =
                validator.part(self.durable.date(now), session.client_id.as_str(), memory);
            if !failures.is_empty() {
                let stamp = self.feeds().origin_stamp(now, of);
                failures.iter().for_each(|it| self.durable.emit_schema_failure(it, &stamp, None));
            }
        }
    }
}
