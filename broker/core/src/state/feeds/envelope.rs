//! A message with its stamp, as a feed stores it: the stamp as postcard, then the frame. Pure.
//!
//! Files treat both as one frame, so the stamp leaves memory with its message.

use std::io;

use crate::feed::{Queued, Stamp};
use crate::router::Message;
use crate::state::MessageForm;
use crate::stored::{MessageLost, StoredMessage};

/// `None` if the stamp can't be encoded, which no stamp causes.
pub(crate) fn seal(stamp: &Stamp, message: MessageForm<'_>) -> Option<Message> {
    let stamp = postcard::to_extend(stamp, Vec::with_capacity(128)).ok()?;
    Some(message.behind(&stamp))
}

/// Reads what [`seal`] made, from its file if it is in one.
pub(crate) fn open(number: u64, stored: &StoredMessage) -> Result<Queued, MessageLost> {
    let sealed = stored.load()?;
    let (stamp, frame) = postcard::take_from_bytes(sealed.frame()).map_err(|error| {
        MessageLost { bytes: sealed.bytes() as u64, source: io::Error::other(error) }
    })?;
    let message = Message::from_frame(sealed.qos(), sealed.retain(), sealed.expires_at(), frame);
    Ok(Queued { number, stamp, message })
}
