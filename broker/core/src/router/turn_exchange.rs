//! Lets two workers exchange their round-robin turns, which saves waking each other. Pure.
//!
//! If both forward a group's messages to the other, each can serve its own members instead. Every
//! pair of opposite forwards gives both workers the same credit, so all members keep their share
//! without any coordination. A single publisher, or a slow group, earns none.

use super::shared::MemberPlace;
use crate::interest::Destination;
use crate::types::Millis;

/// The most turns that one pair of forwards is worth.
const TURNS_PER_PAIR_MAX: u8 = 15;
/// A pair is worth one more turn after this many consecutive pairs.
const RAMP_PAIRS: u8 = 8;
/// Pairs that are further apart are not consecutive, and their credit lapses.
const GAP_MILLIS_MAX: u64 = 500;
/// Forwards that may wait for one in the opposite direction.
const UNPAIRED_MAX: i8 = 4;

/// One group's exchanges with the workers that forward its messages here.
#[derive(Debug, Default, Clone)]
pub(crate) struct TurnExchanges(Vec<Exchange>);

#[derive(Debug, Clone, Copy)]
struct Exchange {
    other: Destination,
    /// Forwards sent minus forwards received.
    unpaired: i8,
    pairs: u8,
    credit: u8,
    paired_at: Millis,
    /// Counts the turns that were forwarded, and those that were taken here.
    next: [u16; 2],
}

impl TurnExchanges {
    pub(crate) fn received(&mut self, now: Millis, other: Destination) {
        match self.with(other) {
            Some(exchange) => exchange.count(now, -1),
            None => self.0.push(Exchange {
                other,
                unpaired: -1,
                pairs: 0,
                credit: 0,
                paired_at: now,
                next: [0; 2],
            }),
        }
    }

    pub(crate) fn sent(&mut self, now: Millis, other: Destination) {
        if let Some(exchange) = self.with(other) {
            exchange.count(now, 1);
        }
    }

    /// Decides about the turn of the other worker's member at `position`.
    pub(crate) fn take_turn(
        &mut self,
        now: Millis,
        other: Destination,
        position: u32,
    ) -> MemberPlace {
        let exchange = self.with(other).filter(|it| it.pairs >= RAMP_PAIRS && it.is_recent(now));
        let Some(exchange) = exchange else { return MemberPlace::There(other, position) };
        // Each side has its own rotation, or the remaining forwards could all reach one member.
        let is_here = exchange.credit > 0;
        exchange.credit = exchange.credit.saturating_sub(1);
        let next = &mut exchange.next[usize::from(is_here)];
        *next = next.wrapping_add(1);
        if is_here {
            MemberPlace::Here((*next).into())
        } else {
            MemberPlace::There(other, (*next).into())
        }
    }

    fn with(&mut self, other: Destination) -> Option<&mut Exchange> {
        self.0.iter_mut().find(|it| it.other == other)
    }
}

impl Exchange {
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
