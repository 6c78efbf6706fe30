//! The summary of a log entry, which the only voter stores in case the entry is lost. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster_state::Command;
use crate::state::feeds::FeedOperation;
use crate::state::{DelayForm, MessageForm, Operation};
use crate::types::QoS;

/// Maximum topics listed per entry. Further messages count under the empty topic.
const TOPICS_MAX: usize = 128;

/// An entry's messages on one topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) all: u64,
    pub(super) for_sessions: u64,
    /// For streams and feeds.
    pub(super) stamped: u64,
}

/// What is known about a lost entry. By default, nothing. Persisted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntrySummary {
    pub(super) topics: BTreeMap<String, Counts>,
    /// Whether the entry contains only acknowledgements and the listed messages.
    pub(super) is_complete: bool,
    /// The latest message ID after the entry.
    pub(super) last_id: u64,
}

impl EntrySummary {
    /// Summarises an entry's commands. `last_id` is the latest message ID after applying them.
    #[must_use]
    pub fn of(commands: &[Command], last_id: u64) -> Self {
        let mut this = Self { is_complete: true, last_id, ..Self::default() };
        for command in commands {
            match command {
                Command::Retain(change) => this.count(&change.topic, false, false),
                Command::LogGap(_) => this.is_complete = false,
                Command::Sessions(batch) => {
                    let mut rest = &batch.operations[..];
                    while let Ok((operation, tail)) = postcard::take_from_bytes(rest) {
                        this.add(operation);
                        rest = tail;
                    }
                }
                _ => {}
            }
        }
        this
    }

    fn add(&mut self, operation: Operation<'_>) {
        match operation {
            Operation::Publish { message, .. }
            | Operation::PublishShared { message, .. }
            | Operation::PublishAccepted { message, .. }
            | Operation::PublishAnywhere { message, .. } => self.add_message(message, true, false),
            Operation::PublishStamped(form) | Operation::PublishIfRetained(form) => {
                self.add_message(form.message, true, true)
            }
            Operation::Feed(FeedOperation::Offer { message, .. }) => {
                self.add_message(message, false, true);
            }
            Operation::Feed(FeedOperation::Publish { feed, message, .. }) => {
                self.add_message(message, feed.is_none(), feed.is_none());
            }
            Operation::PublishKeyed(form) => {
                let messages = form.others.into_iter().chain([form.message]);
                messages.for_each(|message| self.add_message(message, true, true));
                self.is_complete = false;
            }
            Operation::Delay(DelayForm { message, .. })
            | Operation::Deliver { message, .. }
            | Operation::Feed(FeedOperation::Retained { message, .. }) => {
                self.add_message(message, false, false);
                self.is_complete = false;
            }
            Operation::Acknowledge { .. }
            | Operation::Receive { .. }
            | Operation::Feed(FeedOperation::Remove { .. }) => {}
            _ => self.is_complete = false,
        }
    }

    fn add_message(&mut self, message: MessageForm<'_>, is_for_sessions: bool, is_stamped: bool) {
        let is_for_sessions = is_for_sessions && message.qos != QoS::AtMostOnce;
        self.count(message.topic().unwrap_or_default(), is_for_sessions, is_stamped);
    }

    fn count(&mut self, topic: &str, is_for_sessions: bool, is_stamped: bool) {
        let fits = self.topics.len() < TOPICS_MAX || self.topics.contains_key(topic);
        self.is_complete &= fits;
        let counts = self.topics.entry(if fits { topic } else { "" }.to_owned()).or_default();
        counts.all += 1;
        counts.for_sessions += u64::from(fits && is_for_sessions);
        counts.stamped += u64::from(fits && is_stamped);
    }
}
