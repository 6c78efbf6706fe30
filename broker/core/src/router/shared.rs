//! Shared subscription groups, with their local and remote members. Pure.
//!
//! Groups have a separate trie, so they cost nothing when unused. Spec: MQTT 5.0 section 4.8.2.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use slab::Slab;

use super::entry::Subscriber;
use super::turn_exchange::RoundRobinExchanges;
use crate::interest::{Destination, InterestChange, InterestSeq, SharedMembers};
use crate::session::SessionSlot;
use crate::state::BacklogSearch;
use crate::topic::{FilterTrie, TopicFilter};
use crate::types::{Claim, Millis, NodeId};

/// A group's index in its router. Routes are rebuilt before an index is reused.
pub(crate) type GroupIndex = u32;

/// The location of group members: a local engine or a whole remote node. All engines number members
/// in this order, so that positions agree across the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberHolder {
    pub(crate) node: NodeId,
    /// 0 for another node.
    pub(crate) worker: u8,
}

/// A group's members at one remote destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RemoteMembers {
    pub(crate) holder: MemberHolder,
    pub(crate) destination: Destination,
    pub(crate) members: SharedMembers,
}

/// Member selection state, carried from one message to the next.
#[derive(Debug, Default)]
pub(crate) struct PickState {
    /// Counts choices.
    pub(crate) next: u32,
    pub(crate) exchanges: RoundRobinExchanges,
    /// The location of the sticky member.
    pub(crate) place: Option<MemberPlace>,
    /// The sticky local session.
    pub(crate) session: Option<SessionSlot>,
    /// When to search the queues of offline durable members next.
    pub(crate) search_at: Millis,
    pub(crate) search: BacklogSearch,
    /// The claim of the newest member that has searched them.
    pub(crate) searched_by: Option<Claim>,
    /// Whether a proposal to reassign their messages is outstanding.
    pub(crate) is_reassigning: bool,
}

/// Where a member is: its position among those here, a destination and its position there, or the
/// replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberPlace {
    Here(u32),
    There(Destination, u32),
    State,
}

/// A group member on this engine.
#[derive(Debug)]
pub(crate) struct LocalMember {
    pub(crate) group: GroupIndex,
    pub(crate) position: usize,
    pub(crate) key: Arc<str>,
    pub(crate) subscriber: Subscriber,
}

/// The members that one Topic Filter and share name have.
#[derive(Debug)]
pub(super) struct Group {
    /// The whole Topic Filter, `$share/` and the share name included.
    pub(super) key: Arc<str>,
    /// The filter without its `$share` prefix.
    filter: Arc<str>,
    /// Connected local members, sorted by session.
    pub(super) connected: Vec<Subscriber>,
    /// Offline local members, sorted by session.
    pub(super) offline: Vec<Subscriber>,
    /// Sorted by holder, omitting those without members.
    pub(super) remote: Vec<RemoteMembers>,
    /// The interest change that advertises the local members.
    seq: InterestSeq,
    /// Whether that change has yet to be emitted.
    is_unadvertised: bool,
    pick_state: PickState,
}

impl Group {
    pub(super) fn members(&self) -> SharedMembers {
        let served = self.connected.iter().filter(|member| !member.is_live()).count();
        let busy = self.connected.iter().filter(|member| member.is_busy).count();
        SharedMembers {
            connected: self.connected.len() as u32,
            offline: (self.offline.len() + busy) as u32,
            served_by_state: served as u32,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.connected.is_empty() && self.offline.is_empty() && self.remote.is_empty()
    }

    fn set_remote(&mut self, remote: RemoteMembers) {
        let place = self.remote.binary_search_by_key(&remote.holder, |known| known.holder);
        match (place, remote.members == SharedMembers::NONE) {
            (Ok(at), true) => drop(self.remote.remove(at)),
            (Ok(at), false) => self.remote[at] = remote,
            (Err(at), false) => self.remote.insert(at, remote),
            (Err(_), true) => {}
        }
    }
}

fn insert(members: &mut Vec<Subscriber>, member: Subscriber) {
    match members.binary_search_by_key(&member.session, |known| known.session) {
        Ok(at) => members[at] = member,
        Err(at) => members.insert(at, member),
    }
}

fn remove(members: &mut Vec<Subscriber>, session: SessionSlot) -> Option<Subscriber> {
    let at = members.binary_search_by_key(&session, |known| known.session).ok()?;
    Some(members.remove(at))
}

/// All groups with local or remote members.
#[derive(Debug)]
pub(crate) struct Groups {
    groups: Slab<Group>,
    /// Indexed by filter, without the `$share` prefix.
    by_filter: FilterTrie<GroupIndex>,
    by_key: HashMap<Arc<str>, GroupIndex>,
    /// Groups with membership changes to advertise.
    unadvertised: Vec<GroupIndex>,
    /// Groups with local members.
    local: BTreeSet<GroupIndex>,
}

impl Groups {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            groups: Slab::new(),
            by_filter: FilterTrie::with_seed(seed),
            by_key: HashMap::new(),
            unadvertised: Vec::new(),
            local: BTreeSet::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(&self, index: GroupIndex) -> Option<&Group> {
        self.groups.get(index as usize)
    }

