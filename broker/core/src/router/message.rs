//! The owned form of a message that is queued, in flight, retained or forwarded.
//!
//! Pure. Used by sessions, retained messages and forwarding.

use std::fmt;

use broker_policy::team::TeamId;
use broker_policy::{Action, Policy};
use serde::de::{Deserializer, Visitor};
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};

use crate::budget::{NameHash, Owner};
use crate::codec::packet::Publish;
use crate::codec::{DecodeLimits, Decoder, EncodeError, PublishHeader, Sender, publish_topic};
use crate::types::{Millis, ProtocolVersion, QoS};

/// Limits for frames that this broker or a peer has encoded from a packet it accepted.
pub(crate) const FRAME_LIMITS: DecodeLimits = DecodeLimits {
    packet_bytes_max: DecodeLimits::PACKET_BYTES_MAX,
    topic_levels_max: usize::MAX,
    payload_format_checked: false,
    as_mosquitto: false,
    sender: Sender::Client,
};

/// Precedes the hashes of an [`Owner`]. No [`Author`] starts with these bytes.
const OWNER_MARK: [u8; 2] = [0, 2];

/// An Application Message that outlives the packet it came in.
///
/// It is kept as the MQTT 5.0 PUBLISH of QoS 0 that would carry it, without the properties that
/// belong to one hop (Topic Alias, Subscription Identifier) and without the Message Expiry
/// Interval, which is kept as a point in time. The [`Author`] of a retained message may follow the
/// packet, as postcard, or since feature level 10 only the hashes of its names.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    qos: QoS,
    retain: bool,
    expires_at: Millis,
    #[serde(serialize_with = "write_frame", deserialize_with = "read_frame")]
    frame: Box<[u8]>,
}

/// The client that published a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author<'a> {
    /// Its Client Identifier.
    pub client_id: &'a str,
    /// Its username, in the session's stored form.
    pub username: Option<&'a str>,
}

impl Author<'_> {
    /// The same client with its plain username, which is enough for events and much shorter.
    pub(crate) fn plain_user(self) -> Self {
        Self { username: broker_policy::realm::login_name(self.username), ..self }
    }

    /// Whether this client could connect and publish the message now.
    #[must_use]
    pub fn may_publish(self, policy: &Policy, publish: &Publish<'_>) -> bool {
        let client = policy.authorizer(self.username, self.client_id);
        policy.admits(self.username, self.client_id).is_ok()
            && client.allows(Action::Publish, publish.topic)
            && client.allows_flags(Action::Publish, publish.topic, publish.qos, publish.retain)
    }
}

fn write_frame<S: Serializer>(frame: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(frame)
}

/// Deserialises the frame in bulk, since a message may be megabytes long.
fn read_frame<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<[u8]>, D::Error> {
    struct Frame;

    impl Visitor<'_> for Frame {
        type Value = Box<[u8]>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
            Ok(bytes.into())
        }
    }

    deserializer.deserialize_bytes(Frame)
}

impl Message {
    /// Keeps the message of a PUBLISH. `expires_at` is [`Millis::NEVER`] for a message without
    /// Message Expiry Interval.
    ///
    /// # Errors
    /// [`EncodeError`] when the parts do not fit into a packet together.
    pub fn new(publish: &Publish<'_>, expires_at: Millis) -> Result<Self, EncodeError> {
        let mut frame = Vec::with_capacity(publish.topic.len() + publish.payload.len() + 16);
        encode_stored(publish, &mut frame)?;
        let (qos, retain) = (publish.qos, publish.retain);
        Ok(Self { qos, retain, expires_at, frame: frame.into() })
    }

    /// The same message with its author, if there is one. It must have none yet.
    pub(crate) fn with_author(self, author: Option<Author<'_>>) -> Self {
        match author.and_then(|author| postcard::to_vec(&author).ok()) {
            Some(name) => Self { frame: [&self.frame, &name[..]].concat().into(), ..self },
            None => self,
        }
    }

