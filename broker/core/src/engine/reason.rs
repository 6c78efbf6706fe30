//! What a refusal tells the client to change: its reason code and Reason String.
//!
//! All texts stand here, but for the gate's, the extensions' and those of packets that can't be read, which are
//! [`DecodeError`]'s. Spec: MQTT 5.0 section 4.13.

use std::borrow::Cow;

use broker_admin_api::BanKind;
use broker_policy::outside::LoginEnd;

use super::{EngineConfig, Profile};
use crate::codec::packet::{Packet, SubAck, UnsubAck};
use crate::codec::{DecodeError, PacketType, ReasonCode};
use crate::connection::ConnectionSlot;
use crate::engine::parts::Outputs;

/// Why a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The client sent what is no packet, or none that it may send.
    Packet(DecodeError),
    /// The packet does not suit what was said before: a Protocol Error.
    State(&'static str),
    /// Its code says it.
    Code(ReasonCode),
    /// The Client Identifier lacks the listener's prefix.
    IdPrefix,
    /// An administrator ends the connection.
    Administrator,
    /// The broker has more than its share of the clients.
    Moved,
    /// The login of an outside user ends.
    Login(LoginEnd),
    /// The client's certificate is revoked.
    Revoked,
    /// The client can't go on reading a stream.
    Stream(&'static str),
    /// The client is banned until this Unix second. It `is_in` if it has had its CONNACK.
    Banned { kind: BanKind, until: u32, is_in: bool },
}

pub(super) const ALIAS_UNSET: &str =
    "this topic alias stands for no topic yet: send it with a topic name first";
pub(super) const ACK_OF_OTHER_QOS: &str =
    "this packet identifier is that of a message of another qos, or at another step";
pub(super) const SESSION_ENDS: &str = "the session was to end with its connection: ask for a \
                                       session expiry interval in connect";
pub(super) const AUTH_NAMES_NO_METHOD: &str = "auth must name the authentication method of connect";
pub(super) const AUTH_OUT_OF_TURN: &str =
    "auth is out of turn: continue (0x18) after the broker's, begin again (0x19) when that is over";
pub(super) const NOT_IN_YET: &str = "send nothing but auth or disconnect before connack has come";
pub(super) const AUTH_WITHOUT_METHOD: &str = "auth needs an authentication method in connect";
const LACKS_ID_PREFIX: &str = "the client identifier does not begin as clientid_prefixes or \
                               required_client_id_prefix demands";

/// What only callers by HTTP are told.
pub(super) mod of_caller {
    use super::{PacketType, ReasonCode};

    pub(crate) const OTHER_MESSAGE: &str =
        "this Idempotency-Key was used for another message: give each message its own";
    pub(crate) const TOO_MANY_KEYS: &str =
        "this user has too many idempotency keys of the last ten minutes: try again later";
    pub(crate) const TAKES_NO_KEY: &str =
        "messages to $delayed and $CONTROL take no Idempotency-Key: send it without one";
    pub(crate) const NEEDS_UPGRADE: &str =
        "idempotency keys need feature level 8: try again when all brokers are upgraded";

    pub(crate) const fn by_listener(code: ReasonCode) -> &'static str {
        match code {
            ReasonCode::QoSNotSupported => "this listener takes only qos=0",
            ReasonCode::RetainNotSupported => "this listener retains nothing: leave out retain",
            _ => "the topic is too long or too deep behind the listener's mount point",
        }
    }

    pub(super) const fn text(packet: PacketType, code: ReasonCode) -> Option<&'static str> {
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
            Self::Stream(_) => ReasonCode::ImplementationSpecificError,
            Self::IdPrefix => ReasonCode::NotAuthorized,
            // Clients know from drains that they should connect again after this code.
            Self::Moved => ReasonCode::ServerShuttingDown,
            // DISCONNECT has no code for a ban.
            Self::Banned { is_in: false, .. } => ReasonCode::Banned,
            Self::Banned { .. } | Self::Revoked => ReasonCode::AdministrativeAction,
            Self::Login(LoginEnd::Expired) => ReasonCode::MaximumConnectTime,
            Self::Administrator | Self::Login(_) => ReasonCode::AdministrativeAction,
        }
    }

    pub(super) fn text(
        &self,
        packet: PacketType,
        config: &EngineConfig,
    ) -> Option<Cow<'static, str>> {
        match self {
            Self::Packet(error) => Some(error.to_string().into()),
            Self::State(text) | Self::Stream(text) => Some((*text).into()),
            Self::Code(reason_code) => text(packet, *reason_code, config),
            Self::IdPrefix => Some(LACKS_ID_PREFIX.into()),
            Self::Revoked => Some("the client's certificate is revoked".into()),
            Self::Banned { kind, until, .. } => Some(banned(*kind, *until).into()),
            Self::Login(end) => Some(end.text().into()),
            Self::Moved => Some("the brokers even out their load: connect again".into()),
            Self::Administrator => {
                Some("an administrator or an extension disconnected this client".into())
            }
        }
    }
}

pub(super) fn banned(kind: BanKind, until: u32) -> String {
    let what = match kind {
        BanKind::ClientId => "client identifier",
        BanKind::Username => "user",
        BanKind::Address => "address",
    };
    let until = jiff::Timestamp::from_second(until.into()).unwrap_or_default();
    format!("the {what} is banned until {until}")
}

