//! Charges the output that waits for a full socket to a limit that all connections share.

use std::collections::{BTreeMap, BTreeSet};

use super::{Connection, Connections};
use crate::budget::{Budget, Load, Pool, Reserve};
use crate::types::ConnectionId;

/// The output of an engine's connections when their sockets were last found full.
#[derive(Debug, Default)]
pub(super) struct BlockedOutput {
    bytes: BTreeMap<ConnectionId, u64>,
    /// The connections that take no more messages until all their output has been written.
    capped: BTreeSet<ConnectionId>,
    /// The sum over all engines.
    total: Pool,
}

impl BlockedOutput {
    pub(super) fn set(&mut self, id: ConnectionId, bytes: u64) {
        let before = if bytes > 0 { self.bytes.insert(id, bytes) } else { self.bytes.remove(&id) };
        self.total.add(Load { count: 0, bytes: bytes.wrapping_sub(before.unwrap_or(0)) });
        if bytes == 0 {
            self.capped.remove(&id);
        }
    }

    /// Releases a connection's charge once all its output has been written.
    #[inline]
    pub(super) fn on_written(&mut self, connection: &Connection) {
        if !self.bytes.is_empty() && connection.output.len() == 0 {
            self.set(connection.id, 0);
        }
    }
}

impl Connections {
    /// Whether a connection's output buffer takes no more messages.
    #[inline]
    pub(crate) fn is_output_full(&self, connection: &Connection, output_bytes_max: u32) -> bool {
        let capped = &self.blocked.capped;
        connection.unwritten_bytes() > output_bytes_max as usize
            || !capped.is_empty() && capped.contains(&connection.id)
    }

    /// No connections. Their blocked output will be charged to this pool.
    pub(crate) fn new(total: Pool) -> Self {
        Self { blocked: BlockedOutput { total, ..BlockedOutput::default() }, ..Self::default() }
    }

    /// Charges a connection whose socket is full, and caps its output if it is among the largest.
    pub(crate) fn mark_blocked(&mut self, id: ConnectionId, bytes_max: u64) {
        let Some(bytes) = self.get(id).map(|it| it.output.len() as u64) else { return };
        self.blocked.set(id, bytes);
        let budget = Budget { used: self.blocked.total.load(), limit: Load::one(bytes_max) };
        if bytes > 0 && !budget.admits(Load::one(bytes), Reserve::Last) {
            self.blocked.capped.insert(id);
        }
    }
}
