//! Handles inbound PUBLISH in three steps: [`admit`] checks the message, [`route`] delivers it to
//! subscribers, and [`acknowledge`] responds to the publisher.

mod acknowledge;
mod admit;
mod control_commands;
mod fan_out;
mod http;
mod route;

pub(super) use admit::{AdmitResult, broker_publish, expiry, may_publish};
pub(super) use route::{Publisher, Scope};

use broker_admin_api::TraceVerdict;
use broker_config::OnDenial;

use super::{Engine, EngineConfig, Profile, ProposalId};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{Connection, ConnectionSlot, Connections, slot_of};
use crate::engine::receive::Handled;
use crate::router::hash_topic;
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis, QoS};

/// The topic prefix of broker commands. Client messages to it are never routed.
pub(super) const CONTROL_PREFIX: &str = "$CONTROL";

/// The reason code for a PUBLISH, and the commit that its acknowledgement waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    pub(in crate::engine) reason_code: ReasonCode,
    /// The Raft proposal that the acknowledgement waits for.
    proposal: Option<ProposalId>,
    /// Whether it waits until the held message has been routed, and has reached the other brokers.
    awaits_barrier: bool,
}

impl Outcome {
    const fn new(reason_code: ReasonCode, proposal: Option<ProposalId>) -> Self {
        Self { reason_code, proposal, awaits_barrier: false }
    }

    /// Its reason code, and whether a commit can still refuse the message.
    pub(in crate::engine) const fn verdict(self) -> (ReasonCode, bool) {
        (self.reason_code, self.proposal.is_some())
    }
}

impl Engine {
    #[inline(always)]
    pub(super) fn handle_publish(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        if !self.callers.is_empty() && self.callers.contains_key(&id) {
            return self.handle_http_publish(now, id, publish);
        }
        let slot = slot_of(id);
        let aliases = self.deliveries().resolve_alias(slot, publish)?;
        let mut own_topic = String::new();
        let result = match self.deliveries().amend_publish(
            slot,
            publish,
            aliases.as_deref(),
            &mut own_topic,
        ) {
            Ok(None) => self.process_publish(now, id, publish),
            Ok(Some(amendment)) => self.process_publish(now, id, &amendment.applied_to(publish)),
            Err(fault) => Err(fault.into()),
        };
        if aliases.is_some()
            && let Some(connection) = self.connections.get_mut(id)
        {
            connection.topic_aliases = aliases;
        }
        result
    }

    fn process_publish(&mut self, now: Millis, id: ConnectionId, publish: &Publish<'_>) -> Handled {
        let slot = slot_of(id);
        let session = self.pass_flow_control(now, id, publish)?;
        // Mosquitto sends a message on after PUBREL, so a client that receives its own expects PUBREC first.
        let is_pubrec_first =
            publish.qos == QoS::ExactlyOnce && self.config.mqtt.profile == Profile::Mosquitto;
        let before = is_pubrec_first.then(|| self.connections.output_bytes(slot));
        let admitted = self.admit_publish(now, slot, session, publish)?;
        let is_reported = matches!(admitted, AdmitResult::Decided(_));
        let Some(outcome) = self.dispatch_publish(now, id, session, publish, admitted) else {
            return Ok(());
        };
        if outcome.reason_code != ReasonCode::Success {
            self.outputs()
                .tap(move |tap| tap.trace_undelivered(session, publish, outcome.reason_code));
        }
        if !is_reported {
            self.deliveries().record_publish(now, session, publish, outcome.verdict());
            if outcome.reason_code == ReasonCode::NotAuthorized {
                self.config.disconnect_if_denied(self.callers.contains_key(&id))?;
            }
        }
        let own_copy = before.map(|before| (before, self.connections.output_bytes(slot)));
        self.acknowledgements().acknowledge_publish(id, session, publish, outcome);
        if let Some((before, after)) = own_copy
            && after > before
            && let Some(connection) = self.connections.at_mut(slot)
        {
            connection.output.move_bytes_forward(after, before);
        }
        Ok(())
    }

    /// Counts a PUBLISH and returns its session, unless order or backpressure block it.
    #[inline(always)]
    fn pass_flow_control(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled<SessionSlot> {
        let slot = slot_of(id);
        let Some(Connection { session: Some(session), counts, flow, version, .. }) =
            self.connections.at_mut(slot)
        else {
            return Err(ReasonCode::ProtocolError.into());
        };
        let session = *session;
        counts.received += 1;
        let (has_flow, is_v5) = (flow.is_some(), version.is_v5());
        if (has_flow
            || publish.retain
            || self.durable.backlog.is_full()
            || publish.qos != QoS::AtMostOnce
                && self.backpressure().may_await_subscribers(now, is_v5))
            && let Err(blocked) = self.check_flow_control(now, id, publish)
        {
            self.connections.at_mut(slot).into_iter().for_each(|it| it.counts.received -= 1);
            return Err(blocked);
        }
        Ok(session)
    }

    /// Acts on the result of admission, and attributes the resulting traffic to the connection.
    /// `None`: the PUBLISH has no acknowledgement to send now.
    #[inline(always)]
    fn dispatch_publish(
        &mut self,
        now: Millis,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        admitted: AdmitResult,
    ) -> Option<Outcome> {
        // A held message is forwarded later.
        let forwards = self.counters.forwards_sent + self.order.held.count();
        let position = self.durable.backlog.position();
        let (topic_hash, outcome) = match admitted {
            AdmitResult::Accept(route) => {
                (route.hash, Some(self.route_publish(now, session, publish, route, true)))
            }
            AdmitResult::Decided(decision) => {
                let outcome = self.apply_decision(now, id, session, publish, decision);
                (hash_topic(publish.topic), outcome)
            }
            AdmitResult::Delay => {
                let (reason_code, proposal) = self.delays().delay_publish(now, session, publish);
                (hash_topic(publish.topic), Some(Outcome::new(reason_code, proposal)))
            }
            AdmitResult::Answer(reason_code) => return Some(Outcome::new(reason_code, None)),
            AdmitResult::Repeated(packet_id) => {
                let why = "a duplicate, so it is not published again";
                self.outputs()
                    .tap(move |tap| tap.trace_unrouted(session, publish, TraceVerdict::None, why));
                self.outputs().resend_pubrec(slot_of(id), packet_id);
                return None;
            }
        };
        if self.counters.forwards_sent + self.order.held.count() != forwards {
            self.sequencing().record_forwarded(id, topic_hash, publish.qos);
        }
        if self.durable.backlog.position() != position {
            self.sequencing().record_proposed(id, topic_hash, publish.qos);
            self.backpressure().charge_log(id, position);
        }
        outcome
    }
}

impl EngineConfig {
    /// Applies `mqtt.on_denial` to a rejected PUBLISH. An HTTP caller always gets its response.
    #[cold]
    fn disconnect_if_denied(&self, is_http: bool) -> Handled {
        let disconnects = self.mqtt.on_denial != OnDenial::Reject && !is_http;
        if disconnects { Err(ReasonCode::NotAuthorized.into()) } else { Ok(()) }
    }
}

impl Connections {
    fn output_bytes(&self, slot: ConnectionSlot) -> usize {
        self.at(slot).map_or(0, |connection| connection.output.len())
    }
}
