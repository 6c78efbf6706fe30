//! Some clients are disconnected, so that a load balancer can take them to another broker.

use super::Engine;
use super::reason::Fault;
use crate::connection::Connection;
use crate::scan::BATCH_BUDGET;
use crate::session::Session;
use crate::types::{Millis, QoS};

/// A session that lasts this long without its client is taken to outlive a move.
const OUTLIVES_SECONDS: u32 = 60;

/// What one step of a move has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveStep {
    /// Clients that were disconnected.
    pub moved: usize,
    /// Places for a connection that were looked at.
    pub looked: usize,
    /// All such places. Whoever has looked at so many has seen every client.
    pub places: usize,
}

impl Engine {
    /// Disconnects at most so many clients with 0x8B. A step looks at a few hundred places at most, and
    /// the next one goes on behind them. So a client that returns here is not the next to go.
    ///
    /// Clients that could miss an acknowledged message stay, unless `is_forced`.
    pub fn move_some(&mut self, now: Millis, clients_max: usize, is_forced: bool) -> MoveStep {
        let mut step = MoveStep { moved: 0, looked: 0, places: self.connections.slot_count() };
        let budget = if clients_max == 0 { 0 } else { BATCH_BUDGET };
        self.move_scan = self.move_scan.restart(step.places).advance(budget, |slot| {
            step.looked += 1;
            let found = slot.try_into().ok().and_then(|slot| self.connections.at(slot));
            if let Some(connection) = found.filter(|found| self.may_move(found, is_forced)) {
                self.fail(now, connection.id, Fault::Moved);
                step.moved += 1;
            }
            if step.moved < clients_max { 0 } else { budget }
        });
        step
    }

    fn may_move(&self, connection: &Connection, is_forced: bool) -> bool {
        let session = connection.session.and_then(|slot| self.sessions.get(slot));
        // A caller's request would fail.
        let session = session.filter(|session| is_forced || !session.client_id.is_http());
        let mut readers = connection.session.into_iter().flat_map(|slot| self.readers.of(slot));
        let has_position = readers.any(|reader| reader.selection.group.is_none());
        connection.is_open()
            && session.is_some_and(|it| is_forced || loses_nothing(it, has_position))
    }
}

/// Whether the session waits for its client, or has no position in a stream and is owed no message of
/// QoS 1 or 2.
fn loses_nothing(session: &Session, has_position: bool) -> bool {
    session.expiry_seconds >= OUTLIVES_SECONDS
        || !has_position
            && session.queue.len() + session.in_flight.unacknowledged() == 0
            && session.subscriptions.iter().all(|one| one.options.qos == QoS::AtMostOnce)
}
