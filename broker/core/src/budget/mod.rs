//! The one rule for all limits that clients share (ADR 31). Pure.
//!
//! Up to the limit, everyone is admitted. Beyond it lies a reserve for small owners: at first for
//! those with less than a sixteenth of the limit, and that allowance halves as the reserve fills.
//! Publishers wait before a connected client that keeps up reaches its allowance.

mod largest;
mod owners;
mod pool;

use std::ops::{Add, Sub};

pub use largest::{Holding, LargestUsers, SessionLoad};
pub use owners::NameHash;
pub(crate) use owners::{Owner, Owners};
pub(crate) use pool::{Account, Pool};

/// The memory of a subscription in its session and in the routing tables, without its filter.
pub const SUBSCRIPTION_BYTES: u64 = 256;

/// The first allowance is the limit divided by this.
const SMALL: u64 = 16;
/// The same for [`Reserve::Offline`].
const VERY_SMALL: u64 = 128;
/// A team's connected client can always queue the team's limit divided by this.
const TINY: u64 = 1_024;
/// A reserve is used in this many equal steps, each of which halves the allowance.
const STEPS: u64 = 16;
/// Publishers wait for a queue that would not be admitted at this multiple of its size. The rest is
/// for the messages that other engines have accepted already.
const HEADROOM: u64 = 4;

/// An amount of messages, or of other items, and their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of items.
    pub count: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Load {
    /// One item of this size.
    #[must_use]
    pub const fn one(bytes: u64) -> Self {
        Self { count: 1, bytes }
    }

    pub(crate) const fn times(self, factor: u64) -> Self {
        Self { count: self.count.saturating_mul(factor), bytes: self.bytes.saturating_mul(factor) }
    }

    /// This percentage of a limit.
    #[must_use]
    pub fn percent(self, percent: u8) -> Self {
        let part = |all| u64::try_from(u128::from(all) * u128::from(percent) / 100).unwrap_or(all);
        Self { count: part(self.count), bytes: part(self.bytes) }
    }
}

impl Add for Load {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { count: self.count + other.count, bytes: self.bytes + other.bytes }
    }
}

impl Sub for Load {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { count: self.count - other.count, bytes: self.bytes - other.bytes }
    }
}

/// How far a small owner may take the total beyond its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reserve {
    /// An eighth of the limit. Client IDs cost nothing, so one application can use it up.
    Common,
    /// For the offline queues of very small users. It ends before it would lower the allowance of `Last`.
    Offline,
    /// From an eighth to half of the limit, for connected sessions and for users.
    Last,
}

impl Reserve {
    /// How far beyond a limit it begins and ends.
    const fn bounds(self, limit: u64) -> (u64, u64) {
        let (eighth, half) = (limit / 8, limit / 2);
        match self {
            Self::Common => (0, eighth),
            Self::Offline => (eighth, eighth + (half - eighth) / STEPS),
            Self::Last => (eighth, half),
        }
    }
}

/// A shared limit and its use, including the item that asks for admission. The default admits all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Budget {
    /// The use.
    pub used: Load,
    /// The limit, without its reserves.
    pub limit: Load,
}

impl Budget {
    /// The budget of a team's queues, whose reserves lie within its percentage of the total limit.
    #[must_use]
    pub fn of_team(used: Load, total: Load, percent: u8) -> Self {
        let Load { count, bytes } = total.percent(percent);
        Self { used, limit: Load { count: count / 3 * 2, bytes: bytes / 3 * 2 } }
    }

    /// Whether the limit is not exceeded.
    #[inline]
    pub(crate) const fn is_within_limit(&self) -> bool {
        self.used.count <= self.limit.count && self.used.bytes <= self.limit.bytes
    }

    /// Whether an owner of `held` is admitted.
    #[inline]
    pub(crate) fn admits(&self, held: Load, reserve: Reserve) -> bool {
        self.is_within_limit()
            || held.count < allowance(self.used.count, self.limit.count, reserve)
                && held.bytes < allowance(self.used.bytes, self.limit.bytes, reserve)
    }

    /// Whether a queue takes a message. A connected client that keeps up takes one of any size.
    #[inline]
    pub(crate) fn admits_queued(&self, queue: Load, bytes: u64, is_connected: bool) -> bool {
        match is_connected {
            true => self.admits(queue, Reserve::Last),
            false => self.admits(queue + Load::one(bytes), Reserve::Common),
        }
    }

    /// The same for a team, whose backlog may be above a lowered quota. That must not shut out its
    /// connected clients, so each of them can always queue a small part of the limit.
    #[cold]
    pub(crate) fn admits_team_queued(&self, queue: Load, bytes: u64, is_connected: bool) -> bool {
        let Load { count, bytes: held } = queue + Load::one(bytes);
        self.admits_queued(queue, bytes, is_connected)
            || is_connected
                && count <= self.limit.count.div_ceil(TINY)
                && held <= self.limit.bytes / TINY
    }

    /// The budget if a queue in it were [`HEADROOM`] times as long.
    #[inline]
    fn with_headroom(&self, queue: Load) -> Self {
        Self { used: self.used + queue.times(HEADROOM - 1), ..*self }
    }