/// What the code means in this packet, where there is more to say than its name does.
fn text(
    packet: PacketType,
    reason_code: ReasonCode,
    config: &EngineConfig,
) -> Option<Cow<'static, str>> {
    let text = match packet {
        PacketType::ConnAck => of_connack(reason_code)?,
        PacketType::PubAck | PacketType::PubRec => return of_publish(reason_code, config),
        PacketType::SubAck | PacketType::UnsubAck => {
            return of_subscription(packet, reason_code, config);
        }
        _ => return of_disconnect(reason_code, config),
    };
    Some(text.into())
}

const fn of_connack(reason_code: ReasonCode) -> Option<&'static str> {
    Some(match reason_code {
        ReasonCode::BadUserNameOrPassword => "user name or password is wrong",
        ReasonCode::NotAuthorized => {
            "not allowed to connect: see whether the user exists, is enabled, and may use this \
             client identifier and this way to prove itself"
        }
        ReasonCode::ServerUnavailable => "the broker can not take clients now: try again later",
        ReasonCode::ServerBusy => {
            "the broker is busy, or a newer connection took the client identifier: try again later"
        }
        ReasonCode::BadAuthenticationMethod => {
            "this authentication method is not offered here: use SCRAM-SHA-256 where passwords are \
             taken, or connect without one"
        }
        ReasonCode::PacketTooLarge => "the will message is too large",
        ReasonCode::QuotaExceeded => {
            "a limit of connections is reached: close some, or try another broker"
        }
        _ => return None,
    })
}

fn of_publish(reason_code: ReasonCode, config: &EngineConfig) -> Option<Cow<'static, str>> {
    Some(match reason_code {
        ReasonCode::NotAuthorized => "not allowed to publish to this topic".into(),
        ReasonCode::ImplementationSpecificError => {
            "the retained message could not be stored: publish it again".into()
        }
        ReasonCode::TopicNameInvalid => format!(
            "write $delayed/<seconds>/<topic>, with at most {} seconds",
            config.delayed.seconds_max
        )
        .into(),
        ReasonCode::QuotaExceeded => {
            "a limit is reached: the payload is larger than this listener takes, or as many \
             retained or delayed messages are held as may be"
                .into()
        }
        _ => return None,
    })
}

fn of_subscription(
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
            format!("a session has at most {} subscriptions", config.sessions.subscriptions_max)
                .into()
        }
        _ => return None,
    })
}

fn of_disconnect(reason_code: ReasonCode, config: &EngineConfig) -> Option<Cow<'static, str>> {
    Some(match reason_code {
        ReasonCode::ReceiveMaximumExceeded => format!(
            "more than {} messages of qos 1 and 2 are not acknowledged: keep to the receive \
             maximum",
            config.mqtt.receive_maximum
        )
        .into(),
        ReasonCode::TopicAliasInvalid if config.mqtt.topic_alias_maximum == 0 => {
            "topic aliases are not taken: send the topic name".into()
        }
        ReasonCode::TopicAliasInvalid => {
            format!("a topic alias must lie in 1 to {}", config.mqtt.topic_alias_maximum).into()
        }
        ReasonCode::KeepAliveTimeout => {
            "nothing arrived for one and a half times the keep alive: send pingreq in time".into()
        }
        ReasonCode::ServerShuttingDown => "the broker shuts down: connect again".into(),
        ReasonCode::SessionTakenOver => {
            "another connection uses this client identifier: give each client its own".into()
        }
        ReasonCode::NotAuthorized => {
            "the user did not prove itself again: send auth of the user who is connected".into()
        }
        ReasonCode::AdministrativeAction => "the policy no longer admits this client".into(),
        _ => return None,
    })
}

impl EngineConfig {
    /// Why a connection ends whose packet can't be read. Mosquitto has other codes for some of it.
    pub(super) fn fault_of_packet(&self, first_byte: u8, error: DecodeError) -> Fault {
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
        let remark = match &packet {
            Packet::SubAck(SubAck { packet_id, .. })
            | Packet::UnsubAck(UnsubAck { packet_id, .. }) => {
                self.connections.take_remark(slot, Some(*packet_id))
            }
            _ => self.connections.take_remark(slot, None),
        };
        let kind = packet.packet_type();
        let for_caller =
            of_caller::text(kind, fault.reason_code()).filter(|_| self.is_caller(slot));
        let text = remark.map(Cow::Owned).or(for_caller.map(Cow::Borrowed));
        let text = text.or_else(|| fault.text(kind, self.config));
        self.send_with_reason(slot, packet, text.as_deref());
    }

    /// Sends an acknowledgement, which says why something in it is refused; of several refusals
    /// the first.
    pub(super) fn send_refusal(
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

    /// Sends a packet with the gate's text.
    pub(super) fn send_explained(&mut self, slot: ConnectionSlot, packet: Packet<'_>, text: &str) {
        self.send_with_reason(slot, packet, self.wants_reason(slot).then_some(text));
    }

    /// Mosquitto sends none; a client may not want them [MQTT-3.1.2-29].
    fn wants_reason(&self, slot: ConnectionSlot) -> bool {
        (self.config.mqtt.profile != Profile::Mosquitto || self.is_caller(slot))
            && self.connections.at(slot).is_some_and(|connection| {
                connection.version.is_v5() && connection.wants_problem_information
            })
    }

    /// The packet goes without the text where it would be too large with it [MQTT-3.2.2-19]
    /// [MQTT-3.4.2-2] [MQTT-3.5.2-2] [MQTT-3.9.2-1] [MQTT-3.11.2-1] [MQTT-3.14.2-3].
    fn send_with_reason(&mut self, slot: ConnectionSlot, packet: Packet<'_>, text: Option<&str>) {
        let is_sent = text.is_some_and(|text| self.send(slot, &packet.with_reason_string(text)));
        if !is_sent {
            self.send(slot, &packet);
        }
    }
}
