//! The wire format of messages between hubs. Pure.

use broker_core::client_id_claims::{Claim, FromArbiter, ToArbiter, ToPeer};
use broker_core::interest::InterestMessage;
use broker_core::session::{HandoverItem, SessionState};
use broker_core::types::{Millis, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{FRAME_BODY_BYTES_MAX, FrameKind};

/// An [`InterestMessage`].
pub(super) const INTEREST: u8 = FrameKind::HUB_FIRST + 1;
/// A [`ToArbiter`].
pub(super) const TO_ARBITER: u8 = FrameKind::HUB_FIRST + 2;
/// A [`FromArbiter`].
pub(super) const FROM_ARBITER: u8 = FrameKind::HUB_FIRST + 3;
/// A [`ToPeer`].
pub(super) const TO_PEER: u8 = FrameKind::HUB_FIRST + 4;
/// A leading fragment of the next non-fragment frame. A session may exceed one frame.
pub(super) const PART: u8 = FrameKind::HUB_FIRST + 5;

/// A [`BacklogFrame`].
pub(super) const REMAINDER: u8 = FrameKind::HUB_FIRST + 6;
/// A batch of `broker_core::forward_batch_format`, with a channel's trailer.
pub(super) const NUMBERED: u8 = FrameKind::HUB_FIRST + 7;
/// A [`Heartbeat`].
pub(super) const HEARTBEAT: u8 = FrameKind::HUB_FIRST + 8;
/// The last kind of the hub's frames.
pub(super) const LAST: u8 = HEARTBEAT;

/// Transfers the messages that reached a node after it handed a session over.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum BacklogFrame {
    /// Requests the backlog.
    Fetch {
        /// The claim that took the session over.
        claim: Claim,
    },
    /// Returns the backlog.
    Fetched {
        /// The same claim.
        claim: Claim,
        /// The messages, in order.
        messages: Vec<HandoverItem>,
    },
}

/// Sent to each peer ten times a second, and first on a new link.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    /// Identifies the sender's process.
    pub(super) incarnation: u64,
    /// The process that `echo`, `acknowledged` and `gaps` are meant for; 0 if unknown.
    pub(super) recipient: u64,
    /// The sender's clock.
    pub(super) sent_at: Millis,
    /// The recipient's latest `sent_at`. All filter changes from before it precede this frame.
    pub(super) echo: Millis,
    /// The number of the last batch that needs no resending.
    pub(super) acknowledged: u64,
    /// How often the sender has started to forward again after giving up on the recipient.
    pub(super) gaps: u64,
    /// Whether the sender has or accepts clients.
    pub(super) is_serving: bool,
    /// The members with which the sender completes no round trip.
    pub(super) unreachable: Vec<NodeId>,
    /// The members that are [silent](super::channel::Channel::is_silent), which shows sooner.
    pub(super) silent: Vec<NodeId>,
    /// The members that must fence themselves. Only a leader with a quorum sets it.
    pub(super) fenced: Option<Vec<NodeId>>,
}

/// Maximum fragment size.
pub(super) const PART_BYTES_MAX: usize = FRAME_BODY_BYTES_MAX / 2;

/// Maximum reassembled size. A session's queue may reach 64 MiB by default.
pub(super) const WHOLE_BYTES_MAX: usize = 256 << 20;

/// Maximum message bytes in a session handover: half of a link's send buffer limit.
pub(super) const SESSION_BYTES_MAX: usize = 32 << 20;

/// A session in transit.
pub(super) type Session = Box<SessionState>;

/// A peer hub's message other than forwarded messages.
#[derive(Debug)]
pub(super) enum PeerMessage {
    Interest(InterestMessage),
    ToArbiter(ToArbiter),
    FromArbiter(FromArbiter),
    ToPeer(ToPeer<Session>),
    Remainder(BacklogFrame),
    Heartbeat(Heartbeat),
}

impl PeerMessage {
    /// The message of a frame; `None` when it can't be read.
    pub(super) fn decode(kind: u8, body: &[u8]) -> Option<Self> {
        match kind {
            INTEREST => decode(body).map(Self::Interest),
            TO_ARBITER => decode(body).map(Self::ToArbiter),
            FROM_ARBITER => decode(body).map(Self::FromArbiter),
            TO_PEER => decode(body).map(Self::ToPeer),
            REMAINDER => decode(body).map(Self::Remainder),
            HEARTBEAT => decode(body).map(Self::Heartbeat),
            _ => None,
        }
    }

    /// The frame's kind and body; `None` when it can't be encoded.
    pub(super) fn encode(&self) -> Option<(u8, Vec<u8>)> {
        match self {
            Self::Interest(message) => encode(message).map(|body| (INTEREST, body)),
            Self::ToArbiter(message) => encode(message).map(|body| (TO_ARBITER, body)),
            Self::FromArbiter(message) => encode(message).map(|body| (FROM_ARBITER, body)),
            Self::ToPeer(message) => encode(message).map(|body| (TO_PEER, body)),
            Self::Remainder(message) => encode(message).map(|body| (REMAINDER, body)),
            Self::Heartbeat(message) => encode(message).map(|body| (HEARTBEAT, body)),
        }
    }
}

fn encode(message: &impl Serialize) -> Option<Vec<u8>> {
    postcard::to_vec(message).ok()
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    match postcard::take_from_bytes(body) {
        Ok((message, [])) => Some(message),
        Ok(_) | Err(_) => None,
    }
}