    pub(super) fn of_key(&self, key: &str) -> Option<&Group> {
        self.by_key.get(key).and_then(|index| self.get(*index))
    }

    pub(super) fn pick_state(&mut self, index: GroupIndex) -> Option<&mut PickState> {
        self.groups.get_mut(index as usize).map(|group| &mut group.pick_state)
    }

    /// Calls `visit` with each group whose filter matches the topic.
    pub(super) fn for_each_match(&self, topic: &str, mut visit: impl FnMut(GroupIndex, &Group)) {
        self.by_filter.for_each_match(topic, |&index| {
            if let Some(group) = self.get(index) {
                visit(index, group);
            }
        });
    }

    /// Adds or replaces a member. Returns the key to store and the affected filter, or `None` if
    /// this is not a shared subscription.
    pub(super) fn join(
        &mut self,
        key: &str,
        member: Subscriber,
        is_connected: bool,
        next: InterestSeq,
    ) -> Option<(Arc<str>, Arc<str>)> {
        let index = self.find_or_create(key)?;
        let group = self.groups.get_mut(index as usize)?;
        if is_connected {
            remove(&mut group.offline, member.session);
            insert(&mut group.connected, member);
        } else {
            remove(&mut group.connected, member.session);
            insert(&mut group.offline, member);
        }
        let known = (Arc::clone(&group.key), Arc::clone(&group.filter));
        self.schedule_advertise(index, next);
        Some(known)
    }

    /// Removes a member, and returns the affected filter.
    pub(super) fn leave(
        &mut self,
        key: &str,
        session: SessionSlot,
        next: InterestSeq,
    ) -> Option<Arc<str>> {
        let index = *self.by_key.get(key)?;
        let group = self.groups.get_mut(index as usize)?;
        remove(&mut group.connected, session).or_else(|| remove(&mut group.offline, session))?;
        let filter = Arc::clone(&group.filter);
        self.schedule_advertise(index, next);
        Some(filter)
    }

    /// Marks a member as connected or offline, and returns the affected filter.
    pub(super) fn set_connected(
        &mut self,
        key: &str,
        session: SessionSlot,
        is_connected: bool,
        next: InterestSeq,
    ) -> Option<Arc<str>> {
        let index = *self.by_key.get(key)?;
        let group = self.groups.get_mut(index as usize)?;
        let (from, to) = match is_connected {
            true => (&mut group.offline, &mut group.connected),
            false => (&mut group.connected, &mut group.offline),
        };
        insert(to, Subscriber { is_busy: false, ..remove(from, session)? });
        let filter = Arc::clone(&group.filter);
        self.schedule_advertise(index, next);
        Some(filter)
    }

    /// Marks a connected member as busy or free, and returns the affected filter.
    pub(super) fn set_busy(
        &mut self,
        index: GroupIndex,
        session: SessionSlot,
        is_busy: bool,
        next: InterestSeq,
    ) -> Option<Arc<str>> {
        let group = self.groups.get_mut(index as usize)?;
        let at = group.connected.binary_search_by_key(&session, |known| known.session).ok()?;
        group.connected[at].is_busy = is_busy;
        let filter = Arc::clone(&group.filter);
        self.schedule_advertise(index, next);
        Some(filter)
    }

