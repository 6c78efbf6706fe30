//! Reason codes and Reason Strings for rejections and disconnects.
//!
//! All texts are defined here, except those from schemas, extensions and [`DecodeError`]. Spec:
//! MQTT 5.0 section 4.13.

use std::borrow::Cow;

use broker_admin_api::BanKind;
use broker_policy::external_user::LoginEnd;

use super::{EngineConfig, Profile};
use crate::codec::packet::{Packet, SubAck, UnsubAck};
use crate::codec::{DecodeError, PacketType, ReasonCode};
use crate::connection::ConnectionSlot;
use crate::engine::split_borrows::Outputs;

/// Why the broker closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The client sent a malformed or forbidden packet.
    Packet(DecodeError),
    /// The packet is invalid in the current state: a Protocol Error.
    State(&'static str),
    /// The reason code alone describes the cause.
    Code(ReasonCode),
    /// The cluster cannot serve a new client at the moment. It gets no CONNACK, because some libraries
    /// never reconnect after a refusal.
    Unavailable,
    /// The Client Identifier lacks the listener's prefix.
    IdPrefix,
    /// The Client Identifier exceeds `mqtt.client_id_bytes_max`.
    IdLength,
    /// An administrator ends the connection.
    Administrator,
    /// The client's user is being erased, so no record of a problem may name it.
    Erased,
    /// The client is being rebalanced to another broker.
    Moved,
    /// An external user's login is no longer valid.
    Login(LoginEnd),
    /// The client's certificate is revoked.
    Revoked,
    /// The client cannot continue reading a stream.
    Stream(&'static str),
    /// The client is banned until this Unix second. `is_in`: CONNACK was already sent.
    Banned { kind: BanKind, until: u32, is_in: bool },
}

pub(super) const ALIAS_UNSET: &str = "this topic alias is not set: send it with a topic name first";
pub(super) const ACK_OF_OTHER_QOS: &str =
    "this acknowledgement does not match the QoS or state of its packet identifier";
pub(super) const ACK_FORGOTTEN: &str = "a message is still unacknowledged after 65,000 later ones: \
    acknowledge every message";
pub(super) const SESSION_ENDS: &str = "DISCONNECT cannot raise a session expiry interval of 0: set \
    it in CONNECT";
pub(super) const AUTH_NAMES_NO_METHOD: &str = "AUTH must use the authentication method of CONNECT";
pub(super) const AUTH_OUT_OF_TURN: &str =
    "unexpected AUTH: send 0x18 only after a challenge, and 0x19 only after the exchange has ended";
pub(super) const NOT_IN_YET: &str = "only AUTH or DISCONNECT is allowed before CONNACK";
pub(super) const AUTH_WITHOUT_METHOD: &str = "AUTH requires an authentication method in CONNECT";
const LACKS_ID_PREFIX: &str = "the client ID must start with a prefix from clientid_prefixes or \
    required_client_id_prefix";

/// Reason Strings for a PUBLISH that is rejected with 0x97 (Quota exceeded).
pub(super) mod of_limit {
    pub(crate) const PAYLOAD: &str = "the payload exceeds this listener's size limit";
    pub(crate) const RETAINED: &str =
        "the limit of retained messages is reached: delete some, or publish without RETAIN";
    pub(crate) const DELAYED: &str = "the limit of delayed messages is reached: try again later";
    pub(crate) const ALL_QUEUES: &str =
        "the total limit of queued messages is reached: try again later";
    pub(crate) const QUEUE: &str =
        "the queue of a subscriber, rule or bridge is full: try again later";
    pub(crate) const STREAM: &str = "a stream of this topic is full: try again later";
    pub(crate) const OVERLOADED: &str = "the broker is overloaded: try again later";
}

/// Reason Strings for HTTP callers only.
pub(super) mod of_caller {
    use super::{PacketType, ReasonCode};

    pub(crate) const OTHER_MESSAGE: &str =
        "this Idempotency-Key was used for another message: use a unique key per message";
    pub(crate) const TOO_MANY_KEYS: &str =
        "this user sent too many idempotency keys in the last ten minutes: try again later";
    pub(crate) const TAKES_NO_KEY: &str =
        "$delayed and $CONTROL topics do not support Idempotency-Key: omit the header";

    pub(crate) const fn listener_reason(code: ReasonCode) -> &'static str {
        match code {
            ReasonCode::QoSNotSupported => "this listener accepts only qos=0",
            ReasonCode::RetainNotSupported => "retained messages are disabled: omit retain",
            _ => "the topic is too long or has too many levels with the listener's mount point",
        }
    }

    pub(super) const fn reason_string(
        packet: PacketType,
        code: ReasonCode,
    ) -> Option<&'static str> {
        Some(match (packet, code) {
            (PacketType::PubAck, ReasonCode::QuotaExceeded) => {
                "a queue, a stream, the disk or the store of retained or delayed messages is full: \
                 try again later"
            }
            (PacketType::PubAck, ReasonCode::ImplementationSpecificError) => {
                "the cluster has not confirmed the message: send it again, which is harmless if it \
                 has an Idempotency-Key"
            }
            _ => return None,
        })
    }
}