    /// Whether a connected client's queue is so near its allowance that publishers should wait.
    #[inline]
    pub(crate) fn is_crowded_by(&self, queue: Load) -> bool {
        !self.with_headroom(queue).admits(queue.times(HEADROOM), Reserve::Last)
            && queue != Load::default()
    }

    /// The same for a team.
    #[cold]
    pub(crate) fn is_team_crowded_by(&self, queue: Load) -> bool {
        !self.with_headroom(queue).admits_team_queued(queue.times(HEADROOM), 0, true)
            && queue != Load::default()
    }

    /// Whether any queue of at most this size could crowd the budget.
    #[inline]
    pub(crate) fn may_be_crowded(&self, queue_max: Load) -> bool {
        let Load { count, bytes } = self.used;
        let longest = Load { count: count.min(queue_max.count), bytes: bytes.min(queue_max.bytes) };
        !self.with_headroom(longest).is_within_limit()
    }

    /// Whether half of [`Reserve::Last`] is still free.
    pub(crate) const fn has_half_reserve(&self) -> bool {
        self.used.count <= self.limit.count.saturating_add(self.limit.count / 16 * 5)
            && self.used.bytes <= self.limit.bytes.saturating_add(self.limit.bytes / 16 * 5)
    }

    /// Whether nobody is admitted.
    #[inline]
    pub(crate) fn is_exhausted(&self) -> bool {
        !self.admits(Load::default(), Reserve::Last)
    }

    /// The bytes that are used beyond the limit and all reserves.
    pub(crate) const fn excess_bytes(&self) -> u64 {
        let reserve = Reserve::Last.bounds(self.limit.bytes).1;
        self.used.bytes.saturating_sub(self.limit.bytes.saturating_add(reserve))
    }

    /// The same use under a multiple of the limit.
    pub(crate) const fn times(self, factor: u64) -> Self {
        Self { limit: self.limit.times(factor), ..self }
    }
}

/// What an owner must stay below to be admitted.
#[cold]
fn allowance(used: u64, limit: u64, reserve: Reserve) -> u64 {
    if used <= limit {
        return u64::MAX;
    }
    let (start, end) = reserve.bounds(limit);
    let step_size = ((end - start) / STEPS).max(1);
    match (used - limit).saturating_sub(start) / step_size {
        step @ ..STEPS if reserve == Reserve::Offline => (limit / VERY_SMALL) >> step,
        step @ ..STEPS => (limit / SMALL) >> step,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Lets each owner in turn add an item, until none is admitted. Returns the total.
    fn fill(owners: &mut [Load], bytes: u64, limit: Load, reserve: Reserve) -> Load {
        let mut used = Load::default();
        loop {
            let before = used;
            for held in &mut *owners {
                if (Budget { used: used + Load::one(bytes), limit }).admits(*held, reserve) {
                    (used, *held) = (used + Load::one(bytes), *held + Load::one(bytes));
                }
            }
            if used == before {
                return used;
            }
        }
    }

    proptest! {
        #[test]
        fn greedy_owners_reach_the_limit_and_stay_within_the_reserve(
            count in 0..5_000_u64,
            bytes in 0..1_000_000_u64,
            size in 1..2_000_u64,
            owners in 1..3_000_usize,
            reserve in prop_oneof![Just(Reserve::Common), Just(Reserve::Last)],
        ) {
            let limit = Load { count, bytes };
            let used = fill(&mut vec![Load::default(); owners], size, limit, reserve);
            prop_assert!(used.count >= count || used.bytes + size > bytes);
            prop_assert!(used.count <= count + reserve.bounds(count).1);
            prop_assert!(used.bytes <= bytes + reserve.bounds(bytes).1);
        }

        #[test]
        fn no_number_of_offline_queues_shuts_out_a_connected_one(
            size in 1..100_000_u64,
            owners in 1..20_000_usize,
        ) {
            let limit = Load { count: 16_384, bytes: 16 << 20 };
            let used = fill(&mut vec![Load::default(); owners], size, limit, Reserve::Common);
            let budget = Budget { used: used + Load::one(1 << 16), limit };
            let queue = Load { count: 50, bytes: 50_000 };
            prop_assert!(budget.admits_queued(queue, 1 << 16, true));
        }
    }

    #[test]
    fn long_offline_queues_with_a_user_each_leave_the_reserve_to_short_ones() {
        let limit = Load { count: 1 << 20, bytes: 1 << 30 };
        let used = fill(&mut [Load::default(); 100], 10_000, limit, Reserve::Offline);
        assert!(Budget { used, limit }.admits_queued(Load::one(1 << 20), 100, false));
    }

    #[test]
    fn beyond_the_limit_the_largest_owners_are_refused_first() {
        let limit = Load { count: u64::MAX, bytes: 128_000 };
        let largest = |used| {
            let budget = Budget { used: Load::one(used), limit };
            (0..200_000).rev().find(|it| budget.admits(Load::one(*it), Reserve::Common))
        };
        let admitted = [128_000, 128_001, 129_000, 130_000, 144_000].map(largest);
        assert_eq!(admitted, [Some(199_999), Some(7_999), Some(3_999), Some(1_999), None]);
    }
}
