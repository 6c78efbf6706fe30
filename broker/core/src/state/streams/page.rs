//! The results of a stream read: pages and their messages. Pure.

use std::sync::Arc;

use super::chunk_format::Records;
use crate::codec::packet::Publish;
use crate::codec::publish_topic;
use crate::feed::Stamp;
use crate::router::{Message, decode_stored};
use crate::state::MessageForm;
use crate::types::{Millis, NodeId, QoS};

/// The result of reading a stream at an offset.
#[derive(Debug, Clone)]
pub enum Read {
    /// A page of messages starting at the offset.
    Page(Page),
    /// The end of the stream.
    End,
    /// The message is being loaded from disk or a peer. Retry after the next change.
    Loading,
    /// The message was removed by retention or lost on all brokers. Resume at this offset.
    Overtaken(u64),
    /// There is no such stream.
    Gone,
}

/// In-memory messages shared by all readers. It can pin 256 KiB, so a waiting reader drops it.
#[derive(Debug, Clone)]
pub struct Page {
    pub(super) body: Arc<Message>,
    pub(super) incarnation: u64,
    /// The offset of the body's first record.
    pub(super) first: u64,
    /// Number of records before the requested offset.
    pub(super) skipped: usize,
}

impl Page {
    /// The messages in order, without the erased ones. Some may have expired.
    pub fn iter(&self) -> impl Iterator<Item = Item<'_>> {
        let records = self.records();
        (self.skipped..records.count()).filter_map(move |at| records.item(self.first, at))
    }

    /// The first offset after the page.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.first + self.records().count() as u64
    }

    /// As [`super::Bounds::incarnation`].
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) fn records(&self) -> Records<'_> {
        Records::of(self.body.frame())
    }
}

/// A message of a stream.
#[derive(Debug, Clone, Copy)]
pub struct Item<'a> {
    /// Its zero-based position in the stream.
    pub offset: u64,
    /// Its ID, roughly the Unix time in microseconds. IDs increase, with gaps.
    pub id: u64,
    /// When its Message Expiry Interval ends.
    pub expires_at: Millis,
    pub(super) node: NodeId,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    pub(super) frame: &'a [u8],
    pub(super) stamp: &'a [u8],
}

impl<'a> Item<'a> {
    /// The Topic Name.
    #[inline]
    #[must_use]
    pub fn topic(&self) -> &'a str {
        publish_topic(self.frame).unwrap_or_default()
    }

    /// As [`Message::as_publish`].
    #[inline]
    #[must_use]
    pub fn as_publish(&self) -> Option<Publish<'a>> {
        Some(Publish { qos: self.qos, retain: self.retain, ..decode_stored(self.frame)? })
    }

    /// The message as encoded in an operation.
    #[must_use]
    pub const fn form(&self) -> MessageForm<'a> {
        let Self { qos, retain, expires_at, frame, .. } = *self;
        MessageForm { qos, retain, expires_at, frame }
    }

    /// A copy of the message.
    #[must_use]
    pub fn to_message(&self) -> Message {
        self.form().to_message()
    }

    /// As [`Message::bytes`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.frame.len()
    }

    /// The publisher's Client Identifier.
    #[must_use]
    pub fn client_id(&self) -> &'a str {
        self.publisher().0
    }

    /// The client ID and username, from the first fields of the stamp.
    pub(super) fn publisher(&self) -> (&'a str, Option<&'a str>) {
        postcard::from_bytes::<(u64, _)>(self.stamp).map_or(("", None), |(_, publisher)| publisher)
    }

    /// Origin metadata.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        let stamp: Stamp = postcard::from_bytes(self.stamp).unwrap_or_default();
        if stamp.id == 0 { Stamp { id: self.id, node: self.node, ..stamp } } else { stamp }
    }
}
