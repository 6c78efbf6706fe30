//! Routing: maps a topic to the subscribed sessions, workers and nodes. Pure.
//!
//! A trie of this engine's filters yields its sessions, and the broker's [`FilterTable`] yields
//! other workers and nodes. Routes are cached until a subscription or an ACL changes.

mod cache_invalidation;
mod early_ack_rules;
mod entry;
mod message;
mod recipients;
mod route_cache;
mod shared;
mod shared_route;
mod turn_exchange;

#[cfg(test)]
mod router_test;
#[cfg(test)]
mod shared_test;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

pub(crate) use early_ack_rules::DurabilityRules;
pub use early_ack_rules::{AcknowledgeWhen, DurabilityRule};
pub(crate) use entry::Subscriber;
pub use message::{Author, Message};
pub(crate) use message::{FRAME_LIMITS, decode_stored, encode_stored, seconds_left};
pub(crate) use recipients::{OwnMessages, Route, RouteChecks, Target, merge};
pub(crate) use route_cache::{hash_topic, scale};
pub(crate) use shared::{GroupIndex, LocalMember, MemberHolder, MemberPlace, PickState};
pub(crate) use shared_route::{Presence, SharedRoute};
pub use turn_exchange::PeerExchanges;

use cache_invalidation::Changes;
use entry::{FilterEntry, Wanted};
use route_cache::RouteCache;
use shared::{Groups, RemoteMembers};

use crate::interest::{
    Destination, FilterTable, InterestChange, InterestSeq, Interested, RemoteInterest,
    SLICE_FILTERS_MAX, SharedMembers,
};
use crate::session::{SessionSlot, Sessions};
use crate::topic::{FilterTrie, is_shared};

/// An engine's view of all local and remote subscriptions.
#[derive(Debug)]
pub(crate) struct Router {
    /// This engine's position in the cluster-wide order of group members.
    here: MemberHolder,
    /// One entry per filter of this engine's sessions.
    filters: FilterTrie<FilterEntry>,
    groups: Groups,
    /// The filters of other workers and nodes; `None` until there are any.
    table: Option<Arc<FilterTable>>,
    /// Bit set of the destinations that receive every message.
    unknown: u64,
    /// Destinations that receive every QoS 1 and 2 message, because their filters may be outdated.
    stale: u64,
    /// The peers for which the hub keeps messages.
    pub(crate) peers: u64,
    /// The groups that each destination has members of, to clear them when it is gone.
    remote_groups: Vec<HashSet<Arc<str>>>,
    changes: Changes,
    routes_made: u64,
    cache: RouteCache,
    pub(crate) peer_exchanges: Arc<PeerExchanges>,
    matched: Vec<Subscriber>,
    interest: Interest,
    durability: DurabilityRules,
    /// The filters of delivery hooks.
    delivery_hooks: Vec<String>,
}

/// This engine's outgoing interest changes.
#[derive(Debug, Default)]
struct Interest {
    /// Changes that will get the sequence number after `issued`.
    changes: Vec<InterestChange>,
    /// Changes that are numbered but not yet emitted.
    numbered: VecDeque<(InterestSeq, Vec<InterestChange>)>,
    issued: InterestSeq,
    confirmed: InterestSeq,
}

impl Router {
    pub(crate) fn new(seed: u64, here: MemberHolder) -> Self {
        Self {
            here,
            filters: FilterTrie::with_seed(seed),
            groups: Groups::new(seed),
            table: None,
            unknown: 0,
            stale: 0,
            peers: 0,
            remote_groups: (0..Destination::COUNT).map(|_| HashSet::new()).collect(),
            changes: Changes::default(),
            routes_made: 0,
            cache: RouteCache::default(),
            peer_exchanges: Arc::default(),
            matched: Vec::new(),
            interest: Interest::default(),
            durability: DurabilityRules::new(&[], seed),
            delivery_hooks: Vec::new(),
        }
    }

    /// Sets the durability rules.
    pub(crate) fn with_durability(self, durability: DurabilityRules) -> Self {
        Self { durability, ..self }
    }

    /// Invalidates all routes after a change of ACLs or of a session's identity.
    pub(crate) fn invalidate_routes(&mut self) {
        self.changes.invalidate_all();
    }

    /// Sets the delivery hook filters that routes are matched against.
    pub(crate) fn set_delivery_hooks(&mut self, filters: Vec<String>) {
        for route in self.cache.routes() {
            route.has_delivery_hook =
                filters.iter().any(|it| crate::topic::matches(it, &route.topic));
        }
        self.delivery_hooks = filters;
    }

