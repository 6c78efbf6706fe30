//! Lets two workers, or two brokers, exchange their round-robin turns, which saves forwarding. Pure.
//!
//! If both forward a group's messages to the other, each can serve its own members instead. Every
//! forward says how many turns its sender has kept, and neither side may lead by more than
//! [`LEAD_MAX`]. Shares therefore stay equal, however late the forwards arrive. A single publisher,
//! or a slow group, keeps the strict rotation.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::shared::MemberPlace;
use crate::interest::Destination;
use crate::state::lock;
use crate::types::Millis;

/// The most turns that one side may keep beyond those that the other has reported.
const LEAD_MAX: i8 = 24;
/// The most turns that are kept between two forwards.
const UNREPORTED_MAX: u8 = 15;
/// An exchange begins after this many consecutive forwards from the other side.
const RECEIVED_MIN: u8 = 8;
/// Forwards that are further apart are not consecutive.
const GAP_MILLIS_MAX: u64 = 500;

/// During an exchange, a local member gets this many turns in a row, so that they share a write.
const RUN: u32 = 8;

/// Idle groups are forgotten when their number has doubled, plus this many.
const GROUPS_SPARE: usize = 64;

/// One group's exchanges with the destinations that forward its messages here.
#[derive(Debug, Default)]
pub(crate) struct RoundRobinExchanges {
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
    groups: HashMap<Arc<str>, RoundRobinExchanges>,
    /// The number that remained when idle ones were last removed.
    kept: usize,
}

#[derive(Debug, Clone, Copy)]
struct Exchange {
    other: Destination,
    /// The turns of its members that were kept here. It wraps, like `kept_there`.
    kept: u8,
    /// The turns of local members that it has reported keeping.
    kept_there: u8,
    unreported: u8,
    /// Consecutive forwards received.
    received: u8,
    received_at: Millis,
    /// Counts the turns that were forwarded.
    forwarded: u16,
}

impl PeerExchanges {
    pub(crate) fn record_forward(
        &self,
        now: Millis,
        group: &Arc<str>,
        other: Destination,
        turns: u8,
    ) {
        let Groups { groups, kept } = &mut *lock(&self.0);
        if let Some(exchanges) = groups.get_mut(group) {
            return exchanges.record_forward(now, other, turns);
        }
        if groups.len() >= 2 * *kept + GROUPS_SPARE {
            groups.retain(|_, it| it.all.iter().any(|exchange| exchange.is_recent(now)));
            *kept = groups.len();
        }
        groups.entry(Arc::clone(group)).or_default().record_forward(now, other, turns);
    }

    pub(crate) fn report_kept_turns(&self, group: &str, other: Destination) -> u8 {
        lock(&self.0).groups.get_mut(group).map_or(0, |it| it.report_kept_turns(other))
    }

    /// Decides who takes the turn of a peer's member. `Here` counts this broker's members.
    pub(crate) fn take_turn(&self, now: Millis, group: &str, place: MemberPlace) -> MemberPlace {
        lock(&self.0).groups.get_mut(group).map_or(place, |it| it.take_turn(now, place, 1))
    }
}

impl RoundRobinExchanges {
    /// Notes a forward from `other`, which has kept that many `turns`.
    pub(crate) fn record_forward(&mut self, now: Millis, other: Destination, turns: u8) {
        let Some(exchange) = self.exchange_with(other) else {
            // A larger count is from an exchange that this side has forgotten.
            let kept = if turns > LEAD_MAX.unsigned_abs() { turns } else { 0 };
            return self.all.push(Exchange {
                other,
                kept,
                kept_there: turns,
                unreported: 0,
                received: 1,
                received_at: now,
                forwarded: 0,
            });
        };
        let earlier = if exchange.is_recent(now) { exchange.received } else { 0 };
        (exchange.received, exchange.received_at) = (earlier.saturating_add(1), now);
        exchange.kept_there = turns;
    }

    /// The count of kept turns, for a forward to `other`.
    pub(crate) fn report_kept_turns(&mut self, other: Destination) -> u8 {
        self.exchange_with(other).map_or(0, |exchange| {
            exchange.unreported = 0;
            exchange.kept
        })
    }

    /// Decides who takes the turn of a member on this or another worker.
    pub(crate) fn take_worker_turn(&mut self, now: Millis, place: MemberPlace) -> MemberPlace {
        self.take_turn(now, place, RUN)
    }

    fn take_turn(&mut self, now: Millis, place: MemberPlace, run: u32) -> MemberPlace {
        match place {
            MemberPlace::Here(_) if self.all.iter().any(|it| it.is_active(now)) => {}
            MemberPlace::There(other, _) => {
                let Some(exchange) = self.exchange_with(other).filter(|it| it.is_active(now))
                else {
                    return place;
                };
                if !exchange.keep_turn() {
                    // Without their own rotation, the remaining forwards could all reach one member.
                    exchange.forwarded = exchange.forwarded.wrapping_add(1);
                    return MemberPlace::There(other, exchange.forwarded.into());
                }
            }
            MemberPlace::Here(_) | MemberPlace::State => return place,
        }
        self.taken = self.taken.wrapping_add(1);
        MemberPlace::Here(self.taken / run)
    }

    fn exchange_with(&mut self, other: Destination) -> Option<&mut Exchange> {
        self.all.iter_mut().find(|it| it.other == other)
    }
}

impl Exchange {
    fn is_active(&self, now: Millis) -> bool {
        self.received >= RECEIVED_MIN && self.is_recent(now)
    }

    fn is_recent(&self, now: Millis) -> bool {
        now.since(self.received_at) <= GAP_MILLIS_MAX
    }

    /// Counts a turn as kept, unless it must be forwarded.
    fn keep_turn(&mut self) -> bool {
        let lead = self.kept.wrapping_sub(self.kept_there).cast_signed();
        let may_keep = lead < LEAD_MAX && self.unreported < UNREPORTED_MAX;
        if may_keep {
            (self.kept, self.unreported) = (self.kept.wrapping_add(1), self.unreported + 1);
        }
        may_keep
    }
}
