//! Resends an in-memory session's unacknowledged packets, subject to its current permissions.

use broker_policy::Action;

use super::outgoing::Sent;
use super::output_buffers::AckPacket;
use super::split_borrows::Proposals;
use crate::codec::ReasonCode;
use crate::connection::ConnectionSlot;
use crate::session::{Resend, SessionSlot};
use crate::types::Millis;

impl Proposals<'_> {
    /// Sends one PUBLISH or PUBREL again. Spec: MQTT 5.0 section 4.4 [MQTT-4.4.0-1].
    pub(super) fn resend_one(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
    ) -> bool {
        let Some(state) = self.connections.at_mut(connection) else { return false };
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let (is_recheck_due, authorizer) = (session.needs_recheck, &session.authorizer);
        let (denied, mut rewinds) = (&mut self.counters.dropped.receive_denied, Vec::new());
        let resend = session.in_flight.next_resend(state.send_window, |delivery| {
            let topic = delivery.message.topic();
            let is_allowed = match self.readers.may_resend((slot, authorizer), state, delivery) {
                Some(decision) => decision.map_err(|rewind| rewinds.push(rewind)) == Ok(true),
                None => !is_recheck_due || authorizer.allows(Action::Receive, topic),
            };
            if !is_allowed
                || !state.decide_delivery(self.effects, |cache| {
                    let held = (&session.subscriptions, self.readers.of_session(slot));
                    cache.decide_receive(now, authorizer, held, topic)
                })?
            {
                *denied += 1;
                return Some(true);
            }
            Some(delivery.message.as_publish().is_none())
        });
        let resend = match resend {
            None => None,
            Some(Resend::PubRel(packet_id)) => Some((packet_id, None)),
            Some(Resend::Publish(packet_id, delivery)) => Some((packet_id, Some(delivery.clone()))),
        };
        for rewind in rewinds {
            self.rewind_reader(rewind);
        }
        // Messages that can no longer be sent were discarded.
        self.deliveries().count_in_flight(slot);
        let (packet_id, delivery) = match resend {
            None => return false,
            Some((packet_id, None)) => {
                self.outputs().send_ack(connection, AckPacket::Rel, packet_id, ReasonCode::Success);
                return true;
            }
            Some((packet_id, Some(delivery))) => (packet_id, delivery),
        };
        if self.deliveries().send_delivery(now, connection, &delivery, Some(packet_id), true)
            == Sent::TooLarge
            && let Some(session) = self.sessions.get_mut(slot)
        {
            session.in_flight.remove_unsent(packet_id);
            self.deliveries().count_in_flight(slot);
        }
        true
    }
}
