//! Rebalances load by disconnecting clients, which a load balancer then sends to other brokers.

use super::Engine;
use super::reason::Fault;
use super::streams::Readers;
use crate::connection::Connection;
use crate::incremental_scan::BATCH_BUDGET;
use crate::session::{Session, Sessions};
use crate::types::{Millis, QoS};

/// The minimum session expiry at which a session is assumed to survive a reconnect.
const OUTLIVES_SECONDS: u32 = 60;

/// The result of one rebalancing batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RebalanceStep {
    /// Clients that were disconnected.
    pub moved: usize,
    /// Connection slots scanned.
    pub scanned: usize,
    /// Total connection slots. Scanning this many covers every client.
    pub slots: usize,
}

impl Engine {
    /// Disconnects up to `clients_max` clients with 0x8B. Each call scans at most a few hundred
    /// slots and the next continues from there, so a returning client is not picked next.
    ///
    /// Clients that could miss an acknowledged message stay, unless `is_forced`.
    pub fn rebalance_batch(
        &mut self,
        now: Millis,
        clients_max: usize,
        is_forced: bool,
    ) -> RebalanceStep {
        let mut step = RebalanceStep { moved: 0, scanned: 0, slots: self.connections.slot_count() };
        let budget = if clients_max == 0 { 0 } else { BATCH_BUDGET };
        self.move_scan = self.move_scan.restart(step.slots).advance(budget, |slot| {
            step.scanned += 1;
            let found = slot.try_into().ok().and_then(|slot| self.connections.at(slot));
            if let Some(connection) =
                found.filter(|found| may_move(found, &self.sessions, &self.readers, is_forced))
            {
                self.fail(now, connection.id, Fault::Moved);
                step.moved += 1;
            }
            if step.moved < clients_max { 0 } else { budget }
        });
        step
    }
}

fn may_move(
    connection: &Connection,
    sessions: &Sessions,
    readers: &Readers,
    is_forced: bool,
) -> bool {
    let session = connection.session.and_then(|slot| sessions.get(slot));
    // Skip HTTP callers, whose request would fail.
    let session = session.filter(|session| is_forced || !session.client_id.is_http());
    let mut readers = connection.session.into_iter().flat_map(|slot| readers.of_session(slot));
    let has_position = readers.any(|reader| reader.selection.group.is_none());
    connection.is_open()
        && session.is_some_and(|it| is_forced || can_move_without_loss(it, has_position))
}

/// Whether the session is persistent, or has no stream position and expects no QoS 1 or 2 messages.
fn can_move_without_loss(session: &Session, has_position: bool) -> bool {
    session.expiry_seconds >= OUTLIVES_SECONDS
        || !has_position
            && session.queue.len() + session.in_flight.unacknowledged() == 0
            && session.subscriptions.iter().all(|one| one.options.qos == QoS::AtMostOnce)
}
