//! Records each step of a message's delivery for topic and client traces.

use broker_admin_api::TraceDirection::{self, In, Out};
use broker_admin_api::TraceVerdict::{Allowed, Dropped, Queued, Refused};
use broker_admin_api::{TraceEvent, TracePacket, TraceVerdict};
use broker_policy::Action;

use super::packets::describe_fault;
use super::{Probe, TraceOutcome, TracedClient};
use crate::capture::truncate_text;
use crate::codec::packet::Publish;
use crate::codec::{PacketType, PublishHeader, ReasonCode};
use crate::connection::ConnectionSlot;
use crate::engine::outgoing::Outgoing;
use crate::loss_reason::LossReason;
use crate::router::Route;
use crate::session::SessionSlot;
use crate::state::Undelivered;
use crate::types::{Millis, PacketId, QoS};

/// The origin of a message without a PUBLISH packet: its kind, client ID and username.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Source<'a>(
    pub(in crate::engine) &'static str,
    pub(in crate::engine) &'a str,
    pub(in crate::engine) Option<&'a str>,
);

impl<'a> Source<'a> {
    /// The origin of a message that the replicated state publishes for a client, rule or bridge.
    pub(in crate::engine) fn from_replicated_state(client_id: &'a str) -> Self {
        match client_id.starts_with('\0') {
            true => Self("a message from a rule, a bridge or the admin API", "", None),
            false if client_id == crate::types::ClientId::HTTP => {
                Self("an idempotent or delayed HTTP publish", client_id, None)
            }
            false => Self("a will or a delayed message", client_id, None),
        }
    }

    fn traced_client(self) -> TracedClient<'a> {
        let client_id = Some(self.1).filter(|id| !id.is_empty());
        TracedClient { client_id, username: self.2, permissions: None }
    }
}

