//! Subscription interest changes exchanged between engines and their driver. Pure data.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// The sequence number of an engine's interest changes, consecutive from 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InterestSeq(pub u64);

/// A change to the set of filters that an engine's sessions subscribe to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InterestChange {
    /// First subscription to the filter.
    Added(Arc<str>),
    /// The last subscription to the filter was removed.
    Removed(Arc<str>),
    /// A shared subscription's member counts have changed.
    Shared {
        /// The whole Topic Filter, `$share/` and the share name included.
        filter: Arc<str>,
        /// The new counts. Zero removes the subscription.
        members: SharedMembers,
    },
    /// Like `Added`, but only QoS 0 is forwarded, since all subscribers receive QoS 1 and 2 from
    /// the replicated state. The two variants replace each other.
    AddedQoS0(Arc<str>),
}

impl InterestChange {
    /// The affected filter.
    #[must_use]
    pub fn filter(&self) -> &str {
        let (Self::Added(filter)
        | Self::AddedQoS0(filter)
        | Self::Removed(filter)
        | Self::Shared { filter, .. }) = self;
        filter
    }

    /// Converts the change for receivers that address its origin as `destination`. `node` is set if
    /// the origin is another node.
    #[must_use]
    pub fn to_remote(self, destination: Destination, node: Option<NodeId>) -> RemoteInterest {
        match self {
            Self::Added(filter) => RemoteInterest::Added(destination, filter),
            Self::AddedQoS0(filter) => RemoteInterest::AddedQoS0(destination, filter),
            Self::Removed(filter) => RemoteInterest::Removed(destination, filter),
            Self::Shared { filter, members } => {
                RemoteInterest::Shared { destination, node, filter, members }
            }
        }
    }
}

/// How many sessions of one engine or node share a Subscription.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedMembers {
    /// Connected members.
    pub connected: u32,
    /// Offline members, and busy ones: those without a free in-flight slot.
    pub offline: u32,
    /// Connected members that receive QoS 1 and 2 messages from the replicated state, or are busy.
    pub served_by_state: u32,
}

impl SharedMembers {
    /// No members.
    pub const NONE: Self = Self { connected: 0, offline: 0, served_by_state: 0 };

    /// Live, busy and offline members.
    pub(crate) const fn in_memory(self) -> u32 {
        self.live().saturating_add(self.offline)
    }

    /// Connected members that receive QoS 1 and 2 messages from engines.
    #[must_use]
    pub const fn live(self) -> u32 {
        self.connected.saturating_sub(self.served_by_state)
    }

    /// The field-wise sum.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            connected: self.connected.saturating_add(other.connected),
            offline: self.offline.saturating_add(other.offline),
            served_by_state: self.served_by_state.saturating_add(other.served_by_state),
        }
    }
}

/// Where forwarded messages go: another worker of this node or another node.
///
/// The driver assigns the numbers, 0 to 63, and keeps them while the destination lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Destination(u8);

impl Destination {
    /// Maximum number of destinations.
    pub const COUNT: usize = 64;

    /// The destination with this number, or `None` from 64 on.
    #[must_use]
    pub const fn new(number: u8) -> Option<Self> {
        if (number as usize) < Self::COUNT { Some(Self(number)) } else { None }
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }

    /// Its bit in a set of destinations.
    #[must_use]
    pub const fn bit(self) -> u64 {
        1 << self.0
    }
}

/// A change in another worker's or node's subscription interest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteInterest {
    /// It has a subscription to the filter.
    Added(Destination, Arc<str>),
    /// Like `Added`, for QoS 0 messages only.
    AddedQoS0(Destination, Arc<str>),
    /// It no longer subscribes to the filter.
    Removed(Destination, Arc<str>),
    /// Its member counts for a shared subscription have changed.
    Shared {
        /// The worker or node.
        destination: Destination,
        /// The node, when it is another one.
        node: Option<NodeId>,
        /// The whole Topic Filter, `$share/` and the share name included.
        filter: Arc<str>,
        /// The new counts. Zero removes the subscription there.
        members: SharedMembers,
    },
    /// It is temporarily unreachable, so other group members receive its share.
    SharedCleared(Destination),
    /// The destination was removed.
    Cleared(Destination),
    /// Whether its filter set is incomplete, so that it must receive every message.
    Unknown(Destination, bool),
    /// The peers for which messages are kept, as bit sets.
    Peers {
        /// All of them.
        kept: u64,
        /// Those whose filters may be outdated. They receive every QoS 1 and 2 message.
        stale: u64,
    },
    /// Too many filters have changed to list them.
    Many,
}

impl RemoteInterest {
    /// Whether it changes one entry of the [`FilterTable`](super::FilterTable).
    #[must_use]
    pub const fn is_single_filter(&self) -> bool {
        matches!(self, Self::Added(..) | Self::AddedQoS0(..) | Self::Removed(..))
    }
}