impl From<ReasonCode> for Fault {
    fn from(reason_code: ReasonCode) -> Self {
        Self::Code(reason_code)
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Self {
        Self::Packet(error)
    }
}

impl Fault {
    pub(super) const fn reason_code(&self) -> ReasonCode {
        match self {
            Self::Packet(error) => error.reason_code(),
            Self::State(_) => ReasonCode::ProtocolError,
            Self::Code(reason_code) => *reason_code,
            Self::Unavailable => ReasonCode::ServerUnavailable,
            Self::Stream(_) => ReasonCode::ImplementationSpecificError,
            Self::IdPrefix => ReasonCode::NotAuthorized,
            Self::IdLength => ReasonCode::ClientIdentifierNotValid,
            // Drains use the same code, so clients already reconnect after it.
            Self::Moved => ReasonCode::ServerShuttingDown,
            // DISCONNECT has no code for a ban.
            Self::Banned { is_in: false, .. } => ReasonCode::Banned,
            Self::Banned { .. } | Self::Revoked => ReasonCode::AdministrativeAction,
            Self::Login(LoginEnd::Expired) => ReasonCode::MaximumConnectTime,
            Self::Administrator | Self::Erased | Self::Login(_) => ReasonCode::AdministrativeAction,
        }
    }

    pub(super) fn reason_string(
        &self,
        packet: PacketType,
        config: &EngineConfig,
    ) -> Option<Cow<'static, str>> {
        match self {
            Self::Packet(error) => Some(error.to_string().into()),
            Self::State(text) | Self::Stream(text) => Some((*text).into()),
            Self::Code(reason_code) => reason_string(packet, *reason_code, config),
            Self::Unavailable => reason_string(packet, ReasonCode::ServerUnavailable, config),
            Self::IdPrefix => Some(LACKS_ID_PREFIX.into()),
            Self::IdLength => {
                let max = config.mqtt.client_id_bytes_max;
                Some(format!("the client ID is longer than {max} bytes").into())
            }
            Self::Revoked => Some("the client's certificate is revoked".into()),
            Self::Banned { kind, until, .. } => Some(ban_reason(*kind, *until).into()),
            Self::Login(end) => Some(end.text().into()),
            Self::Moved => Some("the cluster is rebalancing clients: reconnect".into()),
            Self::Administrator | Self::Erased => {
                Some("an administrator or an extension disconnected this client".into())
            }
        }
    }
}

pub(super) fn ban_reason(kind: BanKind, until: u32) -> String {
    let what = match kind {
        BanKind::ClientId => "client ID",
        BanKind::Username => "user",
        BanKind::Address => "address",
    };
    let until = jiff::Timestamp::from_second(until.into()).unwrap_or_default();
    format!("the {what} is banned until {until}")
}

