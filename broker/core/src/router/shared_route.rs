//! The eligible members of one shared subscription group in a route. Pure.

use std::sync::Arc;

use broker_policy::Action;

use super::entry::Subscriber;
use super::recipients::{Target, merge};
use super::shared::{Group, GroupIndex, MemberHolder, MemberPlace, RemoteMembers};
use crate::interest::{Destination, SharedMembers};
use crate::session::{SessionSlot, Sessions};
use crate::types::NodeId;

/// Selects a subset of group members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Connected members.
    Connected,
    /// Connected members that receive QoS 1 and 2 from engines, not from the replicated state.
    Live,
    /// Offline and busy members.
    Offline,
}

impl Presence {
    const fn count_in(self, members: SharedMembers) -> u32 {
        match self {
            Self::Connected => members.connected,
            Self::Live => members.live(),
            Self::Offline => members.offline,
        }
    }
}

/// A group within a route. Each message goes to one member.
#[derive(Debug)]
pub(crate) struct SharedRoute {
    pub(crate) group: GroupIndex,
    pub(crate) key: Arc<str>,
    /// Connected local members, sorted by session.
    pub(crate) connected: Vec<Target>,
    /// The subset not served by the replicated state; `None` if it equals `connected`.
    live: Option<Vec<Target>>,
    /// Offline and busy local members.
    pub(crate) offline: Vec<Target>,
    /// Local members that lack permission to receive the topic.
    pub(crate) denied: u64,
    /// Members elsewhere, in the order of their holders.
    remote: Vec<RemoteMembers>,
    /// The index in `remote` at which the local members sort.
    local_index: usize,
    /// The number of local in-memory members that other engines see.
    in_memory_here: u32,
}

impl SharedRoute {
    pub(super) fn new(
        index: GroupIndex,
        group: &Group,
        here: MemberHolder,
        topic: &str,
        sessions: &Sessions,
    ) -> Self {
        let mut denied = 0;
        let mut targets = |members: &[Subscriber]| -> Vec<Target> {
            let may_receive = |member: &&Subscriber| {
                let session = sessions.get(member.session);
                let may = session.is_some_and(|session| {
                    session.authorizer.allows(Action::Receive, topic)
                        && session.may_keep_subscription(&group.key)
                });
                denied += u64::from(!may);
                may
            };
            let members = members.iter().filter(may_receive);
            members.map(|member| merge(member.session, std::iter::once(member))).collect()
        };
        let (connected, mut offline) = (targets(&group.connected), targets(&group.offline));
        let busy = group.connected.iter().filter(|member| member.is_busy);
        let busy = busy.filter_map(|it| {
            connected.binary_search_by_key(&it.session, |target| target.session).ok()
        });
        offline.extend(busy.map(|at| connected[at].clone()));
        let is_served = |member: &&Subscriber| !member.is_live();
        let served = group.connected.iter().filter(is_served).map(|member| member.session);
        let served: Vec<SessionSlot> = served.collect();
        let is_live = |target: &&Target| served.binary_search(&target.session).is_err();
        let live = || connected.iter().filter(is_live).cloned().collect();
        let live = (!served.is_empty()).then(live);
        let local_index = group.remote.partition_point(|remote| remote.holder < here);
        let (key, remote) = (Arc::clone(&group.key), group.remote.clone());
        Self {
            group: index,
            key,
            connected,
            live,
            offline,
            denied,
            remote,
            local_index,
            in_memory_here: group.members().in_memory(),
        }
    }

    /// The group's contribution to the route's cache cost.
    pub(super) fn size(&self) -> usize {
        self.connected.len() + self.offline.len() + self.remote.len()
    }

    pub(crate) fn local_members(&self, presence: Presence) -> &[Target] {
        match presence {
            Presence::Connected => &self.connected,
            Presence::Live => self.live.as_ref().unwrap_or(&self.connected),
            Presence::Offline => &self.offline,
        }
    }

    pub(crate) fn remote_count(&self, presence: Presence) -> u32 {
        self.remote.iter().map(|remote| presence.count_in(remote.members)).sum()
    }

    pub(crate) fn total(&self, presence: Presence) -> u32 {
        self.remote_count(presence) + self.local_members(presence).len() as u32
    }

    /// The member at a position below [`Self::total`].
    pub(crate) fn locate(&self, mut position: u32, presence: Presence) -> Option<MemberPlace> {
        let (before, after) = self.remote.split_at(self.local_index);
        if let Some(place) = locate_among(before, &mut position, presence) {
            return Some(place);
        }
        let here = self.local_members(presence).len() as u32;
        if position < here {
            return Some(MemberPlace::Here(position));
        }
        position -= here;
        locate_among(after, &mut position, presence)
    }

    /// The number of in-memory members at each destination (`None`: here), in the same order on all
    /// engines.
    pub(crate) fn in_memory_counts(&self) -> impl Iterator<Item = (Option<Destination>, u32)> {
        let (before, after) = self.remote.split_at(self.local_index);
        let count = |it: &RemoteMembers| (Some(it.destination), it.members.in_memory());
        before.iter().map(count).chain([(None, self.in_memory_here)]).chain(after.iter().map(count))
    }

    /// The member elsewhere at a position below [`Self::remote_count`].
    pub(crate) fn locate_remote(
        &self,
        mut position: u32,
        presence: Presence,
    ) -> Option<MemberPlace> {
        locate_among(&self.remote, &mut position, presence)
    }

    /// The positions of a node's members: the first one and how many there are. `node` is the one
    /// that this engine belongs to.
    pub(crate) fn positions_on(&self, node: NodeId, presence: Presence) -> (u32, u32) {
        let sum = |remote: &[RemoteMembers], is_meant: &dyn Fn(NodeId) -> bool| -> u32 {
            let meant = remote.iter().filter(|remote| is_meant(remote.holder.node));
            meant.map(|remote| presence.count_in(remote.members)).sum()
        };
        let first = sum(&self.remote[..self.local_index], &|other| other < node);
        (
            first,
            sum(&self.remote, &|other| other == node) + self.local_members(presence).len() as u32,
        )
    }

    /// Whether a destination with members is another broker.
    pub(crate) fn is_peer(&self, destination: Destination, node: NodeId) -> bool {
        self.remote.iter().any(|it| it.destination == destination && it.holder.node != node)
    }

    /// Whether a destination has such members.
    pub(crate) fn has_members(&self, destination: Destination, presence: Presence) -> bool {
        let mut remote = self.remote.iter();
        remote.any(|known| known.destination == destination && presence.count_in(known.members) > 0)
    }
}

/// Locates `position` among these members, or subtracts their count if it is beyond them.
fn locate_among(
    remote: &[RemoteMembers],
    position: &mut u32,
    presence: Presence,
) -> Option<MemberPlace> {
    for known in remote {
        let count = presence.count_in(known.members);
        if *position < count {
            return Some(MemberPlace::There(known.destination, *position));
        }
        *position -= count;
    }
    None
}
