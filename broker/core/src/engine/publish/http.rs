//! Handles PUBLISH from an [HTTP caller](crate::engine::http_callers). A message with an idempotency key
//! is admitted as usual, but routed by the replicated state.

use super::{AdmitResult, CONTROL_PREFIX};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::slot_of;
use crate::engine::durable::KeyedPublisher;
use crate::engine::reason::of_caller;
use crate::engine::receive::Handled;
use crate::engine::split_borrows::Validation;
use crate::engine::{Engine, PublishOptions};
use crate::session::SessionSlot;
use crate::state::IdempotencyKey;
use crate::types::{ConnectionId, Millis, QoS};

impl Engine {
    /// Like [`Self::handle_publish`], but an error rejects only the message instead of closing the
    /// connection, because it may be one line of a batch.
    #[cold]
    #[inline(never)]
    pub(super) fn handle_http_publish(
        &mut self,
        now: Millis,
        id: ConnectionId,
        publish: &Publish<'_>,
    ) -> Handled {
        let at = publish.packet_id.map(|packet_id| usize::from(packet_id.get()) - 1);
        let current = at.and_then(|at| self.callers.get(&id)?.get(at).copied());
        let session = self.connections.get(id).and_then(|connection| connection.session);
        let (PublishOptions { qos, key }, session) =
            current.zip(session).ok_or(ReasonCode::ProtocolError)?;
        let (requested, mut own_topic) = (Publish { qos, ..*publish }, String::new());
        let amended =
            self.deliveries().amend_publish(slot_of(id), &requested, None, &mut own_topic);
        let (code, reason) = match amended {
            Err(fault) => {
                (ReasonCode::TopicNameInvalid, of_caller::listener_reason(fault.reason_code()))
            }
            Ok(amendment) => {
                let requested =
                    amendment.map_or(requested, |amendment| amendment.applied_to(&requested));
                let is_special = self.config.is_delayed(requested.topic)
                    || requested.topic.starts_with(CONTROL_PREFIX);
                match key {
                    None | Some(IdempotencyKey::NONE) if is_special => {
                        return self.process_publish(now, id, &requested);
                    }
                    None if self.validation().needs_confirmation(&requested) => {
                        // The rest of a batch must not overtake this message.
                        let batch = self.callers.get_mut(&id).into_iter().flatten();
                        batch.for_each(|options| options.key = Some(IdempotencyKey::NONE));
                        return self.publish_keyed(
                            now,
                            id,
                            session,
                            &requested,
                            IdempotencyKey::NONE,
                        );
                    }
                    Some(_) if is_special => {
                        (ReasonCode::TopicNameInvalid, of_caller::TAKES_NO_KEY)
                    }
                    Some(key) => return self.publish_keyed(now, id, session, &requested, key),
                    None => return self.process_publish(now, id, &requested),
                }
            }
        };
        self.acknowledgements().reject_invalid(id, session, publish, (code, reason.to_owned()));
        Ok(())
    }

    fn publish_keyed(
        &mut self,
        now: Millis,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        key: IdempotencyKey,
    ) -> Handled {
        let packet_id = publish.packet_id.ok_or(ReasonCode::ProtocolError)?;
        self.check_flow_control(now, id, publish)?;
        let position = self.durable.backlog.position();
        if let Some(connection) = self.connections.get_mut(id) {
            connection.counts.received += 1;
        }
        let keyed = KeyedPublisher { connection: id, packet_id, session, key, is_own_topic: true };
        match self.admit_publish(now, slot_of(id), session, publish)? {
            AdmitResult::Accept(route) => self.propose_keyed(now, keyed, publish, route, &[]),
            AdmitResult::Decided(decision) => {
                if let Some(validated) =
                    self.validation().validated_message(now, id, session, publish, &decision)
                {
                    let keyed =
                        KeyedPublisher { is_own_topic: validated.topic == publish.topic, ..keyed };
                    let route = self.router.take_route(validated.topic, &self.sessions);
                    self.propose_keyed(now, keyed, &validated, route, &decision.extras);
                } else {
                    self.reject_by_decision(now, id, session, publish, &decision);
                }
            }
            AdmitResult::Answer(code) => {
                self.outputs().tap(move |tap| tap.trace_undelivered(session, publish, code));
                self.deliveries().record_publish(now, session, publish, (code, false));
                self.outputs().send_keyed_puback(id, packet_id, code, None);
            }
            AdmitResult::Delay | AdmitResult::Repeated(_) => {
                return Err(ReasonCode::ProtocolError.into());
            }
        }
        self.backpressure().charge_log(id, position);
        Ok(())
    }
}

impl Validation<'_> {
    /// Whether a QoS 0 message may have to be stored, so that the response must wait for its commit.
    fn needs_confirmation(&self, publish: &Publish<'_>) -> bool {
        // Validation may move the message to the topic of a stream, rule or bridge.
        let may_move = || self.durable.has_feeds() && self.validation.applies_to(publish.topic);
        publish.qos == QoS::AtMostOnce && (self.durable.feeds_accept(publish.topic) || may_move())
    }
}
