//! The index of durable subscriptions and group memberships across all shards. Pure.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::shared_subscription::{Group, Member};
use super::table::{Slot, Table};
use super::{is_indexed, is_membership};
use crate::codec::packet::SubscriptionOptions;
use crate::session::SubscriptionState;
use crate::sorted_list::Sorted;
use crate::state::{SHARDS, SessionKey};
use crate::topic::{FilterTrie, TopicFilter};
use crate::types::{NodeId, SubscriptionId};

/// The durable recipients of a topic's QoS 1 and 2 messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DurableRoute {
    /// Shards with matching Subscriptions, as bits.
    pub shards: u16,
    /// Groups with durable members.
    pub groups: Vec<DurableGroup>,
}

/// A group with durable members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableGroup {
    /// Its whole Topic Filter, `$share/` and the share name included.
    pub key: Arc<str>,
    /// Connected member counts, sorted by node.
    pub connected: Vec<(NodeId, u32)>,
}

impl DurableGroup {
    /// Number of connected members on all nodes.
    #[must_use]
    pub fn connected(&self) -> u32 {
        self.connected.iter().map(|(_, count)| count).sum()
    }

    /// Members whose clients are connected to this node.
    #[must_use]
    pub fn connected_to(&self, node: NodeId) -> u32 {
        let mut nodes = self.connected.iter().filter(|(known, _)| *known == node);
        nodes.next().map_or(0, |(_, count)| *count)
    }
}

/// A session's shard and slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) struct Place(u32);

impl Place {
    const SLOT_BITS: u32 = u32::BITS - SHARDS.ilog2();

    pub(in crate::state) const fn new(shard: usize, slot: Slot) -> Self {
        Self((shard as u32) << Self::SLOT_BITS | slot)
    }

    pub(in crate::state) const fn shard(self) -> usize {
        (self.0 >> Self::SLOT_BITS) as usize
    }

    pub(in crate::state) const fn slot(self) -> Slot {
        self.0 & ((1 << Self::SLOT_BITS) - 1)
    }

    /// Compares this session with an identifier in a shard, whose records are `table`.
    fn compare(self, shard: usize, id: Option<&str>, table: &Table) -> Ordering {
        self.shard().cmp(&shard).then_with(|| Some(table.id(self.slot())).cmp(&id))
    }
}

/// A subscription's entry in the filter trie.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::state) struct IndexEntry {
    pub(in crate::state) place: Place,
    pub(in crate::state) options: SubscriptionOptions,
    pub(in crate::state) id: Option<SubscriptionId>,
}

/// The Subscriptions of one filter.
#[derive(Debug)]
enum Holders {
    One(IndexEntry),
    Many(Box<SubscriberList>),
}

#[derive(Debug)]
struct SubscriberList {
    /// The filter string, shared by the session records.
    filter: Arc<str>,
    /// By shard and Client Identifier, which is the same order on every broker.
    entries: Sorted<IndexEntry>,
    counts: [u32; SHARDS],
    /// The shards whose count is above zero, as bits.
    shards: u16,
}

impl SubscriberList {
    fn of(filter: &Arc<str>, first: IndexEntry) -> Self {
        let (entries, counts, shards) = Default::default();
        let mut crowd = Self { filter: Arc::clone(filter), entries, counts, shards };
        crowd.insert(first, |_| Ordering::Less);
        crowd
    }

    /// True if it is the first of its shard.
    fn insert(&mut self, holding: IndexEntry, order: impl Fn(&IndexEntry) -> Ordering) -> bool {
        let shard = holding.place.shard();
        self.entries.insert(holding, order);
        self.counts[shard] += 1;
        self.shards |= 1 << shard;
        self.counts[shard] == 1
    }
}

impl Holders {
    fn shards(&self) -> u16 {
        match self {
            Self::One(holding) => 1 << holding.place.shard(),
            Self::Many(crowd) => crowd.shards,
        }
    }
}

/// Subscriptions of QoS 1 and 2.
#[derive(Debug)]
pub(in crate::state) struct Index {
    filters: FilterTrie<Holders>,
    pub(in crate::state) groups: BTreeMap<Arc<str>, Group>,
    /// Each group's previous recipient. Separate, so that a snapshot need not visit every group.
    pub(in crate::state) last_picks: crate::state::store::Turns,
    /// Group keys, indexed by the filter after the share name.
    group_filters: FilterTrie<Arc<str>>,
}

/// The filter after `$share/name/`.
fn shared_filter(key: &str) -> &str {
    TopicFilter::parse_unbounded(key).map_or(key, |filter| filter.filter())
}

impl Index {
    pub(in crate::state) fn new(seed: u64) -> Self {
        let (filters, group_filters) = (FilterTrie::with_seed(seed), FilterTrie::with_seed(seed));
        Self { filters, groups: BTreeMap::new(), last_picks: Default::default(), group_filters }
    }

    pub(in crate::state) fn is_empty(&self) -> bool {
        self.filters.is_empty() && self.groups.is_empty()
    }

