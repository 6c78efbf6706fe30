//! One feed's queue, limits and assignment of messages to members. Pure.
//!
//! A message is assigned to the member on the broker that received it. Without such a member, or in
//! an ordered feed, it is assigned to the first member. New members join at the end, so they take
//! no messages from existing ones.

use std::task::Waker;

use serde::{Deserialize, Serialize};

use crate::feed::{FeedPosition, FeedSpec, WhenFull};
use crate::message_store::StoredMessage;
use crate::sorted_list::Sorted;
use crate::types::{NodeId, QoS};

/// The lane of unassigned messages. No attachment has this ID.
pub(crate) const COMMON_LANE: u64 = 0;

#[derive(Debug, Clone, Default)]
pub(crate) struct Feed {
    pub(crate) head: Head,
    pub(crate) items: Sorted<Item, 512>,
    pub(crate) bytes: u64,
    /// Only a feed without filters has one.
    pub(crate) stream_position: Option<FeedPosition>,
}

/// A feed's metadata. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) spec: FeedSpec,
    /// In the order of joining; one for each node at most.
    pub(crate) members: Vec<Member>,
    /// Incremented whenever messages may have been reassigned.
    pub(crate) moves: u64,
    pub(crate) dropped: u64,
    /// Filters that still wait for their retained messages.
    pub(crate) new_filters: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) attachment: u64,
    pub(crate) node: NodeId,
    /// The node's process.
    pub(crate) start: u64,
    /// Set on the member's own node while it waits for a change.
    #[serde(skip)]
    pub(crate) waker: Option<Waker>,
}

/// A queued message.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) number: u64,
    /// The attachment of the member that it is assigned to, or the common lane.
    pub(crate) lane: u64,
    pub(crate) message: StoredMessage,
}

impl Feed {
    /// The lowest number in the queue.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.items.first().map(|item| item.number)
    }

    /// The messages with a number above `number`, in order. Numbers start at 1.
    pub(crate) fn iter_after(&self, number: u64) -> impl Iterator<Item = &Item> {
        self.items.iter_after(&|item| item.number <= number)
    }

    /// Applies a new declaration. Lower limits take effect with the next message.
    pub(crate) fn redeclare(&mut self, spec: FeedSpec) {
        self.stream_position.take_if(|_| !spec.filters.is_empty());
        let head = &mut self.head;
        let is_new = |filter: &&String| {
            spec.wants_retained
                && (head.new_filters.contains(filter) || !head.spec.filters.contains(filter))
        };
        head.new_filters = spec.filters.iter().filter(is_new).cloned().collect();
        head.moves += u64::from(head.spec.is_ordered != spec.is_ordered);
        head.spec = spec;
    }

    /// The position of the member that has a lane's messages.
    pub(crate) fn lane_owner(&self, lane: u64) -> usize {
        let position = self.head.members.iter().position(|member| member.attachment == lane);
        position.filter(|_| !self.head.spec.is_ordered).unwrap_or(0)
    }

    /// Queues a message that `node` received. False if it is dropped instead.
    pub(crate) fn push(
        &mut self,
        number: u64,
        node: NodeId,
        message: &StoredMessage,
        woken: &mut Vec<Waker>,
    ) -> bool {
        // A message that was not refused is acknowledged, so it may exceed the limits.
        let FeedSpec { messages_max, bytes_max, .. } = self.head.spec;
        let is_forced = self.refuses_when_full()
            && message.qos() != QoS::AtMostOnce
            && self.items.len() as u64 / 2 < messages_max
            && self.bytes / 2 < bytes_max;
        if !is_forced && !self.make_space(message.bytes() as u64) {
            self.head.dropped += 1;
            return false;
        }
        let local = self.head.members.iter().find(|member| member.node == node);
        let local = local.filter(|_| !self.head.spec.is_ordered);
        let lane = local.map_or(COMMON_LANE, |member| member.attachment);
        self.insert(number, lane, message.clone());
        let owner = self.lane_owner(lane);
        woken.extend(self.head.members.get_mut(owner).and_then(|member| member.waker.take()));
        true
    }

    pub(crate) fn refuses_when_full(&self) -> bool {
        self.head.spec.when_full == WhenFull::Refuse
    }

    fn is_full(&self, bytes: u64) -> bool {
        let FeedSpec { messages_max, bytes_max, .. } = self.head.spec;
        !self.items.is_empty()
            && (self.items.len() as u64 >= messages_max || self.bytes + bytes > bytes_max)
    }

    /// Whether a message of this size is accepted, possibly by evicting older ones. One oversized
    /// message must not empty the whole queue.
    pub(crate) fn can_accept(&self, bytes: u64) -> bool {
        let FeedSpec { bytes_max, when_full, .. } = self.head.spec;
        !self.is_full(bytes) || when_full == WhenFull::DropOldest && bytes <= bytes_max
    }

    fn make_space(&mut self, bytes: u64) -> bool {
        if !self.can_accept(bytes) {
            return false;
        }
        while self.is_full(bytes)
            && let Some(oldest) = self.oldest()
        {
            self.remove(oldest);
            self.head.dropped += 1;
        }
        true
    }

    /// Adds a message, ignoring the limits.
    pub(crate) fn insert(&mut self, number: u64, lane: u64, message: StoredMessage) {
        self.bytes += message.bytes() as u64;
        self.items.push(Item { number, lane, message });
    }

    pub(crate) fn remove(&mut self, number: u64) {
        if let Some(item) = self.items.remove(|item| item.number.cmp(&number)) {
            self.bytes -= item.message.bytes() as u64;
        }
    }

    /// Ends memberships.
    pub(crate) fn remove_members(
        &mut self,
        is_gone: impl Fn(&Member) -> bool,
        woken: &mut Vec<Waker>,
    ) {
        if self.head.members.iter().any(&is_gone) {
            woken.extend(self.take_wakers());
            self.head.members.retain(|member| !is_gone(member));
            self.head.moves += 1;
        }
    }

    pub(crate) fn take_wakers(&mut self) -> impl Iterator<Item = Waker> {
        self.head.members.iter_mut().filter_map(|member| member.waker.take())
    }
}

impl From<Head> for Feed {
    fn from(head: Head) -> Self {
        Self { head, ..Self::default() }
    }
}
