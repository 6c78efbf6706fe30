//! Wakes durable sessions when the replicated state changes them. A snapshot may change any
//! session, so all are then scanned in batches.

use crate::codec::ReasonCode;
use crate::engine::Engine;
use crate::engine::durable::RaftAccess;
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::incremental_scan::Scan;
use crate::session::SessionSlot;
use crate::types::{ClientId, Millis};

/// The sessions not yet scanned since the last snapshot.
#[derive(Debug, Clone, Copy)]
pub(super) struct SnapshotScan {
    scan: Scan,
    due_at: Millis,
}

impl Engine {
    /// Reports that these sessions have new messages or were taken over. `None` means any session.
    pub fn wake_sessions(&mut self, now: Millis, sessions: Option<&[ClientId]>) {
        let Some(ids) = sessions else {
            return self.scan_sessions(now, Scan::new(0..self.sessions.slot_count()));
        };
        for id in ids {
            if let Some(slot) = self.sessions.slot_of(id.as_str()) {
                self.wake_session(now, slot);
            }
        }
    }

    /// Scans the next batch of sessions, if one is due.
    pub(in crate::engine) fn continue_session_scan(&mut self, now: Millis) {
        let pending = self.durable.proposer_state().and_then(|durable| durable.session_scan);
        if let Some(SnapshotScan { scan, .. }) = pending.filter(|pending| pending.due_at <= now) {
            self.scan_sessions(now, scan);
        }
    }

    fn scan_sessions(&mut self, now: Millis, scan: Scan) {
        let scan = scan.advance(TIMERS_PER_CALL_MAX, |slot| {
            self.wake_session(now, slot as SessionSlot);
            0
        });
        let Some(durable) = self.durable.get_mut() else { return };
        durable.session_scan = scan.cursor().map(|_| SnapshotScan { scan, due_at: now.plus(1) });
    }

    fn wake_session(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let (Some(view), Some(durable)) = (&mut session.durable, self.durable.get()) else {
            return self.close_if_will_missing(now, slot);
        };
        view.has_more = true;
        let is_held =
            durable.store.sessions().is_attached(session.client_id.as_str(), view.attachment);
        match session.connection {
            Some(connection) if !is_held => {
                self.close_with(now, connection, ReasonCode::SessionTakenOver)
            }
            _ => self.send_pending(now, slot),
        }
    }
}

impl RaftAccess {
    /// When [`Engine::continue_session_scan`] has work.
    pub(in crate::engine) fn next_session_scan_at(&self) -> Option<Millis> {
        Some(self.proposer_state()?.session_scan?.due_at)
    }
}
