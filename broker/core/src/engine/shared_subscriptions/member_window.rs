//! Gives group members a window that follows their throughput, so that slow ones share a backlog.

use super::member_ranking::Readiness;
use crate::connection::MemberWindow;
use crate::engine::split_borrows::Registry;
use crate::session::{SessionSlot, Subscription};
use crate::topic::is_shared;
use crate::types::{Millis, QoS};

impl Subscription {
    /// Whether its messages take a place in the window, and could go to another member.
    pub(in crate::engine) fn is_group_membership(&self) -> bool {
        self.options.qos != QoS::AtMostOnce && is_shared(&self.filter)
    }
}

impl Registry<'_> {
    /// Starts or ends the adaptive window after a change to a session's groups or connection. A
    /// client that has chosen a smaller window than the broker's keeps it.
    pub(in crate::engine) fn update_member_window(&mut self, slot: SessionSlot, has_joined: bool) {
        let Some(session) = self.sessions.get(slot) else { return };
        let Some(connection) = session.connection.and_then(|at| self.connections.at_mut(at)) else {
            return;
        };
        let is_adaptive = self.config.required_readiness() == Readiness::Takes
            && connection.send_window_max() == self.config.sessions.inflight_max
            && (has_joined || session.subscriptions.iter().any(Subscription::is_group_membership));
        if !is_adaptive {
            connection.send_window = connection.send_window_max();
            connection.flow.iter_mut().for_each(|flow| flow.member = None);
        } else if let member @ None = &mut connection.flow.get_or_insert_default().member {
            let (new, window) = MemberWindow::new(connection.send_window);
            (*member, connection.send_window) = (Some(new), window);
        }
    }

    /// `Some` if the window has grown.
    pub(super) fn resize_member_window(&mut self, now: Millis, slot: SessionSlot) -> Option<()> {
        let session = self.sessions.get_mut(slot)?;
        let connection = self.connections.at_mut(session.connection?).filter(|it| it.is_open())?;
        let (member, before) = (connection.flow.as_mut()?.member.as_mut()?, connection.send_window);
        let is_full = session.in_flight.free_capacity(before) == 0;
        let acks = session.in_flight.allocated_mut().map_or(0, |it| it.take_completed());
        connection.send_window = member.resize(now, before, acks, is_full);
        (connection.send_window > before).then_some(())
    }
}
