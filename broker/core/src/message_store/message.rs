//! Reference-counted handles to queued messages. Pure.

use std::fmt;
use std::io;
use std::sync::Arc;

use super::block::{Block, Bodies, Content};
use super::message_format::{MESSAGE_HEADER_BYTES, MessageHead, append};
use super::slots::HOLDERS_MAX;
use crate::router::Message;
use crate::types::{Millis, QoS};

/// A queued message cannot be read from disk.
#[derive(Debug, thiserror::Error)]
#[error("cannot read a queued message of {bytes} bytes")]
pub struct MessageLost {
    /// The message's size.
    pub bytes: u64,
    /// The cause.
    pub source: io::Error,
}

/// Whether a read error indicates corrupt or missing data. OS errors such as denied permission do
/// not imply that an existing file is damaged.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    error.raw_os_error().is_none() || error.kind() == io::ErrorKind::NotFound
}

/// A message's identity: equal for all its handles, and independent of its content.
pub(crate) type MessageKey = (usize, u16);

/// A reference-counted handle to a message in memory or on disk.
///
/// It occupies 16 bytes, of which the owner may use six as a tag.
pub struct StoredMessage<Tag = ()> {
    pub(super) block: Arc<Block>,
    pub(super) number: u16,
    pub(crate) tag: Tag,
}

enum Body {
    Message(Arc<Message>),
    Record(MessageHead, Vec<u8>),
}

impl Body {
    fn into_message(self) -> Arc<Message> {
        match self {
            Self::Message(message) => message,
            Self::Record(MessageHead { qos, retain, expires_at, .. }, record) => {
                let frame = &record[MESSAGE_HEADER_BYTES..];
                Arc::new(Message::from_frame(qos, retain, expires_at, frame))
            }
        }
    }
}

impl StoredMessage {
    /// Creates a handle that the slot's reference count already includes.
    pub(super) const fn already_counted(block: Arc<Block>, number: u16) -> Self {
        Self { block, number, tag: () }
    }
}

impl<Tag> StoredMessage<Tag> {
    /// Clones the handle with a different tag.
    #[inline]
    pub(crate) fn tagged<Other>(&self, tag: Other) -> StoredMessage<Other> {
        self.with_content(|content, position| content.slots.add_ref(position));
        StoredMessage { block: Arc::clone(&self.block), number: self.number, tag }
    }

    #[inline]
    fn with_content<T>(&self, act: impl FnOnce(&mut Content, usize) -> T) -> T {
        let content = &mut *self.block.content();
        act(content, content.slots.position(self.number))
    }

    #[inline]
    pub(super) fn head(&self) -> MessageHead {
        self.with_content(|content, position| content.slots.head(position))
    }

    /// QoS it was published with.
    #[must_use]
    pub fn qos(&self) -> QoS {
        self.head().qos
    }

    /// RETAIN as it was published.
    #[must_use]
    pub fn retain(&self) -> bool {
        self.head().retain
    }

    /// When the Message Expiry Interval ends.
    #[must_use]
    pub fn expires_at(&self) -> Millis {
        self.head().expires_at
    }

    /// The size of topic, properties and payload, plus framing.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.head().bytes as usize
    }

    /// Whether the message has other handles.
    pub(crate) fn is_shared(&self) -> bool {
        self.with_content(|content, position| content.slots.ref_count(position) > 1)
    }

    /// Whether further queues should get a copy, so that the reference count does not saturate.
    pub(crate) fn is_near_ref_limit(&self) -> bool {
        self.with_content(|content, position| content.slots.ref_count(position) > HOLDERS_MAX / 2)
    }

    pub(crate) fn key(&self) -> MessageKey {
        (Arc::as_ptr(&self.block).addr(), self.number)
    }

    /// The segment that contains the message.
    #[must_use]
    pub fn segment(&self) -> Option<u64> {
        self.block.placement().map(|placement| placement.segment)
    }

    /// The message, unless it is in a file.
    pub(crate) fn in_memory(&self) -> Option<Arc<Message>> {
        self.with_content(|content, position| match &content.bodies {
            Bodies::Memory(memory) => memory.messages[position].clone(),
            Bodies::File(_) => None,
        })
    }

    /// Loads the message, from disk if necessary.
    ///
    /// # Errors
    /// The message is unreadable or corrupt. The first failure starts its repair.
    pub fn load(&self) -> Result<Arc<Message>, MessageLost> {
        self.body(false).map(Body::into_message)
    }

    /// Like [`Self::load`], but also reads a message that awaits repair, and returns the real error.
    pub(crate) fn reload(&self) -> Result<Arc<Message>, MessageLost> {
        self.body(true).map(Body::into_message)
    }

    /// Appends the message in its file format.
    pub(super) fn append_record(&self, out: &mut Vec<u8>) -> Result<(), MessageLost> {
        match self.body(false)? {
            Body::Message(message) => append(&message, out),
            Body::Record(_, record) => out.extend_from_slice(&record),
        }
        Ok(())
    }

    fn body(&self, ignores_fault: bool) -> Result<Body, MessageLost> {
        let content = self.block.content();
        let position = content.slots.position(self.number);
        let (place, span) = match &content.bodies {
            Bodies::Memory(memory) => {
                let message = memory.messages[position].clone();
                drop(content);
                return message.map(Body::Message).ok_or_else(|| self.damage_error());
            }
            Bodies::File(place) => (place.clone(), content.slots.span(position)),
        };
        if let Some(patch) = content.patches.get(&self.number) {
            return Ok(Body::Message(Arc::clone(patch)));
        }
        let (head, fault) = (content.slots.head(position), content.fault(self.number));
        drop(content);
        if fault.is_some() && !ignores_fault {
            return Err(self.damage_error());
        }
        let record = place.read_record(span.start, head).map_err(|source| {
            self.block.record_read_failure(self.number, &place, &source);
            MessageLost { bytes: head.bytes.into(), source }
        })?;
        Ok(Body::Record(head, record))
    }

    fn damage_error(&self) -> MessageLost {
        MessageLost { bytes: self.bytes() as u64, source: io::ErrorKind::InvalidData.into() }
    }
}

impl<Tag: Clone> Clone for StoredMessage<Tag> {
    fn clone(&self) -> Self {
        self.tagged(self.tag.clone())
    }
}

impl<Tag> Drop for StoredMessage<Tag> {
    fn drop(&mut self) {
        self.block.release(self.number);
    }
}

impl<Tag: fmt::Debug> fmt::Debug for StoredMessage<Tag> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StoredMessage").field(&self.head()).field(&self.tag).finish()
    }
}

/// Equal if both are the same message or have the same content.
impl<Tag: PartialEq> PartialEq for StoredMessage<Tag> {
    fn eq(&self, other: &Self) -> bool {
        let say_the_same = || matches!((self.load(), other.load()), (Ok(a), Ok(b)) if a == b);
        self.tag == other.tag && (self.key() == other.key() || say_the_same())
    }
}

#[cfg(test)]
#[path = "message_test.rs"]
mod tests;
