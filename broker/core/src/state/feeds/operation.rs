//! Raft operations on feeds. Pure data.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::feed::{FeedPosition, FeedSpec, Stamp};
use crate::state::MessageForm;

/// An operation on feeds. Persisted: never change a variant, and only append new ones. The outcome
/// is `NoFeed` if the feed does not exist.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FeedOperation<'a> {
    /// Replaces the set of feeds. Remaining feeds keep their queues and members.
    Declare {
        /// The serial of the source records. A declaration with an older serial is ignored.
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
    /// Removes a member, and reassigns its messages to the first remaining one.
    Leave {
        /// The feed's name.
        feed: &'a str,
        /// The attachment ID returned by `Join`.
        attachment: u64,
    },
    /// Removes messages from the queue. Numbers are never reused, so late retries are harmless.
    Remove {
        /// The feed's name.
        feed: &'a str,
        /// The numbers of the messages.
        numbers: Cow<'a, [u64]>,
    },
    /// Offers a message or event to the matching feeds only.
    Offer {
        /// Origin metadata.
        stamp: Stamp,
        /// The message.
        message: MessageForm<'a>,
    },
    /// A member's [`Publication`](crate::feed::Publication).
    Publish {
        /// The only feed that gets it. `None`: all matching subscribers and feeds.
        feed: Option<&'a str>,
        /// Origin metadata.
        stamp: Cow<'a, Stamp>,
        /// The message.
        message: MessageForm<'a>,
    },
    /// Enqueues a retained message for a new filter, unless it has since been replaced.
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
    /// Enqueues messages from a stream. The outcome is `Stale` if the feed has filters or is at a
    /// different position. Since feature level 8.
    Fill {
        /// The feed's name.
        feed: &'a str,
        /// The messages and the position change.
        #[serde(borrow)]
        fill: Box<FeedFill<'a>>,
    },
}

/// A range of stream messages, and the feed's positions before and after it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FeedFill<'a> {
    /// The position that the proposer observed.
    pub from: Option<FeedPosition>,
    /// The new position.
    pub to: FeedPosition,
    /// Messages between the two that retention has removed. They count as dropped.
    pub missed: u64,
    /// The matching messages. Limits drop none of them: the proposer waits for capacity.
    #[serde(borrow)]
    pub messages: Vec<(Stamp, MessageForm<'a>)>,
}