/// The Reason String for a code in this packet type, if it adds to the code's name.
fn reason_string(
    packet: PacketType,
    reason_code: ReasonCode,
    config: &EngineConfig,
) -> Option<Cow<'static, str>> {
    let text = match packet {
        PacketType::ConnAck => connack_reason_string(reason_code)?,
        PacketType::PubAck | PacketType::PubRec => {
            return publish_reason(reason_code, config);
        }
        PacketType::SubAck | PacketType::UnsubAck => {
            return subscription_reason_string(packet, reason_code, config);
        }
        _ => return disconnect_reason_string(reason_code, config),
    };
    Some(text.into())
}

const fn connack_reason_string(reason_code: ReasonCode) -> Option<&'static str> {
    Some(match reason_code {
        ReasonCode::BadUserNameOrPassword => "wrong username or password",
        ReasonCode::NotAuthorized => {
            "not allowed to connect: check that the user exists, is enabled, and may use this \
             client ID and authentication method"
        }
        ReasonCode::ServerUnavailable => "the broker is not accepting clients: try again later",
        ReasonCode::ServerBusy => {
            "the broker is busy, or a newer connection took over the client ID: try again later"
        }
        ReasonCode::BadAuthenticationMethod => {
            "unsupported authentication method: use SCRAM-SHA-256 if the listener accepts \
             passwords, or omit the method"
        }
        ReasonCode::PacketTooLarge => "the will message is too large",
        ReasonCode::QuotaExceeded => {
            "connection limit reached: close some connections, or try another broker"
        }
        _ => return None,
    })
}

fn publish_reason(reason_code: ReasonCode, config: &EngineConfig) -> Option<Cow<'static, str>> {
    Some(match reason_code {
        ReasonCode::NotAuthorized => "not allowed to publish to this topic".into(),
        ReasonCode::ImplementationSpecificError => {
            "the message could not be stored: publish it again".into()
        }
        ReasonCode::TopicNameInvalid => format!(
            "use $delayed/<seconds>/<topic>, with at most {} seconds",
            config.delayed.seconds_max
        )
        .into(),
        ReasonCode::QuotaExceeded => "a limit is reached: try again later".into(),
        _ => return None,
    })
}

fn subscription_reason_string(
    packet: PacketType,
    reason_code: ReasonCode,
    config: &EngineConfig,
) -> Option<Cow<'static, str>> {
    Some(match (packet, reason_code) {
        (PacketType::UnsubAck, ReasonCode::NotAuthorized) => {
            "not allowed to unsubscribe from this topic filter".into()
        }
        (_, ReasonCode::NotAuthorized) => "not allowed to subscribe to this topic filter".into(),
        (_, ReasonCode::TopicFilterInvalid) => "this topic filter is not valid".into(),
        (_, ReasonCode::QuotaExceeded) => {
            match config.sessions.subscriptions_max {
Some(max) => format!("the limit is {max} subscriptions per session").into(),
None => "the broker has no room for more subscriptions of this session: use wildcards, or set sessions.subscriptions_max".into(),
}
        }
        _ => return None,
    })
}

fn disconnect_reason_string(
    reason_code: ReasonCode,
    config: &EngineConfig,
) -> Option<Cow<'static, str>> {
    Some(match reason_code {
        ReasonCode::ReceiveMaximumExceeded => format!(
            "receive maximum exceeded: send at most {} unacknowledged QoS 1 and 2 messages",
            config.mqtt.receive_maximum
        )
        .into(),
        ReasonCode::TopicAliasInvalid if config.mqtt.topic_alias_maximum == 0 => {
            "topic aliases are disabled: send the topic name".into()
        }
        ReasonCode::TopicAliasInvalid => {
            format!("a topic alias must be from 1 to {}", config.mqtt.topic_alias_maximum).into()
        }
        ReasonCode::KeepAliveTimeout => {
            "no packet received within 1.5 times the keep alive: send PINGREQ in time".into()
        }
        ReasonCode::ServerShuttingDown => "the broker is shutting down: reconnect".into(),
        ReasonCode::SessionTakenOver => {
            "another connection uses this client ID: give each client a unique ID".into()
        }
        ReasonCode::NotAuthorized => {
            "re-authentication failed: send valid credentials of the connected user".into()
        }
        ReasonCode::AdministrativeAction => "the policy no longer allows this client".into(),
        _ => return None,
    })
}

