//! Traces a client's packets other than PUBLISH. It never reads passwords or Authentication Data.

use broker_admin_api::TraceDirection::{self, In, Out};
use broker_admin_api::{TraceEvent, TracePacket, TraceVerdict};
use broker_policy::Action;

use super::{Probe, TraceOutcome, TracedClient};
use crate::capture::{Marks, truncate_text};
use crate::codec::packet::{Connect, Packet};
use crate::codec::{PacketType, ReasonCode};
use crate::connection::{ConnectionSlot, slot_of};
use crate::engine::EngineConfig;
use crate::engine::connect::requested_expiry_seconds;
use crate::engine::output_buffers::AckPacket;
use crate::engine::reason::Fault;
use crate::types::{ConnectionId, PacketId, ProtocolVersion, QoS};

/// Maximum reason codes listed for a SUBACK or UNSUBACK.
const CODES_MAX: usize = 16;

impl<'a> Probe<'a> {
    /// The client of a connection and its traces; `None` if it has none.
    fn traced_client(&self, slot: ConnectionSlot) -> Option<(TracedClient<'a>, Marks)> {
        let connection = self.connections.at(slot)?;
        let who =
            TracedClient::from_session(connection.session.and_then(|slot| self.sessions.get(slot)));
        let marks = match who.client_id {
            Some(client_id) => self.taps.client_traces(client_id),
            None => self.taps.connecting_traces(connection.id),
        };
        (marks != 0).then_some((who, marks))
    }

    /// Traces an inbound packet. A PUBLISH is traced later, with its outcome.
    pub(in crate::engine) fn trace_received(&mut self, id: ConnectionId, packet: &Packet<'_>) {
        let slot = slot_of(id);
        if let Packet::Connect(connect) = packet {
            self.taps.track_connect(id, connect.client_id);
        }
        match packet {
            Packet::Publish(_) => {}
            Packet::Subscribe(subscribe) => {
                let filters =
                    subscribe.filters.iter().map(|one| (one.filter, Some(one.options.qos)));
                self.trace_filters(slot, Action::Subscribe, subscribe.packet_id, filters);
            }
            Packet::Unsubscribe(unsubscribe) => {
                let filters = unsubscribe.filters.iter().map(|filter| (filter, None));
                self.trace_filters(slot, Action::Unsubscribe, unsubscribe.packet_id, filters);
            }
            _ => self.trace_packet(slot, In, packet),
        }
    }

    /// Traces an outbound packet. [`Self::trace_rejected`] traces a failure CONNACK.
    pub(in crate::engine) fn trace_sent(&mut self, slot: ConnectionSlot, packet: &Packet<'_>) {
        if !matches!(packet, Packet::ConnAck(connack) if connack.reason_code.is_error()) {
            self.trace_packet(slot, Out, packet);
        }
    }

    /// As [`Self::trace_sent`].
    pub(in crate::engine) fn trace_sent_ack(
        &mut self,
        slot: ConnectionSlot,
        packet: AckPacket,
        packet_id: PacketId,
        reason_code: ReasonCode,
    ) {
        // Only MQTT 5.0 has a code here. The PUBLISH's own event says why it was refused.
        let has_code =
            self.connections.at(slot).is_some_and(|it| it.version == ProtocolVersion::V5);
        let reason_code = if has_code { reason_code } else { ReasonCode::Success };
        let ack = crate::codec::packet::PublishAck::new(packet_id, reason_code);
        let packet = match packet {
            AckPacket::Ack => Packet::PubAck(ack),
            AckPacket::Rec => Packet::PubRec(ack),
            AckPacket::Rel => Packet::PubRel(ack),
            AckPacket::Comp => Packet::PubComp(ack),
        };
        self.trace_packet(slot, Out, &packet);
    }

