//! Handles inbound PUBLISH in three steps: [`admit`] checks the message, [`route`] delivers it to
//! subscribers, and [`acknowledge`] responds to the publisher.

mod acknowledge;
mod admit;
mod control_commands;
mod http;
mod route;

pub(super) use admit::{AdmitResult, broker_publish, expiry, may_publish};
pub(super) use route::{Publisher, Scope};

use broker_admin_api::TraceVerdict;
use broker_config::OnDenial;

use super::{Engine, Profile, ProposalId};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{Connection, ConnectionSlot, Connections, slot_of};
use crate::engine::receive::Handled;
use crate::router::hash_topic;
use crate::types::{ConnectionId, Millis, QoS};

/// The topic prefix of broker commands. Client messages to it are never routed.
pub(super) const CONTROL_PREFIX: &str = "$CONTROL";

/// The reason code for a PUBLISH, and the commit that its acknowledgement waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    pub(in crate::engine) reason_code: ReasonCode,
    /// The message's Raft proposal, if any.
    proposal: Option<ProposalId>,
    /// Whether the acknowledgement waits for the proposal.
    is_awaited: bool,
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

    /// The totals of forwarded messages and proposed bytes.
    const fn traffic_totals(&self) -> (u64, u64) {
        (self.counters.forwards_sent, self.durable.backlog.position())
    }

    /// Attributes to a connection what was forwarded and proposed since [`Self::traffic_totals`].
    #[inline(always)]
    fn attribute_traffic(
        &mut self,
        id: ConnectionId,
        (forwards, position): (u64, u64),
        topic_hash: u64,
        qos: QoS,
    ) {
        if self.counters.forwards_sent != forwards {
            self.record_forwarded(id, topic_hash, qos);
        }
        if self.durable.backlog.position() != position {
            self.record_proposed(id, topic_hash, qos);
            self.charge_log(id, position);
        }
    }

    fn process_publish(&mut self, now: Millis, id: ConnectionId, publish: &Publish<'_>) -> Handled {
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
            || self.durable.backlog.is_full()
            || publish.qos != QoS::AtMostOnce && self.may_await_subscribers(now, is_v5))
            && let Err(blocked) = self.check_flow_control(now, id, publish)
        {
            self.connections.at_mut(slot).into_iter().for_each(|it| it.counts.received -= 1);
            return Err(blocked);
        }
        // Mosquitto sends a message on after PUBREL, so a client that receives its own expects PUBREC first.
        let is_pubrec_first =
            publish.qos == QoS::ExactlyOnce && self.config.mqtt.profile == Profile::Mosquitto;
        let before = is_pubrec_first.then(|| self.connections.output_bytes(slot));
        let mut is_reported = false;
        let outcome = match self.admit_publish(now, slot, session, publish)? {
            AdmitResult::Accept(route) => {
                let (marks, topic_hash) = (self.traffic_totals(), route.hash);
                let outcome = self.route_publish(now, session, publish, route, true);
                self.attribute_traffic(id, marks, topic_hash, publish.qos);
                outcome
            }
            AdmitResult::Decided(decision) => {
                let marks = self.traffic_totals();
                let outcome = self.apply_decision(now, id, session, publish, decision);
                self.attribute_traffic(id, marks, hash_topic(publish.topic), publish.qos);
                let Some(outcome) = outcome else { return Ok(()) };
                is_reported = true;
                outcome
            }
            AdmitResult::Delay => {
                let marks = self.traffic_totals();
                let (reason_code, proposal) = self.delays().delay_publish(now, session, publish);
                self.attribute_traffic(id, marks, hash_topic(publish.topic), publish.qos);
                Outcome { reason_code, proposal, is_awaited: true }
            }
            AdmitResult::Answer(reason_code) => {
                Outcome { reason_code, proposal: None, is_awaited: true }
            }
            AdmitResult::Repeated(packet_id) => {
                let why = "a duplicate, so it is not published again";
                self.outputs()
                    .tap(move |tap| tap.trace_unrouted(session, publish, TraceVerdict::None, why));
                self.outputs().resend_pubrec(slot, packet_id);
                return Ok(());
            }
        };
        if outcome.reason_code != ReasonCode::Success {
            self.outputs()
                .tap(move |tap| tap.trace_undelivered(session, publish, outcome.reason_code));
            if !is_reported {
                self.feeds().emit_dropped(now, session, publish, outcome.reason_code);
                self.disconnect_if_denied(id, outcome.reason_code)?;
            }
        }
        let own_copy = before.map(|before| (before, self.connections.output_bytes(slot)));
        self.acknowledge_publish(id, session, publish, outcome);
        if let Some((before, after)) = own_copy
            && after > before
            && let Some(connection) = self.connections.at_mut(slot)
        {
            connection.output.move_bytes_forward(after, before);
        }
        Ok(())
    }
}

impl Engine {
    /// Applies `mqtt.on_denial` to a rejected PUBLISH. An HTTP caller always gets its response.
    #[cold]
    fn disconnect_if_denied(&self, id: ConnectionId, reason_code: ReasonCode) -> Handled {
        let disconnects = reason_code == ReasonCode::NotAuthorized
            && self.config.mqtt.on_denial != OnDenial::Reject
            && !self.callers.contains_key(&id);
        if disconnects { Err(reason_code.into()) } else { Ok(()) }
    }
}

impl Connections {
    fn output_bytes(&self, slot: ConnectionSlot) -> usize {
        self.at(slot).map_or(0, |connection| connection.output.len())
    }
}