impl EngineConfig {
    /// Maps a decode error to a disconnect reason. Some codes differ in the Mosquitto profile.
    pub(super) fn decode_fault(&self, first_byte: u8, error: DecodeError) -> Fault {
        let code = match (PacketType::from_u8(first_byte >> 4), error) {
            _ if self.mqtt.profile == Profile::Dunlin => None,
            (_, DecodeError::NotAllowed { .. } | DecodeError::PacketTooLarge { .. }) => None,
            (Some(PacketType::Subscribe | PacketType::Unsubscribe), _)
            | (Some(PacketType::Publish), DecodeError::Topic { .. }) => {
                Some(ReasonCode::MalformedPacket)
            }
            (Some(PacketType::Publish), DecodeError::PropertyNotAllowed { .. }) => {
                Some(ReasonCode::ProtocolError)
            }
            _ => None,
        };
        code.map_or(Fault::Packet(error), Fault::Code)
    }
}

impl Outputs<'_> {
    /// Sends a CONNACK or DISCONNECT that says why the connection ends.
    pub(super) fn send_fault(&mut self, slot: ConnectionSlot, packet: Packet<'_>, fault: &Fault) {
        if !self.wants_reason(slot) {
            self.send(slot, &packet);
            return;
        }
        let custom = match &packet {
            Packet::SubAck(SubAck { packet_id, .. })
            | Packet::UnsubAck(UnsubAck { packet_id, .. }) => {
                self.connections.take_reason_string(slot, Some(*packet_id))
            }
            _ => self.connections.take_reason_string(slot, None),
        };
        let kind = packet.packet_type();
        let for_caller = of_caller::reason_string(kind, fault.reason_code())
            .filter(|_| self.is_http_caller(slot));
        let text = custom.map(Cow::Owned).or(for_caller.map(Cow::Borrowed));
        let text = text.or_else(|| fault.reason_string(kind, self.config));
        self.send_with_reason(slot, packet, text.as_deref());
    }

    /// Sends an acknowledgement with the Reason String of its first rejection.
    pub(super) fn send_rejection_ack(
        &mut self,
        slot: ConnectionSlot,
        packet: Packet<'_>,
        reason_codes: &[ReasonCode],
    ) {
        let refusal = reason_codes.iter().find(|reason_code| reason_code.is_error());
        match refusal {
            Some(&reason_code) => self.send_fault(slot, packet, &Fault::Code(reason_code)),
            None => {
                self.send(slot, &packet);
            }
        }
    }

    /// Sends a packet with a Reason String from validation.
    pub(super) fn send_reason(&mut self, slot: ConnectionSlot, packet: Packet<'_>, text: &str) {
        self.send_with_reason(slot, packet, self.wants_reason(slot).then_some(text));
    }

    /// Mosquitto sends no Reason Strings, and a client may opt out [MQTT-3.1.2-29].
    fn wants_reason(&self, slot: ConnectionSlot) -> bool {
        (self.config.mqtt.profile != Profile::Mosquitto || self.is_http_caller(slot))
            && self.connections.at(slot).is_some_and(|connection| {
                connection.version.is_v5() && connection.wants_problem_information
            })
    }

    /// Omits the Reason String if it would make the packet too large [MQTT-3.2.2-19] [MQTT-3.4.2-2]
    /// [MQTT-3.5.2-2] [MQTT-3.9.2-1] [MQTT-3.11.2-1] [MQTT-3.14.2-3].
    fn send_with_reason(&mut self, slot: ConnectionSlot, packet: Packet<'_>, text: Option<&str>) {
        let is_sent = text.is_some_and(|text| self.send(slot, &packet.with_reason_string(text)));
        if !is_sent {
            self.send(slot, &packet);
        }
    }
}
