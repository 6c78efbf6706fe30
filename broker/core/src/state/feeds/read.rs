//! Read access to feeds, for members, the admin API and personal data searches. Pure.
//!
//! Messages are selected under the lock, and loaded from disk after releasing it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use broker_admin_api::{MessagePlace, PersonRequest, PersonStep};

use super::{FeedOperation, FeedStore, envelope};
use crate::feed::{FeedPosition, Queued};
use crate::message_store::{Health, MessageLost, StoredMessage};
use crate::personal_data::{STEP_WORK, has_topic};
use crate::state::{Operation, QueueSearch, SHARDS};

/// Messages that a member scans before briefly releasing the lock.
const SCAN_MAX: usize = 4_096;

/// A peek stops at the message that reaches this size.
const PEEK_BYTES: usize = 4 << 20;

/// A member's role in its feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    /// The first member, which receives all unassigned messages.
    First,
    /// Another member joined earlier.
    Later,
    /// No longer a member.
    Gone,
}

/// How far a member has read.
#[derive(Debug, Clone, Default)]
pub struct FeedCursor {
    /// The last message number scanned, valid while the feed's `moves` count is unchanged.
    after: u64,
    moves: u64,
    /// The last number that it read in each lane. Lanes move as a whole.
    read: BTreeMap<u64, u64>,
}

/// The messages of one read.
struct Chosen {
    messages: Vec<(u64, StoredMessage)>,
    count_max: usize,
    bytes_left: usize,
}

impl Chosen {
    const fn new(count_max: usize, bytes_max: usize) -> Self {
        Self { messages: Vec::new(), count_max, bytes_left: bytes_max }
    }

    /// Adds a message unless it is lost. Returns whether another one fits.
    fn push(&mut self, number: u64, message: &StoredMessage) -> bool {
        if message.health() == Health::Lost {
            return true;
        }
        self.messages.push((number, message.clone()));
        self.bytes_left = self.bytes_left.saturating_sub(message.bytes());
        self.messages.len() < self.count_max && self.bytes_left > 0
    }

    fn load(self) -> Result<Vec<Queued>, MessageLost> {
        self.messages
            .iter()
            .map(|(number, stored)| envelope::decode_envelope(*number, stored))
            .collect()
    }
}

impl FeedStore {
    /// A member's role. `waker` is woken once, when it may have changed or a message arrives.
    #[must_use]
    pub fn watch_role(&self, name: &str, attachment: u64, waker: &Waker) -> MemberRole {
        let mut state = self.state();
        let members = state.get_mut(name).into_iter().flat_map(|feed| &mut feed.head.members);
        let found = members.enumerate().find(|(_, member)| member.attachment == attachment);
        let Some((position, member)) = found else { return MemberRole::Gone };
        member.waker = Some(waker.clone());
        if position == 0 { MemberRole::First } else { MemberRole::Later }
    }

    /// A member's unread messages, oldest first. It stops at the message that reaches a limit.
    ///
    /// # Errors
    /// A message can't be read from its file. The cursor is unchanged.
    pub fn read(
        &self,
        name: &str,
        attachment: u64,
        cursor: &mut FeedCursor,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<Queued>, MessageLost> {
        let mut chosen = Chosen::new(count_max, bytes_max);
        let before = cursor.clone();
        while self.scan(name, attachment, cursor, &mut chosen) {}
        chosen.load().inspect_err(|_| *cursor = before)
    }

    /// A member's first message with a number above `after`, whether it has read it or not.
    ///
    /// # Errors
    /// The message can't be read from its file.
    pub fn next_after(
        &self,
        name: &str,
        attachment: u64,
        after: u64,
    ) -> Result<Option<Queued>, MessageLost> {
        let moves = self.state().get_mut(name).map_or(0, |feed| feed.head.moves);
        let cursor = &mut FeedCursor { after, moves, read: BTreeMap::new() };
        let found = self.read(name, attachment, cursor, 1, usize::MAX)?.pop();
        Ok(found.filter(|queued| queued.number > after))
    }

    /// Scans part of the queue. Returns whether to continue.
    fn scan(
        &self,
        name: &str,
        attachment: u64,
        cursor: &mut FeedCursor,
        into: &mut Chosen,
    ) -> bool {
        let mut state = self.state();
        let Some(feed) = state.get_mut(name) else { return false };
        let position = feed.head.members.iter().position(|one| one.attachment == attachment);
        if cursor.moves != feed.head.moves {
            if !into.messages.is_empty() {
                return false;
            }
            (cursor.after, cursor.moves) = (0, feed.head.moves);
            let oldest = feed.oldest().unwrap_or(u64::MAX);
            cursor.read.retain(|_, last| *last >= oldest);
        }
        let mut unseen = feed.iter_after(cursor.after);
        for item in unseen.by_ref().take(SCAN_MAX) {
            let number = item.number;
            cursor.after = number;
            let is_own = Some(feed.lane_owner(item.lane)) == position;
            if is_own && cursor.read.get(&item.lane).is_none_or(|last| *last < number) {
                cursor.read.insert(item.lane, number);
                if !into.push(number, &item.message) {
                    return false;
                }
            }
        }
        unseen.next().is_some()
    }

    /// The oldest messages with a number above `after`, up to about 4 MiB. They stay in the queue.
    ///
    /// # Errors
    /// A message can't be read from its file.
    pub fn peek(
        &self,
        name: &str,
        after: u64,
        count_max: usize,
    ) -> Result<Vec<Queued>, MessageLost> {
        let mut chosen = Chosen::new(count_max, PEEK_BYTES);
        if let Some(feed) = self.state().get_mut(name) {
            for item in feed.iter_after(after).take_while(|_| count_max > 0) {
                if !chosen.push(item.number, &item.message) {
                    break;
                }
            }
        }
        chosen.load()
    }

    /// The feed's read position in its stream.
    #[must_use]
    pub fn stream_position(&self, name: &str) -> Option<FeedPosition> {
        self.state().get_mut(name)?.stream_position.clone()
    }

    /// The filters that still wait for their retained messages.
    #[must_use]
    pub fn new_filters(&self, name: &str) -> Vec<String> {
        self.state().get_mut(name).map(|feed| feed.head.new_filters.clone()).unwrap_or_default()
    }

    /// One batch of the search for messages from a user or on its topics. Runs after the shards.
    pub(crate) fn search(
        &self,
        person: &PersonRequest,
        feed: &str,
        after: u64,
    ) -> Result<QueueSearch, MessageLost> {
        let waiting = self.peek(feed, after, STEP_WORK)?;
        let next = waiting.last().map(|last| (feed.to_owned(), last.number)).or_else(|| {
            let state = self.state();
            let mut names = state.feeds.iter().map(|feed| &feed.head.spec.name);
            names.find(|name| name.as_str() > feed).map(|name| (name.clone(), 0))
        });
        let next = next.map(|(feed, after)| PersonStep::Queues(SHARDS, feed, after));
        let (mut search, mut numbers) = (QueueSearch { next, ..Default::default() }, Vec::new());
        for Queued { number, stamp, message } in waiting {
            let is_own = stamp.username.as_ref() == Some(&person.username);
            if is_own || has_topic(person, message.topic()) {
                numbers.push(number);
                search.found.push((MessagePlace::QueuedForOthers, Arc::new(message)));
            }
        }
        if !numbers.is_empty() {
            let removal = FeedOperation::Remove { feed, numbers: numbers.into() };
            let _ = Operation::Feed(removal).encode(&mut search.removals);
        }
        Ok(search)
    }
}