    /// The local members from a group index and a position in that group on.
    pub(crate) fn members_from(
        &self,
        (first, position): (GroupIndex, usize),
    ) -> impl Iterator<Item = LocalMember> {
        let groups =
            self.local.range(first..).filter_map(|index| Some((*index, self.get(*index)?)));
        groups.flat_map(move |(index, group)| {
            let members = group.connected.iter().chain(&group.offline).enumerate();
            members.skip(if index == first { position } else { 0 }).map(
                move |(position, subscriber)| LocalMember {
                    group: index,
                    position,
                    key: Arc::clone(&group.key),
                    subscriber: *subscriber,
                },
            )
        })
    }

    pub(crate) fn has_local(&self) -> bool {
        !self.local.is_empty()
    }

    /// Updates a destination's member counts, and returns the affected filter.
    pub(super) fn set_remote(&mut self, key: &str, remote: RemoteMembers) -> Option<Arc<str>> {
        let index = self.find_or_create(key)?;
        let group = self.groups.get_mut(index as usize)?;
        group.set_remote(remote);
        let filter = Arc::clone(&group.filter);
        self.remove_if_unused(index);
        Some(filter)
    }

    /// Forgets a destination's members in this group.
    pub(super) fn clear_remote(&mut self, key: &str, destination: Destination) {
        let Some(&index) = self.by_key.get(key) else { return };
        if let Some(group) = self.groups.get_mut(index as usize) {
            group.remote.retain(|remote| remote.destination != destination);
        }
        self.remove_if_unused(index);
    }

    /// The interest change that must be confirmed before the group is active cluster-wide.
    pub(super) fn seq_of(&self, key: &str) -> InterestSeq {
        self.of_key(key).map(|group| group.seq).unwrap_or_default()
    }

    /// Whether there are changes to advertise.
    pub(super) const fn has_unadvertised(&self) -> bool {
        !self.unadvertised.is_empty()
    }

    /// Appends the changes to advertise.
    pub(super) fn issue_changes(&mut self, changes: &mut Vec<InterestChange>) {
        for index in std::mem::take(&mut self.unadvertised) {
            let Some(group) = self.groups.get_mut(index as usize) else { continue };
            group.is_unadvertised = false;
            let (filter, members) = (Arc::clone(&group.key), group.members());
            changes.push(InterestChange::Shared { filter, members });
            self.remove_if_unused(index);
        }
    }

    /// Keys of the groups that have members here.
    pub(super) fn local_keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.local.iter().filter_map(|index| self.get(*index)).map(|group| &group.key)
    }

    fn find_or_create(&mut self, key: &str) -> Option<GroupIndex> {
        if let Some(index) = self.by_key.get(key) {
            return Some(*index);
        }
        let parsed = TopicFilter::parse_unbounded(key).ok()?;
        parsed.share_name()?;
        let key: Arc<str> = key.into();
        let index = self.groups.insert(Group {
            key: Arc::clone(&key),
            filter: parsed.filter().into(),
            connected: Vec::new(),
            offline: Vec::new(),
            remote: Vec::new(),
            seq: InterestSeq(0),
            is_unadvertised: false,
            pick_state: PickState::default(),
        }) as GroupIndex;
        self.by_filter.insert(parsed.filter(), index);
        self.by_key.insert(key, index);
        Some(index)
    }

    /// Schedules the group's local membership for the next interest change.
    fn schedule_advertise(&mut self, index: GroupIndex, next: InterestSeq) {
        let Some(group) = self.groups.get_mut(index as usize) else { return };
        (group.seq, group.pick_state.search_at) = (next, Millis(0));
        match group.connected.is_empty() && group.offline.is_empty() {
            true => self.local.remove(&index),
            false => self.local.insert(index),
        };
        if !std::mem::replace(&mut group.is_unadvertised, true) {
            self.unadvertised.push(index);
        }
    }

    fn remove_if_unused(&mut self, index: GroupIndex) {
        let Some(group) = self.groups.get(index as usize) else { return };
        if !group.is_empty() || group.is_unadvertised {
            return;
        }
        let group = self.groups.remove(index as usize);
        self.by_filter.remove(&group.filter, |known| *known == index);
        self.by_key.remove(&group.key);
    }
}