    /// Indexes the session's subscription at `at`. Returns true if routes change. A group member
    /// may already be indexed.
    pub(in crate::state) fn add(&mut self, table: &mut Table, place: Place, at: usize) -> bool {
        let Some(record) = table.at(place.slot()) else { return false };
        let subscription = &record.subscriptions[at];
        let &SubscriptionState { ref filter, options, id } = subscription;
        if is_membership(subscription) {
            let node = record.holder.map(|holder| holder.node);
            self.join(filter, &record.client_id, Member { options, id, node });
            return true;
        } else if !is_indexed(subscription) {
            return false;
        }
        let holding = IndexEntry { place, options, id };
        let holders = self.filters.get_or_insert_with(filter, || Holders::One(holding));
        if let Holders::One(first) = *holders
            && first.place != place
        {
            *holders = Holders::Many(Box::new(SubscriberList::of(filter, first)));
        }
        let Holders::Many(crowd) = holders else { return true };
        let key = Some(record.client_id.as_str());
        let is_first = crowd.insert(holding, |it| it.place.compare(place.shard(), key, table));
        if !Arc::ptr_eq(filter, &crowd.filter)
            && let Some(record) = table.at_mut(place.slot())
        {
            let filter = Arc::clone(&crowd.filter);
            record.subscriptions.replace(at, SubscriptionState { filter, options, id });
        }
        is_first
    }

    /// The opposite of [`Self::add`]. The session must still be in the table.
    pub(in crate::state) fn remove(
        &mut self,
        table: &Table,
        place: Place,
        ended: &SubscriptionState,
    ) -> bool {
        let Some(record) = table.at(place.slot()) else { return false };
        if is_membership(ended) {
            self.leave(&ended.filter, &record.client_id);
            return true;
        } else if !is_indexed(ended) {
            return false;
        }
        if let [Holders::Many(crowd)] = self.filters.get_mut(&ended.filter)
            && crowd.entries.len() > 1
        {
            let (shard, key) = (place.shard(), Some(record.client_id.as_str()));
            let removed = crowd.entries.remove(|other| other.place.compare(shard, key, table));
            crowd.counts[shard] -= u32::from(removed.is_some());
            let is_last = crowd.counts[shard] == 0;
            crowd.shards &= !(u16::from(is_last) << shard);
            return is_last;
        }
        self.filters.remove(&ended.filter, |_| true).is_some()
    }

    /// Counts the Subscriptions that match a topic. If they are at most `count_max`, `into` gets them
    /// by shard, with those of a session together.
    pub(in crate::state) fn collect_matching(
        &self,
        topic: &str,
        count_max: u64,
        into: &mut Vec<IndexEntry>,
    ) -> u64 {
        let (mut count, mut filters) = (0, 0);
        self.filters.for_each_match(topic, |holders| {
            filters += 1;
            match holders {
                Holders::One(holding) => {
                    count += 1;
                    into.push(*holding);
                }
                Holders::Many(crowd) => {
                    count += crowd.entries.len() as u64;
                    if count <= count_max {
                        crowd.entries.append_to(into);
                    }
                }
            }
        });
        if filters > 1 {
            into.sort_by_key(|holding| holding.place);
        }
        count
    }

    /// The next sessions of a shard that match a topic, in the order of their Client Identifiers: at
    /// most `count_max`, and none only at the shard's end.
    pub(in crate::state) fn receivers(
        &self,
        topic: &str,
        (shard, table): (usize, &Table),
        after: Option<&str>,
        count_max: usize,
    ) -> Vec<Slot> {
        let is_passed = |it: &IndexEntry| it.place.compare(shard, after, table).is_le();
        let (mut slots, mut crowds) = (Vec::new(), Vec::new());
        self.filters.for_each_match(topic, |holders| match holders {
            _ if holders.shards() & 1 << shard == 0 => {}
            Holders::One(one) => slots.extend((!is_passed(one)).then_some(one.place.slot())),
            Holders::Many(crowd) => crowds.push(&crowd.entries),
        });
        let is_sorted = slots.len() + crowds.len() == 1;
        for crowd in crowds {
            let own = crowd.iter_after(&is_passed).take_while(|it| it.place.shard() == shard);
            slots.extend(own.take(count_max).map(|it| it.place.slot()));
        }
        if !is_sorted {
            slots.sort_by_key(|slot| table.id(*slot));
            slots.dedup();
        }
        slots.truncate(count_max);
        slots
    }

    /// Adds a member or replaces it.
    fn join(&mut self, key: &Arc<str>, session: &SessionKey, member: Member) {
        if !self.groups.contains_key(key) {
            self.group_filters.insert(shared_filter(key), Arc::clone(key));
        }
        let group = self.groups.entry(Arc::clone(key)).or_default();
        group.insert(session, member);
    }

    /// Removes a member.
    fn leave(&mut self, key: &str, session: &SessionKey) {
        let Some(group) = self.groups.get_mut(key) else { return };
        group.remove(session);
        if group.is_empty() {
            self.groups.remove(key);
            self.last_picks.remove(|(other, _)| (**other).cmp(key));
            self.group_filters.remove(shared_filter(key), |other| **other == *key);
        }
    }

    /// Updates a member's node after a connect or disconnect.
    pub(super) fn set_node(&mut self, key: &str, session: &SessionKey, node: Option<NodeId>) {
        if let Some(group) = self.groups.get_mut(key)
            && let Some(member) = group.remove(session)
        {
            group.insert(session, Member { node, ..member });
        }
    }

    /// Fills in a topic's durable recipients.
    pub(in crate::state) fn fill_route(&self, topic: &str, route: &mut DurableRoute) {
        (route.shards, route.groups) = (0, Vec::new());
        self.filters.for_each_match(topic, |filter| route.shards |= filter.shards());
        self.group_filters.for_each_match(topic, |key| {
            let counts = self.groups.get(key).into_iter().flat_map(|group| &group.by_node);
            let connected = counts.map(|(node, count)| (*node, *count)).collect();
            route.groups.push(DurableGroup { key: Arc::clone(key), connected });
        });
        route.groups.sort_by(|a, b| a.key.cmp(&b.key));
    }
}
