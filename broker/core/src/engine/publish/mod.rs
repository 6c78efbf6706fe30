//! Handles inbound PUBLISH in three steps: [`admit`] checks the message, [`route`] delivers it to
//! subscribers, and [`acknowledge`] responds to the publisher.

mod acknowledge;
mod admit;
mod control_commands;
mod http;
mod route;

pub(super) use admit::{AdmitResult, expiry};
pub(super) use route::{Publisher, Scope};

use broker_admin_api::TraceVerdict;

use super::{Engine, Profile, ProposalId};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{Connection, ConnectionSlot, Connections, slot_of};
use crate::engine::receive::Handled;
use crate::types::{ConnectionId, Millis, QoS};

/// The topic prefix of broker commands. Client messages to it are never routed.
pub(super) const CONTROL_PREFIX: &str = "$CONTROL";

/// The reason code for a PUBLISH, and the commit that its acknowledgement waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    reason_code: ReasonCode,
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
            return self.handle_callers_publish(now, id, publish);
        }
        let slot = slot_of(id);
        let aliases = self.deliveries().resolve_alias(slot, publish)?;
        let mut own_topic = String::new();
        let result =
            match self.deliveries().amend(slot, publish, aliases.as_deref(), &mut own_topic) {
                Ok(None) => self.take_publish(now, id, publish),
                Ok(Some(amendment)) => self.take_publish(now, id, &amendment.applied_to(publish)),
                Err(fault) => Err(fault.into()),
            };
        if aliases.is_some()
            && let Some(connection) = self.connections.get_mut(id)
        {
            connection.topic_aliases = aliases;
        }
        result
    }

    fn take_publish(&mut self, now: Millis, id: ConnectionId, publish: &Publish<'_>) -> Handled {
        let slot = slot_of(id);
        let Some(Connection { session: Some(session), counts, .. }) = self.connections.at_mut(slot)
        else {
            return Err(ReasonCode::ProtocolError.into());
        };
        let session = *session;
        counts.received += 1;
        // Mosquitto sends a message on after PUBREL, so a client that receives its own expects PUBREC first.
        let is_pubrec_first =
            publish.qos == QoS::ExactlyOnce && self.config.mqtt.profile == Profile::Mosquitto;
        let before = is_pubrec_first.then(|| self.connections.output_bytes(slot));
        let outcome = match self.admit_publish(now, slot, session, publish)? {
            AdmitResult::Accept(route) => self.route_publish(now, session, publish, route, true),
            AdmitResult::Decided(decision) => {
                let outcome = self.follow_decision(now, id, session, publish, decision);
                let Some(outcome) = outcome else { return Ok(()) };
                outcome
            }
            AdmitResult::Delay => {
                let (reason_code, proposal) = self.delay(now, session, publish);
                Outcome { reason_code, proposal, is_awaited: true }
            }
            AdmitResult::Answer(reason_code) => {
                Outcome { reason_code, proposal: None, is_awaited: true }
            }
            AdmitResult::Repeated(packet_id) => {
                let why = "a duplicate, so it is not published again";
                self.outputs().tap(move |tap| tap.taken(session, publish, TraceVerdict::None, why));
                self.outputs().repeat_pubrec(slot, packet_id);
                return Ok(());
            }
        };
        if outcome.reason_code != ReasonCode::Success {
            self.outputs().tap(move |tap| tap.declined(session, publish, outcome.reason_code));
            self.emit_dropped(now, session, publish, outcome.reason_code);
        }
        let own_copy = before.map(|before| (before, self.connections.output_bytes(slot)));
        self.acknowledge_publish(id, session, publish, outcome);
        if let Some((before, after)) = own_copy
            && after > before
            && let Some(connection) = self.connections.at_mut(slot)
        {
            connection.output.move_up(after, before);
        }
        Ok(())
    }
}

impl Connections {
    fn output_bytes(&self, slot: ConnectionSlot) -> usize {
        self.at(slot).map_or(0, |connection| connection.output.len())
    }
}
