//! Ranks shared subscription members by how soon they can receive a message.

use super::super::SharedSubscriptionStrategy as Strategy;
use super::super::deliver::queue_limits;
use super::Candidates;
use crate::engine::EngineConfig;
use crate::engine::split_borrows::Deliveries;
use crate::router::{Presence, Target};
use crate::types::QoS;

/// Maximum members examined to find one that can receive immediately.
const EXAMINED_MAX: usize = 32;

/// A member's ability to receive a message, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readiness {
    /// The message would be dropped.
    None,
    /// It would be queued until the client reconnects.
    Keeps,
    /// It would be queued until flow control allows it.
    Waits,
    /// It would be sent immediately.
    Takes,
}

impl EngineConfig {
    /// The readiness that the strategy requires. Sticky and hash strategies accept a busy member.
    pub(super) const fn required_readiness(&self) -> Readiness {
        match self.mqtt.shared_subscription_strategy {
            Strategy::RoundRobin | Strategy::Random | Strategy::LocalFirst => Readiness::Takes,
            Strategy::Sticky | Strategy::HashClient | Strategy::HashTopic => Readiness::Waits,
        }
    }

    pub(super) fn strategy_preserves_order(&self) -> bool {
        self.required_readiness() != Readiness::Takes
    }
}

impl Deliveries<'_> {
    /// The first local member from `offset` with the required readiness, or else the readiest.
    pub(super) fn find_ready_member<'a>(
        &self,
        candidates: Candidates<'a>,
        offset: u32,
        presence: Presence,
    ) -> Option<(Readiness, &'a Target)> {
        let members = candidates.group.local_members(presence);
        let wanted = match presence {
            Presence::Connected | Presence::Live => self.config.required_readiness(),
            Presence::Offline => Readiness::Keeps,
        };
        let mut best: Option<(Readiness, &Target)> = None;
        for step in 0..members.len().min(EXAMINED_MAX) {
            let target = &members[(offset as usize + step) % members.len()];
            let readiness = self.readiness(target, candidates.qos);
            if best.is_none_or(|(known, _)| readiness > known) {
                best = Some((readiness, target));
            }
            if readiness >= wanted {
                break;
            }
        }
        best
    }

    fn readiness(&self, target: &Target, qos: QoS) -> Readiness {
        let Some(session) = self.sessions.get(target.session) else { return Readiness::None };
        let is_droppable = qos.min(target.qos) == QoS::AtMostOnce;
        let keeps = !is_droppable && !session.queue.is_full(queue_limits(self.config));
        let Some(connection) = self.connections.of_session(session).filter(|it| it.is_open())
        else {
            return if keeps { Readiness::Keeps } else { Readiness::None };
        };
        let is_behind =
            self.connections.is_output_full(connection, self.config.mqtt.output_bytes_max);
        let has_window =
            session.queue.is_empty() && session.in_flight.can_send(connection.send_window);
        match (is_behind, is_droppable) {
            (false, _) if is_droppable || has_window => Readiness::Takes,
            _ if keeps => Readiness::Waits,
            _ => Readiness::None,
        }
    }
}