impl<'a> Probe<'a> {
    fn client(&self, slot: SessionSlot) -> TracedClient<'a> {
        TracedClient::from_session(self.sessions.get(slot))
    }

    fn receiver(&self, slot: ConnectionSlot) -> TracedClient<'a> {
        let session = self.connections.at(slot).and_then(|connection| connection.session);
        session.map_or_else(TracedClient::default, |slot| self.client(slot))
    }

    fn trace_message(
        &mut self,
        who: TracedClient<'_>,
        direction: TraceDirection,
        publish: &Publish<'_>,
        hook_result: impl Fn() -> TraceOutcome,
    ) {
        let of_client = who.client_id.map_or(0, |client_id| self.taps.client_traces(client_id));
        let marks = of_client | self.taps.topic_traces(publish.topic);
        if marks == 0 {
            return;
        }
        self.taps.record(marks, Some(publish), || TraceEvent {
            topic: Some(truncate_text(publish.topic)),
            qos: Some(publish.qos.as_u8()),
            retain: publish.retain,
            packet_id: publish.packet_id.map(PacketId::get),
            bytes: Some(publish.payload.len() as u64),
            ..who.event(direction, TracePacket::Publish, hook_result())
        });
    }

    /// Traces an admitted client message.
    pub(in crate::engine) fn trace_accepted(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        route: &Route,
    ) {
        let who = self.client(slot);
        self.taps.record_publish(now, who.client_id, publish);
        self.trace_message(who, In, publish, || {
            who.acl_outcome(Allowed, Action::Publish, publish.topic)
        });
        if publish.qos != QoS::AtMostOnce && route.durable.shards != 0 {
            let why = "queued for durable sessions";
            self.trace_outbound(TracedClient::default(), publish, || {
                TraceOutcome::new(Queued, why)
            });
        }
    }

    /// Traces a client message that is accepted but not routed now.
    pub(in crate::engine) fn trace_unrouted(
        &mut self,
        slot: SessionSlot,
        publish: &Publish<'_>,
        verdict: TraceVerdict,
        why: &str,
    ) {
        self.trace_message(self.client(slot), In, publish, || TraceOutcome::new(verdict, why));
    }

    /// Traces a client message that reaches no subscriber, with its reason code.
    pub(in crate::engine) fn trace_undelivered(
        &mut self,
        slot: SessionSlot,
        publish: &Publish<'_>,
        reason_code: ReasonCode,
    ) {
        let (who, config) = (self.client(slot), self.config);
        self.trace_message(who, In, publish, || match reason_code {
            ReasonCode::NotAuthorized => {
                let real =
                    config.parse_delay(publish.topic).filter(|_| config.is_delayed(publish.topic));
                who.acl_outcome(
                    Refused,
                    Action::Publish,
                    real.as_ref().map_or(publish.topic, |it| &it.1),
                )
            }
            ReasonCode::NoMatchingSubscribers => {
                TraceOutcome::new(Dropped, "no subscriber, rule or bridge matches this topic")
            }
            _ => TraceOutcome::new(
                Refused,
                describe_fault(reason_code.into(), PacketType::PubAck, config),
            ),
        });
    }

    /// Traces a message that originates without a PUBLISH packet.
    pub(in crate::engine) fn trace_originated(
        &mut self,
        now: Millis,
        source: Source<'_>,
        publish: &Publish<'_>,
    ) {
        self.taps.record_publish(now, source.traced_client().client_id, publish);
        self.trace_message(source.traced_client(), In, publish, || {
            TraceOutcome::new(Allowed, source.0)
        });
    }

    /// Traces a broker-originated message that is not published.
    pub(in crate::engine) fn trace_withheld(
        &mut self,
        source: Source<'_>,
        publish: &Publish<'_>,
        why: &str,
    ) {
        self.trace_message(source.traced_client(), In, publish, || {
            TraceOutcome::new(Dropped, why).with_context(source.0)
        });
    }

    /// Traces a broker-originated message that validation transformed or rejected.
    pub(in crate::engine) fn trace_validated(
        &mut self,
        source: Source<'_>,
        publish: &Publish<'_>,
        verdict: TraceVerdict,
        why: impl Fn() -> String,
    ) {
        self.trace_message(source.traced_client(), In, publish, || {
            TraceOutcome::new(verdict, why()).with_context(source.0)
        });
    }

    /// Traces a PUBLISH sent to a client.
    pub(in crate::engine) fn trace_delivered(
        &mut self,
        slot: ConnectionSlot,
        outgoing: &Outgoing<'_>,
        header: PublishHeader,
    ) {
        let (who, PublishHeader { dup, qos, retain, packet_id }) = (self.receiver(slot), header);
        let publish = Publish { qos, retain, packet_id, ..*outgoing.publish };
        self.trace_message(who, Out, &publish, || {
            let mut hook_result = who.acl_outcome(Allowed, Action::Receive, publish.topic);
            if let Some(group) = &outgoing.share {
                hook_result = hook_result.with_context(&format!("as a member of {group}"));
            }
            if dup { hook_result.with_context("sent again") } else { hook_result }
        });
    }

    /// Traces a message queued in a local session.
    pub(in crate::engine) fn trace_queued(&mut self, slot: SessionSlot, publish: &Publish<'_>) {
        let why = match self.sessions.get(slot).and_then(|session| session.connection) {
            Some(_) => "queued until the client can receive it",
            None => "queued until the client connects",
        };
        self.trace_outbound(self.client(slot), publish, || TraceOutcome::new(Queued, why));
    }

    /// As [`Self::trace_message`]. The publisher's Packet Identifier means nothing to a receiver.
    fn trace_outbound(
        &mut self,
        who: TracedClient<'_>,
        publish: &Publish<'_>,
        hook_result: impl Fn() -> TraceOutcome,
    ) {
        self.trace_message(who, Out, &Publish { packet_id: None, ..*publish }, hook_result);
    }

    /// Traces a message that a session or, with `None`, a group does not get.
    pub(in crate::engine) fn trace_loss(
        &mut self,
        slot: impl Into<Option<SessionSlot>>,
        publish: &Publish<'_>,
        reason: LossReason,
        detail: &str,
    ) {
        let who = slot.into().map_or_else(TracedClient::default, |slot| self.client(slot));
        self.trace_client_loss(who, publish, reason, detail);
    }

    /// Traces a message that a session does not get, and that does not count as lost.
    pub(in crate::engine) fn trace_skipped(
        &mut self,
        slot: SessionSlot,
        publish: &Publish<'_>,
        why: &str,
    ) {
        self.trace_outbound(self.client(slot), publish, || TraceOutcome::new(Dropped, why));
    }

    /// Traces a message for a group without an eligible member.
    pub(in crate::engine) fn trace_no_member(&mut self, publish: &Publish<'_>, group: &str) {
        self.trace_outbound(TracedClient::default(), publish, || {
            TraceOutcome::new(Dropped, &*format!("{group} has no member that can receive it"))
        });
    }

    /// Traces deliveries dropped by the replicated state.
    pub(in crate::engine) fn trace_state_drops(&mut self, drops: &[Undelivered]) {
        for Undelivered { client_id, username, message, cause, .. } in drops {
            let who = Source("", client_id.as_str(), username.as_deref()).traced_client();
            // The message may be on disk, so it is read only if a trace could match.
            let is_traced = self.taps.client_traces(client_id.as_str()) != 0;
            if (is_traced || self.taps.has_topic_traces())
                && let Ok(message) = message.load()
                && let Some(publish) = message.as_publish()
            {
                self.trace_client_loss(who, &publish, *cause, "");
            }
        }
    }

    fn trace_client_loss(
        &mut self,
        who: TracedClient<'_>,
        publish: &Publish<'_>,
        reason: LossReason,
        detail: &str,
    ) {
        self.trace_outbound(who, publish, || {
            let why = match reason {
                _ if !detail.is_empty() => detail,
                LossReason::QueueFull => "the session's queue is full",
                LossReason::SlowConsumer => "the client reads too slowly, and QoS 0 is not queued",
                LossReason::Expired => "the message or its session has expired",
                LossReason::DeliveryTooLarge => {
                    "it is larger than the client's Maximum Packet Size"
                }
                _ => return who.acl_outcome(Refused, Action::Receive, publish.topic),
            };
            TraceOutcome::new(Dropped, why)
        });
    }
}