    /// Traces a rejected CONNECT.
    pub(in crate::engine) fn trace_rejected(&mut self, id: ConnectionId, fault: Fault) {
        let refusal = self.taps.refusal.take().filter(|(refused, ..)| *refused == id);
        let Some((mut who, marks)) = self.traced_client(slot_of(id)) else { return };
        let why = match &refusal {
            Some((_, username, reason)) => {
                who.username = username.as_deref();
                format!("{}: {reason}", reason_code_name(fault.reason_code()))
            }
            None => describe_fault(fault, PacketType::ConnAck, self.config),
        };
        let hook_result = || TraceOutcome::new(TraceVerdict::Refused, why.as_str());
        self.taps.record(marks, None, || who.event(Out, TracePacket::ConnAck, hook_result()));
    }

    /// Traces a close by the broker.
    pub(in crate::engine) fn trace_broker_close(&mut self, id: ConnectionId, fault: Option<Fault>) {
        let config = self.config;
        self.trace_close(id, Out, || match fault {
            Some(fault) => describe_fault(fault, PacketType::Disconnect, config),
            None => "the broker closed the connection".to_owned(),
        });
    }

    /// Traces a connection closed or lost on the client's side.
    pub(in crate::engine) fn trace_connection_lost(&mut self, id: ConnectionId) {
        self.trace_close(id, In, || "the connection closed without DISCONNECT".to_owned());
    }

    fn trace_close(
        &mut self,
        id: ConnectionId,
        direction: TraceDirection,
        why: impl Fn() -> String,
    ) {
        let Some((who, marks)) = self.traced_client(slot_of(id)) else { return };
        let hook_result = || TraceOutcome::new(TraceVerdict::None, why());
        self.taps.record(marks, None, || who.event(direction, TracePacket::Close, hook_result()));
    }

    fn trace_packet(
        &mut self,
        slot: ConnectionSlot,
        direction: TraceDirection,
        packet: &Packet<'_>,
    ) {
        let Some((who, marks)) = self.traced_client(slot) else { return };
        // The broker's texts explain only its own codes.
        let config = (direction == Out).then_some(self.config);
        self.taps.record(marks, None, || {
            let (kind, packet_id, hook_result) = describe_packet(packet, config);
            let packet_id = packet_id.map(PacketId::get);
            TraceEvent { packet_id, ..who.event(direction, kind, hook_result) }
        });
    }

    /// Traces each filter, with the ACL that applies to it.
    fn trace_filters<'f>(
        &mut self,
        slot: ConnectionSlot,
        action: Action,
        packet_id: PacketId,
        filters: impl Iterator<Item = (&'f str, Option<QoS>)>,
    ) {
        let Some((who, marks)) = self.traced_client(slot) else { return };
        let Some(connection) = self.connections.at(slot) else { return };
        let (config, listener) = (self.config, self.config.listener_options(connection.listener));
        let packet = match action {
            Action::Subscribe => TracePacket::Subscribe,
            _ => TracePacket::Unsubscribe,
        };
        for (filter, qos) in filters {
            self.taps.record(marks, None, || {
                // ACLs apply to the topic filter within a stream address.
                let (whole, inner) = (filter, crate::engine::streams::inner_filter(filter, true));
                let filter = inner.unwrap_or(filter);
                let own = config.effective_filter(listener, filter);
                let filter = own.as_deref().unwrap_or(filter);
                let verdict = match who.permissions {
                    Some(permissions) if permissions.is_deferred(action, filter) => {
                        TraceVerdict::None
                    }
                    Some(permissions) if permissions.allows(action, filter) => {
                        TraceVerdict::Allowed
                    }
                    _ => TraceVerdict::Refused,
                };
                TraceEvent {
                    topic: Some(truncate_text(inner.map_or(filter, |_| whole))),
                    qos: qos.map(QoS::as_u8),
                    packet_id: Some(packet_id.get()),
                    ..who.event(In, packet, who.acl_outcome(verdict, action, filter))
                }
            });
        }
    }
}