    /// The same message, charged to a client whose name it does not keep. It must have no author.
    pub(crate) fn owned_by(self, Owner { client, user, team }: Owner) -> Self {
        let hashes = [client.0, user.0, team.0].map(u32::to_le_bytes);
        let hashes = &hashes[..if team == TeamId::default() { 2 } else { 3 }];
        Self {
            frame: [&self.frame[..], &OWNER_MARK, hashes.as_flattened()].concat().into(),
            ..self
        }
    }

    /// Who it is charged to while it is retained.
    pub(crate) fn owner(&self) -> Owner {
        let decoded = Decoder::default().publish(&self.frame, ProtocolVersion::V5, &FRAME_LIMITS);
        let rest = decoded.map_or(&[][..], |(_, consumed)| &self.frame[consumed..]);
        let named = || read_author(rest).map(|it| Owner::of(it.client_id, it.username));
        read_owner(rest).or_else(named).unwrap_or_default()
    }

    /// Its recorded publisher.
    pub(crate) fn author(&self) -> Option<Author<'_>> {
        split_frame(&self.frame)?.1
    }

    /// Whether its recorded publisher may no longer publish it. Permissions decided by an identity
    /// provider are assumed to remain, since they cannot be queried for a disconnected client.
    #[must_use]
    pub fn has_lost_permission(&self, policy: &Policy) -> bool {
        let Some((Publish { topic, .. }, Some(Author { client_id, username }))) =
            split_frame(&self.frame)
        else {
            return false;
        };
        let permissions = policy.authorizer(username, client_id);
        policy.admits(username, client_id).is_err()
            || !(permissions.allows(Action::Publish, topic)
                || permissions.is_deferred(Action::Publish, topic))
            || (permissions.has_flag_conditions(Action::Publish)
                && permissions.denies(Action::Publish, topic, self.qos, true))
    }

    /// Replaces the expiry time.
    pub(crate) fn expiring_at(self, expires_at: Millis) -> Self {
        Self { expires_at, ..self }
    }

    /// Rebuilds a message from the output of [`Self::frame`].
    pub fn from_frame(
        qos: QoS,
        retain: bool,
        expires_at: Millis,
        frame: impl Into<Box<[u8]>>,
    ) -> Self {
        Self { qos, retain, expires_at, frame: frame.into() }
    }

    /// The stored PUBLISH packet.
    pub const fn frame(&self) -> &[u8] {
        &self.frame
    }

    /// QoS it was published with.
    #[must_use]
    pub const fn qos(&self) -> QoS {
        self.qos
    }

    /// RETAIN as it was published.
    #[must_use]
    pub const fn retain(&self) -> bool {
        self.retain
    }

    /// When the Message Expiry Interval ends; [`Millis::NEVER`] without one.
    #[must_use]
    pub const fn expires_at(&self) -> Millis {
        self.expires_at
    }

    /// The size of topic, properties and payload, plus framing.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.frame.len()
    }

    /// Decodes a PUBLISH with the original QoS and RETAIN, without Packet Identifier or Message
    /// Expiry Interval. Returns `None` if the frame is invalid.
    #[must_use]
    pub fn as_publish(&self) -> Option<Publish<'_>> {
        let publish = decode_stored(&self.frame)?;
        Some(Publish { qos: self.qos, retain: self.retain, ..publish })
    }

    /// Like [`Self::as_publish`], with the remaining Message Expiry Interval.
    #[must_use]
    pub fn to_publish_at(&self, now: Millis) -> Option<Publish<'_>> {
        let mut publish = self.as_publish()?;
        publish.properties.message_expiry_seconds = seconds_left(now, self.expires_at);
        Some(publish)
    }

    /// The Topic Name; empty if the frame is invalid.
    #[must_use]
    pub fn topic(&self) -> &str {
        publish_topic(&self.frame).unwrap_or_default()
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic())
            .field("qos", &self.qos)
            .field("retain", &self.retain)
            .field("expires_at", &self.expires_at)
            .field("bytes", &self.bytes())
            .finish()
    }
}

