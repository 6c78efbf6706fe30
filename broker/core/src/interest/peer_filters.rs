//! The filters and groups that one peer has advertised. Pure.
//!
//! Each snapshot starts a round and is merged into the old set. Entries that the round omits become
//! stale when it ends, and are removed in batches.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::interest::{InterestChange, SharedMembers};

/// A set of filters, and the members of groups.
#[derive(Debug, Default)]
pub(super) struct PeerFilters {
    /// Each filter's QoS 0-only flag, and the last round that included it.
    filters: BTreeMap<Arc<str>, (bool, u32)>,
    /// Omits groups without members.
    groups: BTreeMap<Arc<str>, (SharedMembers, u32)>,
    round: u32,
    /// The cursor of the cleanup scan.
    sweep: Option<Bound<Arc<str>>>,
}

impl PeerFilters {
    pub(super) fn len(&self) -> usize {
        self.filters.len() + self.groups.len()
    }

    pub(super) fn begin_round(&mut self) {
        self.round = self.round.wrapping_add(1);
        self.sweep = None;
    }

    /// Applies a change. Returns false if it is redundant.
    pub(super) fn apply(&mut self, change: &InterestChange) -> bool {
        match change {
            InterestChange::Added(filter) | InterestChange::AddedQoS0(filter) => {
                let is_qos0 = matches!(change, InterestChange::AddedQoS0(_));
                let before = self.filters.insert(Arc::clone(filter), (is_qos0, self.round));
                before.is_none_or(|(was_qos0, _)| was_qos0 != is_qos0)
            }
            InterestChange::Removed(filter) => self.filters.remove(filter).is_some(),
            InterestChange::Shared { filter, members } if *members == SharedMembers::NONE => {
                self.groups.remove(filter).is_some()
            }
            InterestChange::Shared { filter, members } => {
                let before = self.groups.insert(Arc::clone(filter), (*members, self.round));
                before.is_none_or(|(known, _)| known != *members)
            }
        }
    }

    /// Ends the snapshot and starts removing stale filters. Returns removals for stale groups.
    pub(super) fn end_round(&mut self) -> Vec<InterestChange> {
        self.sweep = Some(Bound::Unbounded);
        let stale = self.groups.extract_if(.., |_, (_, round)| *round != self.round);
        let members = SharedMembers::NONE;
        stale.map(|(filter, _)| InterestChange::Shared { filter, members }).collect()
    }

    pub(super) const fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Scans the next `count` filters, removing and returning the stale ones.
    pub(super) fn sweep(&mut self, count: usize) -> Vec<InterestChange> {
        let Some(from) = self.sweep.take() else { return Vec::new() };
        let next = self.filters.range((from.clone(), Bound::Unbounded)).nth(count);
        let next = next.map(|(filter, _)| Arc::clone(filter));
        let slice = (from, next.clone().map_or(Bound::Unbounded, Bound::Excluded));
        self.sweep = next.map(Bound::Included);
        let stale = self.filters.extract_if(slice, |_, (_, round)| *round != self.round);
        stale.map(|(filter, _)| InterestChange::Removed(filter)).collect()
    }

    /// The filters, each with its QoS 0-only flag.
    pub(super) fn filters(&self) -> impl Iterator<Item = (&Arc<str>, bool)> {
        self.filters.iter().map(|(filter, (is_qos0, _))| (filter, *is_qos0))
    }

    pub(super) fn groups(
        &self,
        from: Bound<Arc<str>>,
    ) -> impl Iterator<Item = (&Arc<str>, SharedMembers)> {
        self.groups.range((from, Bound::Unbounded)).map(|(filter, (members, _))| (filter, *members))
    }
}
