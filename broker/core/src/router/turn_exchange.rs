//! Lets two workers, or two brokers, exchange their round-robin turns, which saves forwarding. Pure.
//!
//! If both forward a group's messages to the other, each can serve its own members instead. Every
//! pair of opposite forwards gives both sides the same credit, so all members keep their share
//! without any coordination. A single publisher, or a slow group, earns none.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::shared::MemberPlace;
use crate::interest::Destination;
use crate::state::lock;
use crate::types::Millis;

/// The most turns that one pair of forwards is worth.
const TURNS_PER_PAIR_MAX: u8 = 15;
/// A pair is worth one more turn after this many consecutive pairs.
const RAMP_PAIRS: u8 = 8;
/// Pairs that are further apart are not consecutive, and their credit lapses.
const GAP_MILLIS_MAX: u64 = 500;
/// Forwards that may wait for one in the opposite direction.
const UNPAIRED_MAX: i8 = 4;

/// During an exchange, a local member gets this many turns in a row, so that they share a write.
const RUN: u32 = 8;

/// Idle groups are forgotten when their number has doubled, plus this many.
const GROUPS_SPARE: usize = 64;

/// One group's exchanges with the destinations that forward its messages here.
#[derive(Debug, Default)]
pub(crate) struct TurnExchanges {
    all: Vec<Exchange>,
    /// Counts the turns that were taken here during exchanges.
    taken: u32,
}

/// A broker's exchanges with other brokers, by group. Its workers share them, because a peer sees
/// the broker as one destination.
#[derive(Debug, Default)]
pub struct PeerExchanges(Mutex<Groups>);

#[derive(Debug, Default)]
struct Groups {
    groups: HashMap<Arc<str>, TurnExchanges>,
    /// The number that remained when idle ones were last removed.
    kept: usize,
}

#[derive(Debug, Clone, Copy)]
struct Exchange {
    other: Destination,
    /// Forwards sent minus forwards received.
    unpaired: i8,
    pairs: u8,
    credit: u8,
    paired_at: Millis,
    /// Counts the turns that were forwarded.
    forwarded: u16,
}

impl PeerExchanges {
    pub(crate) fn received(&self, now: Millis, group: &Arc<str>, other: Destination) {
        let Groups { groups, kept } = &mut *lock(&self.0);
        if let Some(exchanges) = groups.get_mut(group) {
            return exchanges.received(now, other);
        }
        if groups.len() >= 2 * *kept + GROUPS_SPARE {
            groups.retain(|_, it| it.all.iter().any(|exchange| exchange.is_recent(now)));
            *kept = groups.len();
        }
        groups.entry(Arc::clone(group)).or_default().received(now, other);
    }

    pub(crate) fn sent(&self, now: Millis, group: &str, other: Destination) {
        lock(&self.0).groups.get_mut(group).into_iter().for_each(|it| it.sent(now, other));
    }

    /// Decides who takes the turn of a peer's member. `Here` counts this broker's members.
    pub(crate) fn take_turn(&self, now: Millis, group: &str, place: MemberPlace) -> MemberPlace {
        lock(&self.0).groups.get_mut(group).map_or(place, |it| it.take_turn(now, place, 1))
    }
}

impl TurnExchanges {
    pub(crate) fn received(&mut self, now: Millis, other: Destination) {
        match self.with(other) {
            Some(exchange) => exchange.count(now, -1),
            None => self.all.push(Exchange {
                other,
                unpaired: -1,
                pairs: 0,
                credit: 0,
                paired_at: now,
                forwarded: 0,
            }),
        }
    }

    pub(crate) fn sent(&mut self, now: Millis, other: Destination) {
        if let Some(exchange) = self.with(other) {
            exchange.count(now, 1);
        }
    }

    /// Decides who takes the turn of a member on this or another worker.
    pub(crate) fn take_worker_turn(&mut self, now: Millis, place: MemberPlace) -> MemberPlace {
        self.take_turn(now, place, RUN)
    }

    fn take_turn(&mut self, now: Millis, place: MemberPlace, run: u32) -> MemberPlace {
        match place {
            MemberPlace::Here(_) if self.all.iter().any(|it| it.is_active(now)) => {}
            MemberPlace::There(other, _) => {
                let Some(exchange) = self.with(other).filter(|it| it.is_active(now)) else {
                    return place;
                };
                if exchange.credit == 0 {
                    // Without their own rotation, the remaining forwards could all reach one member.
                    exchange.forwarded = exchange.forwarded.wrapping_add(1);
                    return MemberPlace::There(other, exchange.forwarded.into());
                }
                exchange.credit -= 1;
            }
            MemberPlace::Here(_) | MemberPlace::State => return place,
        }
        self.taken = self.taken.wrapping_add(1);
        MemberPlace::Here(self.taken / run)
    }

    fn with(&mut self, other: Destination) -> Option<&mut Exchange> {
        self.all.iter_mut().find(|it| it.other == other)
    }
}

impl Exchange {
    fn is_active(&self, now: Millis) -> bool {
        self.pairs >= RAMP_PAIRS && self.is_recent(now)
    }

    fn is_recent(&self, now: Millis) -> bool {
        now.since(self.paired_at) <= GAP_MILLIS_MAX
    }

    fn count(&mut self, now: Millis, direction: i8) {
        if self.unpaired * direction < 0 {
            if !self.is_recent(now) {
                (self.pairs, self.credit) = (0, 0);
            }
            (self.pairs, self.paired_at) = (self.pairs.saturating_add(1), now);
            let turns = (self.pairs / RAMP_PAIRS).min(TURNS_PER_PAIR_MAX);
            self.credit = self.credit.saturating_add(turns);
        }
        self.unpaired = (self.unpaired + direction).clamp(-UNPAIRED_MAX, UNPAIRED_MAX);
    }
}
