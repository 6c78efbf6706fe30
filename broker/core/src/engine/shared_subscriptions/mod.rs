//! Selects the shared subscription member that receives a message. Spec: MQTT 5.0 section 4.8.2.
//!
//! All engines order a group's members identically. The publisher's engine selects a position: a
//! local session, or a destination and a position there. Connected members take priority.
//!
//! Durable members come first in that order, and receive QoS 1 and 2 through the replicated state.
//! If one is selected, the proposal carries the selection rule, which is evaluated against the
//! current members when the entry is applied.

mod balance;
mod decline;
mod exchange;
mod held;
mod member_ranking;
mod member_window;
mod sticky;

pub(super) use balance::{Balancer, MOVED_MAX};
pub(super) use held::HeldMember;

use self::member_ranking::Readiness;
use super::outgoing::Outgoing;
use super::publish::{Publisher, Scope};
use super::{Destination, SharedSubscriptionStrategy as Strategy};
use crate::budget::Load;
use crate::engine::split_borrows::{Deliveries, Registry, Sharing};
use crate::forward_batch_format::{HOPS_MAX, Shared};
use crate::router::{GroupIndex, MemberPlace, Presence, Route, SharedRoute, Target, scale};
use crate::session::share_tag;
use crate::state::{DurableGroup, Pick, SessionLimits};
use crate::types::{Millis, QoS};

/// The selected recipient.
#[derive(Debug, Clone, Copy)]
pub(super) enum Choice<'a> {
    Here(&'a Target),
    There(Destination, u32),
    /// A durable member, selected by the replicated state when it applies the message.
    State(Pick),
}

/// A position in a group's member order.
#[derive(Debug, Clone, Copy)]
enum Position {
    /// Among the durable members.
    Durable(Pick),
    /// Among the in-memory members.
    InMemory(u32),
}

/// The inputs for selecting a member of one group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidates<'a> {
    group: &'a SharedRoute,
    /// The group's durable members, if any, when the message would be stored durably.
    durable: Option<&'a DurableGroup>,
    qos: QoS,
    /// The input of hash-based strategies.
    hash: u64,
}

impl<'a> Candidates<'a> {
    fn new(group: &'a SharedRoute, route: &'a Route, qos: QoS, hash: u64) -> Self {
        let kept = qos != QoS::AtMostOnce;
        let durable = route.durable.groups.iter().find(|known| kept && known.key == group.key);
        Self { group, durable, qos, hash }
    }

    /// The number of connected durable members.
    fn connected_durable(&self) -> u32 {
        self.durable.map_or(0, DurableGroup::connected)
    }

    /// The class of connected members that engines deliver this message to directly.
    const fn direct_presence(&self) -> Presence {
        match self.qos {
            QoS::AtMostOnce => Presence::Connected,
            _ => Presence::Live,
        }
    }
}