/// The remaining Message Expiry Interval to send. [MQTT-3.3.2-6]
#[inline]
pub(crate) fn seconds_left(now: Millis, expires_at: Millis) -> Option<u32> {
    let millis = expires_at.since(now);
    (expires_at != Millis::NEVER).then(|| u32::try_from(millis.div_ceil(1000)).unwrap_or(u32::MAX))
}

/// Appends the message in the form described at [`Message`].
pub(crate) fn encode_stored(publish: &Publish<'_>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let header = PublishHeader { dup: false, qos: QoS::AtMostOnce, retain: false, packet_id: None };
    if publish.append_plain(header, ProtocolVersion::V5, usize::MAX, out) {
        return Ok(());
    }
    let mut publish = *publish;
    publish.dup = false;
    publish.qos = QoS::AtMostOnce;
    publish.retain = false;
    publish.packet_id = None;
    publish.properties.topic_alias = None;
    publish.properties.message_expiry_seconds = None;
    publish.properties.subscription_ids = Default::default();
    publish.encode(ProtocolVersion::V5, out)
}

/// Decodes the output of [`encode_stored`]; `None` if invalid.
pub(crate) fn decode_stored(frame: &[u8]) -> Option<Publish<'_>> {
    split_frame(frame).map(|(publish, _)| publish)
}

#[inline]
fn split_frame(frame: &[u8]) -> Option<(Publish<'_>, Option<Author<'_>>)> {
    let (publish, consumed) =
        Decoder::default().publish(frame, ProtocolVersion::V5, &FRAME_LIMITS)?;
    match &frame[consumed..] {
        [] => Some((publish, None)),
        rest if read_owner(rest).is_some() => Some((publish, None)),
        rest => Some((publish, Some(read_author(rest)?))),
    }
}

fn read_owner(bytes: &[u8]) -> Option<Owner> {
    let [client, user, team] = match bytes.strip_prefix(&OWNER_MARK)?.as_chunks() {
        (&[client, user], []) => [client, user, [0; 4]],
        (&[client, user, team], []) => [client, user, team],
        _ => return None,
    }
    .map(u32::from_le_bytes);
    Some(Owner { client: NameHash(client), user: NameHash(user), team: TeamId(team) })
}

#[cold]
fn read_author(bytes: &[u8]) -> Option<Author<'_>> {
    postcard::take_from_bytes(bytes).ok().filter(|(_, rest)| rest.is_empty()).map(|(it, _)| it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topic_is_read_at_every_size_and_never_beyond_the_frame() {
        for bytes in [0, 200, 20_000] {
            let (mut frame, payload) = (vec![0x30, 7, 0, 4], vec![0; bytes]);
            frame.extend("a/é\0".bytes());
            let publish = Publish { payload: &payload, ..decode_stored(&frame).unwrap() };
            assert_eq!(Message::new(&publish, Millis::NEVER).unwrap().topic(), "a/é");
            for cut in 0..8 {
                let cut = Message::from_frame(QoS::AtMostOnce, false, Millis(7), &frame[..cut]);
                assert_eq!(cut.topic(), "");
            }
        }
    }

    #[test]
    fn the_message_encoding_is_stable() {
        let frame = vec![0x30, 3, 0, 1, b't'];
        let message = Message::from_frame(QoS::AtLeastOnce, true, Millis(7), &frame[..]);
        let written = postcard::to_vec(&message).unwrap();
        let fields = (QoS::AtLeastOnce, true, Millis(7), frame);
        assert_eq!(written, postcard::to_vec(&fields).unwrap(), "the bytes one by one");
        assert_eq!(postcard::from_bytes::<Message>(&written).unwrap(), message);
    }
}
