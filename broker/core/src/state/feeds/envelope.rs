//! The storage format of a feed message: the stamp as postcard, then the frame. Pure.
//!
//! Storage treats both as one frame, so the stamp is spilled to disk with its message.

use std::io;

use crate::feed::{Queued, Stamp};
use crate::message_store::{MessageLost, StoredMessage};
use crate::router::Message;
use crate::state::MessageForm;

/// Returns `None` if the stamp cannot be encoded, which never occurs in practice.
pub(crate) fn encode_envelope(stamp: &Stamp, message: MessageForm<'_>) -> Option<Message> {
    let mut prefix = Vec::with_capacity(128);
    postcard::to_extend(stamp, &mut prefix).ok()?;
    Some(message.prefixed_message(&prefix))
}

/// Decodes the output of [`encode_envelope`], reading it from disk if necessary.
pub(crate) fn decode_envelope(number: u64, stored: &StoredMessage) -> Result<Queued, MessageLost> {
    let sealed = stored.load()?;
    let (stamp, frame) = postcard::take_from_bytes(sealed.frame()).map_err(|error| {
        MessageLost { bytes: sealed.bytes() as u64, source: io::Error::other(error) }
    })?;
    let message = Message::from_frame(sealed.qos(), sealed.retain(), sealed.expires_at(), frame);
    Ok(Queued { number, stamp, message })
}