/// A packet's type, its identifier and its other fields.
fn describe_packet(
    packet: &Packet<'_>,
    config: Option<&EngineConfig>,
) -> (TracePacket, Option<PacketId>, TraceOutcome) {
    let plain = |why: &str| TraceOutcome::new(TraceVerdict::None, why);
    let coded = |codes: &mut dyn Iterator<Item = ReasonCode>| {
        let codes: Vec<ReasonCode> = codes.take(CODES_MAX).collect();
        let is_refused = codes.iter().any(|code| code.is_error());
        let text = |code: ReasonCode| match (config, packet) {
            (_, Packet::SubAck(_)) if !code.is_error() => format!("granted QoS {}", code.as_u8()),
            (Some(config), _) => describe_fault(code.into(), packet.packet_type(), config),
            (None, _) => reason_code_name(code),
        };
        let why = codes.into_iter().map(text).collect::<Vec<_>>().join(", ");
        TraceOutcome::new(if is_refused { TraceVerdict::Refused } else { TraceVerdict::None }, why)
    };
    let one = |code: ReasonCode| match code {
        ReasonCode::Success => plain(""),
        _ => coded(&mut [code].into_iter()),
    };
    match packet {
        Packet::Connect(connect) => (TracePacket::Connect, None, plain(&describe_connect(connect))),
        Packet::ConnAck(connack) => {
            let why = if connack.session_present { "session resumed" } else { "a new session" };
            (TracePacket::ConnAck, None, TraceOutcome::new(TraceVerdict::Allowed, why))
        }
        Packet::Publish(publish) => (TracePacket::Publish, publish.packet_id, plain("")),
        Packet::PubAck(ack) => (TracePacket::PubAck, Some(ack.packet_id), one(ack.reason_code)),
        Packet::PubRec(ack) => (TracePacket::PubRec, Some(ack.packet_id), one(ack.reason_code)),
        Packet::PubRel(ack) => (TracePacket::PubRel, Some(ack.packet_id), one(ack.reason_code)),
        Packet::PubComp(ack) => (TracePacket::PubComp, Some(ack.packet_id), one(ack.reason_code)),
        Packet::Subscribe(request) => (TracePacket::Subscribe, Some(request.packet_id), plain("")),
        Packet::SubAck(ack) => {
            (TracePacket::SubAck, Some(ack.packet_id), coded(&mut ack.reason_codes.iter()))
        }
        Packet::Unsubscribe(request) => {
            (TracePacket::Unsubscribe, Some(request.packet_id), plain(""))
        }
        Packet::UnsubAck(ack) => {
            (TracePacket::UnsubAck, Some(ack.packet_id), coded(&mut ack.reason_codes.iter()))
        }
        Packet::PingReq => (TracePacket::PingReq, None, plain("")),
        Packet::PingResp => (TracePacket::PingResp, None, plain("")),
        // A close event with the reason text follows.
        Packet::Disconnect(end) => {
            (TracePacket::Disconnect, None, plain(&reason_code_name(end.reason_code)))
        }
        Packet::Auth(auth) => (TracePacket::Auth, None, plain(&reason_code_name(auth.reason_code))),
    }
}

fn describe_connect(connect: &Connect<'_>) -> String {
    let version = match connect.version {
        ProtocolVersion::V31 => "3.1",
        ProtocolVersion::V311 => "3.1.1",
        ProtocolVersion::V5 => "5.0",
    };
    let expiry = match requested_expiry_seconds(connect) {
        u32::MAX => "never".to_owned(),
        seconds => format!("{seconds} s"),
    };
    let options = [
        Some(format!("MQTT {version}")),
        connect.clean_start.then(|| "clean start".to_owned()),
        Some(format!("keep alive {} s, session expiry {expiry}", connect.keep_alive_seconds)),
        connect.user_name.is_none().then(|| "no username".to_owned()),
        connect.password.is_none().then(|| "no password".to_owned()),
        connect.will.as_ref().map(|will| format!("will to {}", truncate_text(will.topic))),
    ];
    options.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn reason_code_name(reason_code: ReasonCode) -> String {
    format!("{reason_code:?} ({:#04x})", reason_code.as_u8())
}

/// Formats a reason code with its Reason String.
pub(super) fn describe_fault(fault: Fault, packet: PacketType, config: &EngineConfig) -> String {
    match fault.reason_string(packet, config) {
        Some(text) => format!("{}: {text}", reason_code_name(fault.reason_code())),
        None => reason_code_name(fault.reason_code()),
    }
}
