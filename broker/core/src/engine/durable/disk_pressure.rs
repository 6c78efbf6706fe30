//! Decides which messages are rejected for lack of disk space.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use crate::codec::packet::Publish;
use crate::engine::split_borrows::Proposals;
use crate::engine::{DropReason, Engine, ProposalId};
use crate::types::Millis;

/// The Reason String of a rejected message.
pub(super) const DISK_FULL: &str = "a broker's disk is nearly full: try again later";

/// Payloads from this size on are counted until they commit. A burst of them could otherwise use up
/// the reserve before any disk reports pressure.
const LARGE_BYTES: usize = 2 << 10;

/// An engine's disk admission state.
#[derive(Debug, Default)]
pub(super) struct DiskAdmission {
    /// Whether the message being routed is rejected, if it has had its own check.
    is_rejected: Option<bool>,
    /// Large payloads that may be uncommitted, oldest first, and their total size.
    pending: VecDeque<(ProposalId, u64)>,
    pending_bytes: u64,
}

impl Engine {
    /// Checks a large message or a deletion. If true, call [`Self::end_disk_check`] after routing.
    #[inline(always)]
    pub(in crate::engine) fn begin_disk_check(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
    ) -> bool {
        let bytes = publish.payload.len();
        let is_checked = bytes >= LARGE_BYTES || (bytes == 0 && publish.retain);
        if is_checked {
            let is_rejected = self.lacks_disk_space(now, publish);
            if let Some(durable) = self.durable.get_mut() {
                durable.disk.is_rejected = Some(is_rejected);
            }
        }
        is_checked
    }

    #[inline(never)]
    pub(in crate::engine) fn end_disk_check(&mut self, proposal: Option<ProposalId>, bytes: usize) {
        if let Some(durable) = self.durable.get_mut()
            && durable.disk.is_rejected.take() == Some(false)
            && let Some(proposal) = proposal
        {
            durable.disk.pending.push_back((proposal, bytes as u64));
            durable.disk.pending_bytes += bytes as u64;
        }
    }

    /// Whether the message is rejected if it must be stored.
    #[inline(never)]
    pub(super) fn lacks_disk_space(&mut self, now: Millis, publish: &Publish<'_>) -> bool {
        let Some(durable) = self.durable.get_mut() else { return false };
        let disk = &mut durable.disk;
        while let Some((_, bytes)) =
            disk.pending.pop_front_if(|it| !self.proposals.contains_key(&it.0))
        {
            disk.pending_bytes -= bytes;
        }
        let mut is_rejected =
            durable.store.is_disk_low() || disk.pending_bytes > durable.store.burst_bytes_max();
        if is_rejected && publish.retain && publish.payload.is_empty() {
            // Deleting a retained message is allowed even if queues or streams store the deletion.
            let mut budget = usize::MAX;
            let _ =
                self.retained.for_each_match(publish.topic, None, now, &mut budget, &mut |_| {
                    is_rejected = false;
                    ControlFlow::Break(())
                });
        }
        is_rejected
    }
}

impl Proposals<'_> {
    /// If the disk is nearly full, returns a proposal ID that fails at the end of the iteration.
    pub(in crate::engine) fn turn_down(&mut self, now: Millis) -> Option<ProposalId> {
        let is_in_use = self.durable.get().is_some() || self.durable.has_feeds();
        let durable = self.durable.get_mut().filter(|_| is_in_use)?;
        if !durable.disk.is_rejected.unwrap_or_else(|| durable.store.is_disk_low()) {
            return None;
        }
        let proposal = self.proposal_ids.next();
        durable.turned_down.push((now, proposal));
        self.counters.dropped.count(DropReason::DiskFull);
        Some(proposal)
    }
}
