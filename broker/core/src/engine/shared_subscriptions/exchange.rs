//! Applies `router::turn_exchange` to round-robin turns: first between brokers, then between workers.

use std::sync::Arc;

use super::{Candidates, Strategy};
use crate::engine::split_borrows::Sharing;
use crate::engine::{Destination, Engine};
use crate::router::{MemberPlace, PeerExchanges, SharedRoute};
use crate::types::Millis;

impl Engine {
    /// Shares the exchanges with the broker's other engines. All of them must do so.
    #[must_use]
    pub fn with_peer_exchanges(mut self, exchanges: Arc<PeerExchanges>) -> Self {
        self.router.peer_exchanges = exchanges;
        self
    }
}

impl Sharing<'_> {
    pub(super) fn on_turn_received(
        &mut self,
        now: Millis,
        group: &SharedRoute,
        from: Destination,
        turns_kept: u8,
    ) {
        if group.is_peer(from, self.config.node) {
            self.router.peer_exchanges.record_forward(now, &group.key, from, turns_kept);
        } else if let Some(turn) = self.router.pick_state(group.group) {
            turn.exchanges.record_forward(now, from, turns_kept);
        }
    }

    /// The count of kept turns, for a forward to `to`.
    pub(super) fn report_turns(&mut self, group: &SharedRoute, to: Destination) -> u8 {
        if group.is_peer(to, self.config.node) {
            self.router.peer_exchanges.report_kept_turns(&group.key, to)
        } else {
            self.router
                .pick_state(group.group)
                .map_or(0, |turn| turn.exchanges.report_kept_turns(to))
        }
    }

    /// Lets a nearer member take the turn, if the other side does the same.
    pub(super) fn exchange_turn(
        &mut self,
        now: Millis,
        candidates: Candidates<'_>,
        mut place: MemberPlace,
    ) -> MemberPlace {
        if self.config.mqtt.shared_subscription_strategy != Strategy::RoundRobin {
            return place;
        }
        let (group, present, node) =
            (candidates.group, candidates.direct_presence(), self.config.node);
        if matches!(place, MemberPlace::There(other, _) if group.is_peer(other, node))
            && let (first, near @ 1..) = group.positions_on(node, present)
        {
            place = match self.router.peer_exchanges.take_turn(now, &group.key, place) {
                MemberPlace::Here(turn) => {
                    group.locate(first + turn % near, present).unwrap_or(place)
                }
                forwarded => return forwarded,
            };
        }
        match self
            .router
            .pick_state(group.group)
            .filter(|_| !group.local_members(present).is_empty())
        {
            Some(turn) => turn.exchanges.take_worker_turn(now, place),
            None => place,
        }
    }
}
