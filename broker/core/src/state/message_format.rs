//! The encoding of messages and wills in operations, borrowed to avoid copies. Pure data.

use serde::de::Deserializer;
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};

use crate::router::{Message, decode_stored};
use crate::types::{Millis, QoS};

/// A message as encoded in an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageForm<'a> {
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
    pub(crate) expires_at: Millis,
    #[serde(borrow, serialize_with = "write_bytes", deserialize_with = "read_bytes")]
    pub(crate) frame: &'a [u8],
}

fn write_bytes<S: Serializer>(bytes: &&[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

fn read_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<&'de [u8], D::Error> {
    <&[u8]>::deserialize(deserializer)
}

impl<'a> MessageForm<'a> {
    /// Borrows a message.
    #[must_use]
    pub fn of(message: &'a Message) -> Self {
        let (qos, retain) = (message.qos(), message.retain());
        Self { qos, retain, expires_at: message.expires_at(), frame: message.frame() }
    }

    /// Copies it into an owned message.
    #[must_use]
    pub fn to_message(&self) -> Message {
        Message::from_frame(self.qos, self.retain, self.expires_at, self.frame)
    }

    /// Copies the message, prepending `prefix` to its frame.
    pub(crate) fn prefixed_message(&self, prefix: &[u8]) -> Message {
        Message::from_frame(self.qos, self.retain, self.expires_at, [prefix, self.frame].concat())
    }

    /// Whether it deletes its topic's retained message.
    pub(super) fn clears_retained(&self) -> bool {
        self.retain && decode_stored(self.frame).is_some_and(|publish| publish.payload.is_empty())
    }

    /// The Topic Name; `None` if the frame holds no valid PUBLISH.
    pub(super) fn topic(&self) -> Option<&'a str> {
        decode_stored(self.frame).map(|publish| publish.topic)
    }
}

/// A Will Message as encoded in an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WillForm<'a> {
    /// The message; its expiry starts when it is published.
    #[serde(borrow)]
    pub message: MessageForm<'a>,
    /// Its Message Expiry Interval in seconds.
    pub message_expiry_seconds: Option<u32>,
    /// Will Delay Interval in seconds.
    pub delay_seconds: u32,
}