impl Sharing<'_> {
    /// Delivers a forwarded message to a local member, or forwards it again if none is left.
    pub(super) fn receive_shared(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        (shared, source): (Shared<'_>, Option<Destination>),
        route: &Route,
    ) {
        let publish = outgoing.publish;
        if outgoing.expires_at <= now {
            return self.deliveries().record_group_expiry(publish);
        }
        let (key, offers) = share_tag::split(shared.filter);
        let group = route.groups.iter().find(|group| *group.key == *key);
        if offers.is_some() {
            return self.offer_declined(now, outgoing, shared, group);
        }
        let Some(group) = group else {
            if publish.qos != QoS::AtMostOnce && self.deliver_delegated(now, outgoing, key, route) {
                return;
            }
            return self.deliveries().record_no_member(publish, shared.filter);
        };
        let candidates = Candidates::new(group, route, outgoing.publish.qos, route.hash);
        if let Some(source) = source.filter(|_| shared.hops == 0) {
            self.on_turn_received(now, group, source, shared.turns_kept);
        }
        let choice = self.choose_local_member(candidates, shared.position, shared.hops);
        match choice {
            Some(choice) => self.deliver_to_member(now, outgoing, group, choice, shared.hops + 1),
            None if group.denied > 0 => {
                self.counters.dropped.receive_denied += 1;
                self.outputs().tap(|tap| tap.trace_no_member(publish, shared.filter));
                self.connections.decline(now, Some(&group.key), || outgoing.stored_message());
            }
            None => self.deliveries().record_no_member(publish, shared.filter),
        }
    }

    /// Selects a local member starting at `position`, or a remote one if no local member is
    /// connected and able to accept the message.
    ///
    /// A message that was already re-forwarded prefers a local offline member that can queue it,
    /// because remote membership may be stale. Forwarding stops at `HOPS_MAX`.
    fn choose_local_member<'a>(
        &mut self,
        candidates: Candidates<'a>,
        position: u32,
        hops: u8,
    ) -> Option<Choice<'a>> {
        let present = candidates.direct_presence();
        let [connected, offline] = [present, Presence::Offline].map(|presence| {
            let offset = self.sticky_at(candidates.group, presence).unwrap_or(position);
            self.deliveries().find_ready_member(candidates, offset, presence)
        });
        let useful = |found: &Option<(Readiness, &'a Target)>| {
            found.filter(|(readiness, _)| *readiness > Readiness::None).map(|(_, target)| target)
        };
        let elsewhere = |presence| choose_remote_member(candidates, presence);
        let choice = useful(&connected)
            .map(Choice::Here)
            .or_else(|| elsewhere(present).filter(|_| hops == 0))
            .or_else(|| useful(&offline).map(Choice::Here))
            .or_else(|| elsewhere(present).filter(|_| hops < HOPS_MAX))
            .or_else(|| elsewhere(Presence::Offline).filter(|_| hops < HOPS_MAX))
            .or_else(|| candidates.durable.map(|_| Choice::State(Pick::Next)))
            .or_else(|| connected.or(offline).map(|(_, target)| Choice::Here(target)))?;
        if let Choice::Here(target) = choice {
            self.set_sticky_member(candidates.group.group, target);
        }
        Some(choice)
    }

    /// Delivers to one member of each group on the route. Returns `false` if there is none.
    pub(super) fn deliver_to_groups(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        publisher: Publisher,
        scope: Scope<'_>,
        route: &Route,
    ) -> bool {
        if outgoing.expires_at <= now {
            self.counters.dropped.expired += route.groups.len() as u64;
            return true;
        }
        let (qos, hash) = (outgoing.publish.qos, self.deliveries().strategy_hash(publisher, route));
        let mut is_wanted = false;
        for group in &route.groups {
            if scope.is_served(&group.key) {
                is_wanted = true;
                continue;
            }
            let candidates = Candidates::new(group, route, qos, hash);
            if candidates.durable.is_some() && self.is_refusing(&group.key) {
                outgoing.stored_for.choose_member(&group.key, Pick::Next, false);
                is_wanted = true;
                continue;
            }
            let choice = self.choose_member(now, candidates);
            is_wanted |= choice.is_some();
            if matches!(choice, Some(Choice::Here(_) | Choice::There(..))) {
                outgoing.stored_for.mark_group_served(&group.key);
            }
            match choice {
                Some(choice) => self.deliver_to_member(now, outgoing, group, choice, 0),
                None => {
                    self.counters.dropped.receive_denied += u64::from(group.denied > 0);

                    self.outputs().tap(|tap| tap.trace_no_member(outgoing.publish, &group.key));
                }
            }
        }
        if qos != QoS::AtMostOnce {
            // Only the replicated state knows durable groups with no connected member.
            let is_known = |key: &str| route.groups.iter().any(|group| *group.key == *key);
            for known in &route.durable.groups {
                if !scope.is_served(&known.key) && !is_known(&known.key) {
                    let pick = self.offline_pick_rule(hash);
                    outgoing.stored_for.choose_member(&known.key, pick, false);
                    is_wanted = true;
                }
            }
        }
        is_wanted
    }

    /// Whether the group could not keep a message that an in-memory member declines.
    fn is_refusing(&self, key: &str) -> bool {
        let limits = &self.config.sessions;
        self.durable.session_store().filter(|_| limits.rejects_when_full()).is_some_and(|store| {
            !store.has_queue_capacity(Load { count: u64::MAX, bytes: limits.durable_bytes_max }, 0)
                || store.sessions().is_overfull(
                    key,
                    &SessionLimits {
                        messages_max: limits.queued_messages_max.into(),
                        in_flight_max: limits.inflight_max.into(),
                        bytes_max: limits.queued_bytes_max,
                        ..SessionLimits::default()
                    },
                )
        })
    }

    /// Delivers a group message that the replicated state has delegated to in-memory members.
    pub(super) fn deliver_delegated(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        key: &str,
        route: &Route,
    ) -> bool {
        let qos = outgoing.publish.qos;
        let Some(group) = route.groups.iter().find(|group| *group.key == *key) else {
            let known = route.durable.groups.iter().find(|known| *known.key == *key);
            if let Some(known) = known {
                outgoing.stored_for.choose_member(&known.key, Pick::Next, false);
            }
            return known.is_some();
        };
        let candidates = Candidates::new(group, route, qos, route.hash);
        // The replicated state has already tried its connected members.
        let among = Candidates { durable: None, ..candidates };
        match (self.choose_member(now, among), candidates.durable) {
            (Some(choice), _) => self.deliver_to_member(now, outgoing, group, choice, 0),
            (None, Some(known)) if group.denied > 0 => {
                // Otherwise the local members would take it back from the state at once.
                outgoing.stored_for.choose_member(
                    &share_tag::Offers::FIRST.tag(&known.key),
                    Pick::Next,
                    false,
                )
            }
            (None, Some(known)) => outgoing.stored_for.choose_member(&known.key, Pick::Next, false),
            (None, None) => return false,
        }
        true
    }

    /// Redispatches a stored message within its group; `false` if there is no member. It hashes the
    /// topic, because the publisher is no longer known.
    pub(super) fn redispatch_in_group(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        group: &SharedRoute,
        route: &Route,
    ) -> bool {
        let candidates = Candidates::new(group, route, outgoing.publish.qos, route.hash);
        let Some(choice) = self.choose_member(now, candidates) else { return false };
        self.deliver_to_member(now, outgoing, group, choice, 0);
        true
    }

    fn deliver_to_member(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        group: &SharedRoute,
        choice: Choice<'_>,
        hops: u8,
    ) {
        if let Some(held) = &mut outgoing.held
            && let Some(member) = HeldMember::new(group, choice)
        {
            return held.members.push(member);
        }
        match choice {
            Choice::Here(target) => {
                outgoing.share = Some(group.key.clone());
                self.deliveries().deliver_one(now, outgoing, target);
            }
            Choice::There(destination, position) => {
                let turns_kept = if hops == 0 { self.report_turns(group, destination) } else { 0 };
                let shared = Shared { filter: &group.key, position, hops, turns_kept };
                if self.forwards.push_shared(outgoing, shared, destination) {
                    self.counters.forwards_sent += 1;
                }
            }
            Choice::State(pick) => {
                let has_live = group.total(Presence::Live) > 0;
                outgoing.stored_for.choose_member(&group.key, pick, has_live);
            }
        }
    }

    /// Selects among all local and remote members.
    fn choose_member<'a>(&mut self, now: Millis, candidates: Candidates<'a>) -> Option<Choice<'a>> {
        let present = candidates.direct_presence();
        let has_busy = || {
            candidates
                .group
                .total(Presence::Connected)
                .min(candidates.group.total(Presence::Offline))
                > 0
        };
        let presence = match candidates.connected_durable() + candidates.group.total(present) {
            0 if candidates.durable.is_some() && !has_busy() => {
                return Some(Choice::State(self.offline_pick_rule(candidates.hash)));
            }
            0 => Presence::Offline,
            _ => present,
        };
        if presence == Presence::Offline && candidates.qos == QoS::AtMostOnce {
            return None;
        }
        let place = match self.config.mqtt.shared_subscription_strategy {
            Strategy::Sticky => self.choose_sticky_member(candidates, presence)?,
            _ => match self.strategy_position(candidates, presence)? {
                Position::Durable(pick) => return Some(Choice::State(pick)),
                Position::InMemory(position) => candidates.group.locate(position, presence)?,
            },
        };
        let offset = match self.exchange_turn(now, candidates, place) {
            MemberPlace::There(destination, position) => {
                return Some(Choice::There(destination, position));
            }
            MemberPlace::State => return Some(Choice::State(Pick::Sticky)),
            MemberPlace::Here(offset) => offset,
        };
        let (readiness, target) =
            self.deliveries().find_ready_member(candidates, offset, presence)?;
        let elsewhere = candidates.group.remote_count(presence);
        if readiness < self.config.required_readiness() && elsewhere > 0 && presence == present {
            // No local member can accept it, so try a remote one.
            let position = self.registry().advance_round_robin(candidates.group.group) % elsewhere;
            if let Some(MemberPlace::There(destination, position)) =
                candidates.group.locate_remote(position, presence)
            {
                return Some(Choice::There(destination, position));
            }
        }
        self.set_sticky_member(candidates.group.group, target);
        Some(Choice::Here(target))
    }

    /// Applies the strategy to the durable members followed by those with this `presence`.
    fn strategy_position(
        &mut self,
        candidates: Candidates<'_>,
        presence: Presence,
    ) -> Option<Position> {
        let (kept, others) = (candidates.connected_durable(), candidates.group.total(presence));
        let total = kept + others;
        if total == 0 {
            return None;
        }
        let (position, pick) = match self.config.mqtt.shared_subscription_strategy {
            Strategy::HashClient | Strategy::HashTopic => {
                let position = scale(candidates.hash, total);
                (position, Pick::At(position))
            }
            Strategy::Random => {
                let position = self.random.below(total);
                (position, Pick::At(position))
            }
            Strategy::RoundRobin | Strategy::Sticky => {
                (self.registry().advance_round_robin(candidates.group.group) % total, Pick::Next)
            }
            Strategy::LocalFirst => {
                let (turn, node) =
                    (self.registry().advance_round_robin(candidates.group.group), self.config.node);
                let (first, near) = candidates.group.positions_on(node, presence);
                let kept_near = candidates.durable.map_or(0, |known| known.connected_to(node));
                match near + kept_near {
                    0 => (turn % total, Pick::Next),
                    count if turn % count < kept_near => (0, Pick::Near(node)),
                    count => (kept + first + turn % count - kept_near, Pick::Next),
                }
            }
        };
        Some(match position.checked_sub(kept) {
            None => Position::Durable(pick),
            Some(position) => Position::InMemory(position),
        })
    }

    /// The selection rule for the replicated state when no member is connected.
    fn offline_pick_rule(&mut self, hash: u64) -> Pick {
        match self.config.mqtt.shared_subscription_strategy {
            Strategy::HashClient | Strategy::HashTopic => Pick::At((hash >> 32) as u32),
            Strategy::Random => Pick::At(self.random.below(u32::MAX)),
            Strategy::Sticky => Pick::Sticky,
            Strategy::RoundRobin | Strategy::LocalFirst => Pick::Next,
        }
    }
}

impl Registry<'_> {
    /// Advances the group's round-robin counter.
    fn advance_round_robin(&mut self, group: GroupIndex) -> u32 {
        let Some(turn) = self.router.pick_state(group) else { return 0 };
        turn.next = turn.next.wrapping_add(1);
        turn.next
    }
}

impl Deliveries<'_> {
    /// The input of hash-based strategies.
    fn strategy_hash(&self, publisher: Publisher, route: &Route) -> u64 {
        if self.config.mqtt.shared_subscription_strategy != Strategy::HashClient {
            return route.hash;
        }
        publisher.client_hash(self.sessions)
    }
}

fn choose_remote_member<'a>(candidates: Candidates<'a>, presence: Presence) -> Option<Choice<'a>> {
    let position = scale(candidates.hash, candidates.group.remote_count(presence));
    match candidates.group.locate_remote(position, presence)? {
        MemberPlace::There(destination, position) => Some(Choice::There(destination, position)),
        MemberPlace::Here(_) | MemberPlace::State => None,
    }
}
