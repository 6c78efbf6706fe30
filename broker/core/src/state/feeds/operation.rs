//! What can be done to feeds. Pure data.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::feed::{FeedPlace, FeedSpec, Stamp};
use crate::state::MessageForm;

/// A change of feeds. A form is never changed; new ones are added at the end. The outcome is `NoFeed`
/// if the named feed does not exist.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FeedOperation<'a> {
    /// Replaces the set of feeds. A feed that stays keeps its queue and its members.
    Declare {
        /// The serial of the records behind the set. An older one than the last changes nothing.
        serial: u64,
        /// All feeds.
        feeds: Vec<FeedSpec>,
    },
    /// The proposer becomes the last member, in place of its node's earlier one. The outcome is
    /// `Attached`.
    Join {
        /// The feed's name.
        feed: &'a str,
    },
    /// A member leaves its messages to the first of the others.
    Leave {
        /// The feed's name.
        feed: &'a str,
        /// The member, as the outcome of `Join` named it.
        attachment: u64,
    },
    /// Messages leave the queue. Numbers are never reused, so a late repetition does no harm.
    Remove {
        /// The feed's name.
        feed: &'a str,
        /// The numbers of the messages.
        numbers: Cow<'a, [u64]>,
    },
    /// A message or an event for the matching feeds, and for nobody else.
    Offer {
        /// Where it comes from.
        stamp: Stamp,
        /// The message.
        message: MessageForm<'a>,
    },
    /// A member's [`Publication`](crate::feed::Publication).
    Publish {
        /// The only feed that gets it. `None`: all matching subscribers and feeds.
        feed: Option<&'a str>,
        /// Where it comes from.
        stamp: Cow<'a, Stamp>,
        /// The message.
        message: MessageForm<'a>,
    },
    /// A retained message for a new filter. It is left out if another one has replaced it.
    Retained {
        /// The feed's name.
        feed: &'a str,
        /// The message.
        message: MessageForm<'a>,
    },
    /// A new filter has got all its retained messages.
    RetainedDone {
        /// The feed's name.
        feed: &'a str,
        /// The filter.
        filter: &'a str,
    },
    /// Messages of a stream join the queue. The outcome is `Stale` if the feed has filters, or stands at
    /// another place. Since feature level 8.
    Fill {
        /// The feed's name.
        feed: &'a str,
        /// The messages and the move.
        #[serde(borrow)]
        fill: Box<FeedFill<'a>>,
    },
}

/// A window of a stream, with the move of the feed's place over it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FeedFill<'a> {
    /// The place that the proposer has seen.
    pub from: Option<FeedPlace>,
    /// The new place.
    pub to: FeedPlace,
    /// Messages between the two that retention has removed. They count as dropped.
    pub missed: u64,
    /// Those that the feed wants. Its limits drop none of them: the proposer waits for room.
    #[serde(borrow)]
    pub messages: Vec<(Stamp, MessageForm<'a>)>,
}