    /// Invalidates the cached validation checks of all topics.
    pub(crate) fn invalidate_checks(&mut self) {
        self.cache.routes().for_each(|route| route.checks = RouteChecks::Unknown);
    }

    const fn next_seq(&self) -> InterestSeq {
        InterestSeq(self.interest.issued.0 + 1)
    }

    /// Adds or replaces a subscription. Returns the filter to store, and the interest change that
    /// must be confirmed before it is active cluster-wide.
    pub(crate) fn subscribe(
        &mut self,
        filter: &str,
        subscriber: Subscriber,
        is_connected: bool,
    ) -> (Arc<str>, InterestSeq) {
        self.seal_batch_if_full();
        let next = self.next_seq();
        if is_shared(filter)
            && let Some((key, filter)) = self.groups.join(filter, subscriber, is_connected, next)
        {
            self.changes.invalidate(filter);
            return (key, next);
        }
        let entry = self.filters.get_or_insert_with(filter, || FilterEntry::new(filter));
        let before = entry.interest();
        entry.insert(subscriber);
        advertise_if_changed(&mut self.interest.changes, entry, before, next);
        self.changes.invalidate(Arc::clone(&entry.filter));
        (Arc::clone(&entry.filter), entry.interest_seq)
    }

    /// The interest change that must be confirmed before these filters are active cluster-wide.
    pub(crate) fn interest_seq_of<'a>(
        &self,
        filters: impl Iterator<Item = &'a str>,
    ) -> InterestSeq {
        let seq = |filter: &str| match is_shared(filter) {
            true => self.groups.seq_of(filter),
            false => self.filters.get(filter).first().map(|e| e.interest_seq).unwrap_or_default(),
        };
        filters.map(seq).max().unwrap_or_default()
    }

    /// Removes a session's subscription.
    pub(crate) fn unsubscribe(&mut self, filter: &str, session: SessionSlot) {
        self.seal_batch_if_full();
        if is_shared(filter) {
            let concerned = self.groups.leave(filter, session, self.next_seq());
            self.invalidate_filter(concerned);
            return;
        }
        let next = self.next_seq();
        let Some(entry) = self.filters.get_mut(filter).first_mut() else { return };
        let before = entry.interest();
        if !entry.remove(session) {
            return;
        }
        self.changes.invalidate(Arc::clone(&entry.filter));
        advertise_if_changed(&mut self.interest.changes, entry, before, next);
        self.filters.remove(filter, FilterEntry::is_unused);
    }

    /// Marks a shared subscription member as connected or offline.
    pub(crate) fn set_connected(&mut self, key: &str, session: SessionSlot, is_connected: bool) {
        let next = self.next_seq();
        let concerned = self.groups.set_connected(key, session, is_connected, next);
        self.invalidate_filter(concerned);
    }

    pub(crate) fn set_busy(&mut self, group: GroupIndex, session: SessionSlot, is_busy: bool) {
        let concerned = self.groups.set_busy(group, session, is_busy, self.next_seq());
        self.invalidate_filter(concerned);
    }

    pub(crate) const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Whether a group has members anywhere whose clients are connected.
    pub(crate) fn has_connected_member(&self, key: &str) -> bool {
        self.groups.of_key(key).is_some_and(|group| {
            !group.connected.is_empty()
                || group.remote.iter().any(|remote| remote.members.connected > 0)
        })
    }

    /// Whether a group has members anywhere that [are live](Subscriber::is_live).
    pub(crate) fn has_live_member(&self, key: &str) -> bool {
        self.groups.of_key(key).is_some_and(|group| {
            group.connected.iter().any(Subscriber::is_live)
                || group.remote.iter().any(|remote| remote.members.live() > 0)
        })
    }

    /// The members of a group that the replicated state does not serve, on all engines.
    pub(crate) fn in_memory_members(&self, key: &str) -> usize {
        self.groups.of_key(key).map_or(0, |group| {
            let local = group.connected.iter().filter(|it| !it.is_served_by_state).count();
            local + group.remote.iter().map(|it| it.members.in_memory() as usize).sum::<usize>()
        })
    }

    /// Whether such a member on this engine passes a test.
    pub(crate) fn has_local_member(
        &self,
        key: &str,
        is_meant: impl Fn(SessionSlot) -> bool,
    ) -> bool {
        self.groups.of_key(key).is_some_and(|group| {
            group.connected.iter().any(|it| !it.is_served_by_state && is_meant(it.session))
        })
    }

    /// A group's member selection state.
    pub(crate) fn pick_state(&mut self, group: GroupIndex) -> Option<&mut PickState> {
        self.groups.pick_state(group)
    }

    fn invalidate_filter(&mut self, filter: Option<Arc<str>>) {
        if let Some(filter) = filter {
            self.changes.invalidate(filter);
        }
    }

    /// Routes by this table from now on. It is the same for the engine's whole life.
    pub(crate) fn set_table(&mut self, table: &Arc<FilterTable>) {
        self.table.get_or_insert_with(|| Arc::clone(table));
    }

    /// Handles another engine's interest change, which is already in the table.
    pub(crate) fn apply_remote_interest(&mut self, change: RemoteInterest) {
        match change {
            RemoteInterest::Added(_, filter)
            | RemoteInterest::AddedQoS0(_, filter)
            | RemoteInterest::Removed(_, filter) => self.changes.invalidate(filter),
            RemoteInterest::Shared { destination, node, filter, members } => {
                let holder = match node {
                    Some(node) => MemberHolder { node, worker: 0 },
                    None => MemberHolder { worker: destination.get(), ..self.here },
                };
                let remote = RemoteMembers { holder, destination, members };
                let concerned = self.groups.set_remote(&filter, remote);
                self.invalidate_filter(concerned);
                let known = &mut self.remote_groups[usize::from(destination.get())];
                if members == SharedMembers::NONE {
                    known.remove(&filter);
                } else {
                    known.insert(filter);
                }
            }
            RemoteInterest::SharedCleared(destination) => self.clear_groups(destination),
            RemoteInterest::Cleared(destination) => {
                self.unknown &= !destination.bit();
                self.clear_groups(destination);
            }
            RemoteInterest::Unknown(destination, is_unknown) => {
                match is_unknown {
                    true => self.unknown |= destination.bit(),
                    false => self.unknown &= !destination.bit(),
                }
                self.changes.invalidate_all();
            }
            RemoteInterest::Peers { kept, stale } => {
                (self.peers, self.stale) = (kept, stale);
                self.changes.invalidate_all();
            }
            RemoteInterest::Many => self.changes.invalidate_all(),
        }
    }

    fn clear_groups(&mut self, destination: Destination) {
        self.changes.invalidate_all();
        for key in std::mem::take(&mut self.remote_groups[usize::from(destination.get())]) {
            self.groups.clear_remote(&key, destination);
        }
    }

    /// The remote destinations for a topic, and whether a local session may match it.
    fn look_up(&self, topic: &str) -> (Interested, bool) {
        let Some(table) = &self.table else { return (Interested::default(), true) };
        let Interested { all, above_qos0 } = table.interested_in(self.here.worker, topic);
        let own = Destination::new(self.here.worker).filter(|_| table.includes_workers());
        let own = own.map_or(0, Destination::bit);
        // Once all changes are confirmed, the table has the local filters too: one lookup suffices.
        let Interest { changes, issued, confirmed, .. } = &self.interest;
        let is_in_table = own != 0 && changes.is_empty() && issued == confirmed;
        let others = |bits: u64| (bits & !own) | self.unknown;
        (
            Interested { all: others(all), above_qos0: others(above_qos0) | self.stale },
            !is_in_table || all & own != 0,
        )
    }

    /// Takes a topic's route from the cache. Return it with [`Self::put_route`].
    #[inline]
    pub(crate) fn take_route(&mut self, topic: &str, sessions: &Sessions) -> Box<Route> {
        let hash = hash_topic(topic);
        let route = self.cache.take(hash);
        if route.epoch == self.changes.epoch() && *route.topic == *topic {
            return route;
        }
        self.refresh_route(route, hash, topic, sessions)
    }

    /// Refreshes a cached route, or reuses it for another topic.
    #[inline(never)]
    fn refresh_route(
        &mut self,
        mut route: Box<Route>,
        hash: u64,
        topic: &str,
        sessions: &Sessions,
    ) -> Box<Route> {
        let epoch = self.changes.epoch();
        if *route.topic != *topic {
            // A fleet's topics tend to have equal lengths, so the allocation is usually reusable.
            match route.topic.len() == topic.len() {
                true => topic.clone_into(&mut route.topic),
                false => route.topic = topic.into(),
            }
            (route.durable_version, route.feeds_version) = (None, 0);
            route.checks = RouteChecks::Unknown;
            route.has_delivery_hook =
                self.delivery_hooks.iter().any(|it| crate::topic::matches(it, topic));
            // The rules never change, so one lookup per topic suffices.
            route.acks_before_commit = self.durability.acks_before_commit(topic);
        } else if self.changes.is_route_valid(route.epoch, topic) {
            route.epoch = epoch;
            return route;
        }
        self.routes_made += 1;
        (route.hash, route.epoch, route.stamp) = (hash, epoch, self.routes_made);
        let (others, may_be_wanted_here) = self.look_up(topic);
        (route.remote, route.remote_above_qos0) = (others.all, others.above_qos0);
        let matched = &mut self.matched;
        if may_be_wanted_here {
            self.filters.for_each_match(topic, |entry| entry.append_subscribers(matched));
        }
        route.fill_targets(matched, sessions);
        route.groups.clear();
        if !self.groups.is_empty() {
            self.groups.for_each_match(topic, |index, group| {
                if !group.is_empty() {
                    route.groups.push(SharedRoute::new(index, group, self.here, topic, sessions));
                }
            });
        }
        route
    }

    #[inline(always)]
    pub(crate) fn put_route(&mut self, route: Box<Route>) {
        self.cache.put(route);
    }

    /// Returns the changes since the last call, with their sequence number.
    pub(crate) fn issue_interest(&mut self) -> Option<(InterestSeq, Vec<InterestChange>)> {
        self.interest.numbered.pop_front().or_else(|| self.number_changes())
    }

    /// An empty change. Its confirmation follows all messages that others sent before seeing it.
    pub(crate) fn barrier(&mut self) -> InterestSeq {
        let changes = self.number_changes();
        self.interest.numbered.extend(changes);
        match self.interest.numbered.back() {
            // Callers in the same event-loop iteration share one barrier.
            Some((seq, changes)) if changes.is_empty() => *seq,
            _ => {
                self.interest.issued.0 += 1;
                self.interest.numbered.push_back((self.interest.issued, Vec::new()));
                self.interest.issued
            }
        }
    }

    /// Numbers the changes once they fill a batch. The hub applies each batch in one step.
    fn seal_batch_if_full(&mut self) {
        if self.interest.changes.len() >= SLICE_FILTERS_MAX {
            let changes = self.number_changes();
            self.interest.numbered.extend(changes);
        }
    }

    fn number_changes(&mut self) -> Option<(InterestSeq, Vec<InterestChange>)> {
        if self.interest.changes.is_empty() && !self.groups.has_unadvertised() {
            return None;
        }
        self.groups.issue_changes(&mut self.interest.changes);
        self.interest.issued.0 += 1;
        Some((self.interest.issued, std::mem::take(&mut self.interest.changes)))
    }

    pub(crate) const fn issued_seq(&self) -> InterestSeq {
        self.interest.issued
    }

    pub(crate) const fn confirmed_seq(&self) -> InterestSeq {
        self.interest.confirmed
    }

    pub(crate) fn confirm(&mut self, seq: InterestSeq) {
        self.interest.confirmed = self.interest.confirmed.max(seq).min(self.interest.issued);
    }

    /// This engine's subscribed filters. Shared ones include their `$share` prefix.
    pub(crate) fn local_filters(&self) -> Vec<Arc<str>> {
        let mut filters = Vec::new();
        self.filters.for_each(|_, entry| filters.push(Arc::clone(&entry.filter)));
        filters.extend(self.groups.local_keys().cloned());
        filters
    }
}

/// Advertises the interest in a filter if it has changed.
fn advertise_if_changed(
    changes: &mut Vec<InterestChange>,
    entry: &mut FilterEntry,
    before: Wanted,
    next: InterestSeq,
) {
    let wanted = entry.interest();
    if wanted == before {
        return;
    }
    // Reduced interest needs no confirmation.
    if wanted == Wanted::Everything || before == Wanted::Nothing {
        entry.interest_seq = next;
    }
    let filter = Arc::clone(&entry.filter);
    changes.push(match wanted {
        Wanted::Nothing => InterestChange::Removed(filter),
        Wanted::QoS0 => InterestChange::AddedQoS0(filter),
        Wanted::Everything => InterestChange::Added(filter),
    });
}
