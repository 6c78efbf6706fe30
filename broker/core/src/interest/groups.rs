//! Shared subscription membership across this node's workers. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::client_id_claims::WorkerIndex;
use crate::interest::SharedMembers;
use crate::session::share_tag;
use crate::types::QoS;

/// The members of each group by worker.
#[derive(Debug, Default)]
pub(super) struct NodeGroups {
    groups: BTreeMap<Arc<str>, Group>,
    /// Whether messages for a group go to the same worker as long as it has connected members.
    is_sticky: bool,
}

#[derive(Debug, Default)]
struct Group {
    /// Sorted by worker, omitting those without members.
    workers: Vec<(WorkerIndex, SharedMembers)>,
    sticky_worker: Option<WorkerIndex>,
}

impl Group {
    fn total(&self) -> SharedMembers {
        self.workers.iter().fold(SharedMembers::NONE, |sum, (_, members)| sum.plus(*members))
    }

    fn connected(&self, worker: WorkerIndex, qos: QoS) -> u32 {
        let mut workers = self.workers.iter().filter(|(known, _)| *known == worker);
        workers.next().map_or(0, |(_, members)| connected_count(*members, qos))
    }

    /// The worker with the member at this position, and the position there.
    fn locate(
        &self,
        position: u32,
        count: impl Fn(&SharedMembers) -> u32,
    ) -> Option<(WorkerIndex, u32)> {
        let total: u32 = self.workers.iter().map(|(_, members)| count(members)).sum();
        let mut position = position.checked_rem(total)?;
        for (worker, members) in &self.workers {
            let count = count(members);
            if position < count {
                return Some((*worker, position));
            }
            position -= count;
        }
        None
    }
}

impl NodeGroups {
    pub(super) const fn set_sticky(&mut self, is_sticky: bool) {
        self.is_sticky = is_sticky;
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Updates a worker's member counts. Returns the node's totals if they changed.
    pub(super) fn set(
        &mut self,
        worker: WorkerIndex,
        filter: &Arc<str>,
        members: SharedMembers,
    ) -> Option<SharedMembers> {
        let group = self.groups.entry(Arc::clone(filter)).or_default();
        let before = group.total();
        let place = group.workers.binary_search_by_key(&worker, |(known, _)| *known);
        match (place, members == SharedMembers::NONE) {
            (Ok(at), true) => drop(group.workers.remove(at)),
            (Ok(at), false) => group.workers[at].1 = members,
            (Err(at), false) => group.workers.insert(at, (worker, members)),
            (Err(_), true) => {}
        }
        let after = group.total();
        if group.workers.is_empty() {
            self.groups.remove(filter);
        }
        (after != before).then_some(after)
    }

    /// Maps a member's position on this node to a worker and a position there, preferring connected
    /// members.
    pub(super) fn find_member(
        &mut self,
        filter: &str,
        position: u32,
        qos: QoS,
    ) -> Option<(WorkerIndex, u32)> {
        let (filter, offers) = share_tag::split(filter);
        let group = self.groups.get_mut(filter)?;
        if offers.is_some() {
            return group.locate(position, |members| members.in_memory());
        }
        if self.is_sticky
            && let Some(worker) = group.sticky_worker
            && let Some(position) = position.checked_rem(group.connected(worker, qos))
        {
            return Some((worker, position));
        }
        let place = group
            .locate(position, |members| connected_count(*members, qos))
            .or_else(|| group.locate(position, |members| members.offline))?;
        group.sticky_worker = Some(place.0);
        Some(place)
    }

    pub(super) fn iter_from(
        &self,
        from: Bound<Arc<str>>,
    ) -> impl Iterator<Item = (&Arc<str>, SharedMembers)> {
        self.groups.range((from, Bound::Unbounded)).map(|(filter, group)| (filter, group.total()))
    }
}

/// The connected members that get messages of this QoS from engines.
const fn connected_count(members: SharedMembers, qos: QoS) -> u32 {
    match qos {
        QoS::AtMostOnce => members.connected,
        _ => members.live(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(connected: u32, offline: u32) -> SharedMembers {
        SharedMembers { connected, offline, ..SharedMembers::NONE }
    }

    fn groups() -> (NodeGroups, Arc<str>) {
        let (mut groups, filter) = (NodeGroups::default(), Arc::from("$share/g/t"));
        assert_eq!(groups.set(WorkerIndex(2), &filter, members(1, 1)), Some(members(1, 1)));
        assert_eq!(groups.set(WorkerIndex(0), &filter, members(2, 0)), Some(members(3, 1)));
        assert_eq!(groups.set(WorkerIndex(1), &filter, members(0, 3)), Some(members(3, 4)));
        (groups, filter)
    }

    #[test]
    fn positions_run_over_the_connected_members_of_all_workers() {
        let (mut groups, filter) = groups();
        let places: Vec<_> =
            (0..4).map(|at| groups.find_member(&filter, at, QoS::AtLeastOnce).unwrap()).collect();
        let worker = |worker, at| (WorkerIndex(worker), at);
        assert_eq!(places, [worker(0, 0), worker(0, 1), worker(2, 0), worker(0, 0)]);
        groups.set(WorkerIndex(0), &filter, SharedMembers::NONE);
        groups.set(WorkerIndex(2), &filter, members(0, 1));
        assert_eq!(
            groups.find_member(&filter, 3, QoS::AtLeastOnce),
            Some(worker(2, 0)),
            "nobody is connected"
        );
        assert_eq!(groups.set(WorkerIndex(5), &filter, SharedMembers::NONE), None);
        groups.set(WorkerIndex(1), &filter, SharedMembers::NONE);
        groups.set(WorkerIndex(2), &filter, SharedMembers::NONE);
        assert_eq!((groups.find_member(&filter, 0, QoS::AtLeastOnce), groups.len()), (None, 0));
    }

    #[test]
    fn a_sticky_group_stays_with_its_worker_until_that_has_no_connected_member() {
        let (mut groups, filter) = groups();
        groups.set_sticky(true);
        assert_eq!(groups.find_member(&filter, 2, QoS::AtLeastOnce).unwrap().0, WorkerIndex(2));
        groups.set(WorkerIndex(1), &filter, members(9, 0));
        assert_eq!(groups.find_member(&filter, 2, QoS::AtLeastOnce).unwrap().0, WorkerIndex(2));
        groups.set(WorkerIndex(2), &filter, members(0, 2));
        assert_eq!(groups.find_member(&filter, 2, QoS::AtLeastOnce).unwrap().0, WorkerIndex(1));
    }
}
