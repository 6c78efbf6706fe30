//! Decides which requests are rejected for lack of disk space.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::{Durable, RaftAccess};
use crate::budget::{Account, Load};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{PendingConnect, slot_of};
use crate::engine::split_borrows::{DiskChecks, Proposals};
use crate::engine::{Engine, ProposalId};
use crate::session::{SessionSlot, Subscription};
use crate::state::{DiskUse, ENTRY_BYTES, ReaderState, WillStorage, subscription_bytes};
use crate::types::{ConnectionId, Millis, PacketId, QoS};

/// The Reason String of a rejected request.
pub(in crate::engine) const DISK_FULL: &str = "a broker's disk is nearly full: try again later";

/// Payloads from this size on are counted until they commit. A burst of them could otherwise use up
/// the reserve before any disk reports pressure.
const LARGE_BYTES: usize = 2 << 10;

/// Whether disk pressure can reject a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum DiskSpace {
    Unreserved,
    /// The message is a will, whose space was reserved at CONNECT.
    Reserved,
}

/// An engine's disk admission state.
#[derive(Debug, Default)]
pub(super) struct DiskAdmission {
    /// Whether the message being routed is rejected, if it has had its own check.
    is_rejected: Option<bool>,
    /// Large payloads that may be uncommitted, oldest first, and their total size.
    pending: VecDeque<(ProposalId, u64)>,
    pending_bytes: u64,
    /// The same size for all engines.
    account: Account,
    /// A proposal whose acknowledgement delays rejections. Until they are sent, an accepted message
    /// could overtake the retransmission of a rejected one.
    rejects_until: Option<ProposalId>,
}

impl DiskAdmission {
    pub(super) fn new(account: Account) -> Self {
        Self { account, ..Self::default() }
    }

    /// Forgets the completed proposals, and returns the pending bytes of all engines.
    fn prune_completed(&mut self, is_open: impl Fn(&ProposalId) -> bool) -> u64 {
        while let Some((_, bytes)) = self.pending.pop_front_if(|it| !is_open(&it.0)) {
            self.pending_bytes -= bytes;
        }
        let own = Load { count: 0, bytes: self.pending_bytes };
        self.account.report(own);
        self.account.total(own).bytes
    }
}

impl Durable {
    fn rejects_messages(&self) -> bool {
        self.store.is_disk_low() || self.disk.rejects_until.is_some()
    }
}

impl RaftAccess {
    /// Charges a retained message for a durable session's queue.
    pub(in crate::engine) fn charge_retained_copy(&self, bytes: usize) -> bool {
        self.store().is_none_or(|store| store.allowance().try_charge_copy(bytes))
    }

    #[inline(never)]
    pub(in crate::engine) fn end_disk_check(&mut self, proposal: Option<ProposalId>, bytes: usize) {
        if let Some(durable) = self.get_mut()
            && durable.disk.is_rejected.take() == Some(false)
            && let Some(proposal) = proposal
        {
            durable.disk.pending.push_back((proposal, bytes as u64));
            durable.disk.pending_bytes += bytes as u64;
        }
    }
}

impl Engine {
    /// Checks a large message or a deletion. If true, call `end_disk_check` after routing.
    #[inline(always)]
    pub(in crate::engine) fn begin_disk_check(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
    ) -> bool {
        let bytes = publish.payload.len();
        let is_checked = bytes >= LARGE_BYTES || (bytes == 0 && publish.retain);
        if is_checked {
            let is_rejected = self.disk_checks().lacks_disk_space(now, publish);
            if let Some(durable) = self.durable.get_mut() {
                durable.disk.is_rejected = Some(is_rejected);
            }
        }
        is_checked
    }
}

impl DiskChecks<'_> {
    /// Reports the pending bytes, and prolongs disk pressure until its rejections have been sent.
    pub(super) fn track_rejections(&mut self, has_rejected: bool) {
        let Some(Durable { disk, store, .. }) = self.durable.get_mut() else { return };
        if !disk.pending.is_empty() {
            disk.prune_completed(|it| self.proposals.contains_key(it));
        }
        disk.rejects_until.take_if(|proposal| !self.proposals.contains_key(proposal));
        if has_rejected && disk.rejects_until.is_none() && store.is_disk_low() {
            disk.rejects_until = self.proposals.keys().max().copied();
        }
    }

    /// Whether the message is rejected if it must be stored.
    #[inline(never)]
    pub(super) fn lacks_disk_space(&mut self, now: Millis, publish: &Publish<'_>) -> bool {
        let Some(durable) = self.durable.get_mut() else { return false };
        let pending = durable.disk.prune_completed(|it| self.proposals.contains_key(it));
        // The clients of an engine that has no part in a burst are not rejected for it.
        let mut is_rejected = durable.disk.pending_bytes > 0
            && pending > durable.store.burst_bytes_max()
            || durable.rejects_messages();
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
    pub(in crate::engine) fn reject_if_disk_low(
        &mut self,
        now: Millis,
        space: DiskSpace,
    ) -> Option<ProposalId> {
        let is_in_use = self.durable.get().is_some() || self.durable.has_feeds();
        let durable = self.durable.get_mut().filter(|_| is_in_use)?;
        if space == DiskSpace::Reserved
            || !durable.disk.is_rejected.unwrap_or_else(|| durable.rejects_messages())
        {
            return None;
        }
        self.counters.dropped.disk_full += 1;
        self.failed_proposal(now, DISK_FULL)
    }

    /// Returns a proposal ID that fails with this Reason String at the end of the iteration.
    pub(in crate::engine) fn failed_proposal(
        &mut self,
        now: Millis,
        reason: &'static str,
    ) -> Option<ProposalId> {
        let proposal = self.proposal_ids.next();
        self.durable.get_mut()?.rejected.push((now, proposal, reason));
        Some(proposal)
    }

    /// Charges a CONNECT for its will and for a new durable session.
    pub(in crate::engine) fn charge_connect(
        &mut self,
        id: ConnectionId,
        pending: &mut PendingConnect,
        is_durable: bool,
    ) -> Result<(), ReasonCode> {
        let Some(store) = self.durable.store().filter(|_| is_durable || pending.will.is_some())
        else {
            return Ok(());
        };
        let (client_id, allowance) = (pending.client_id.as_str(), store.allowance());
        let username = pending.identity.as_ref().and_then(|it| it.username.as_deref());
        let entry = ENTRY_BYTES + (client_id.len() + username.map_or(0, str::len)) as u64;
        let backlog = is_durable.then(|| store.sessions().backlog(client_id)).flatten();
        let stored_will = pending.will.as_mut().filter(|will| {
            is_durable
                || self.durable.has_feeds()
                || store.wills().storage() != WillStorage::StandAlone
                || will
                    .message
                    .as_publish()
                    .is_some_and(|it| it.retain || it.qos != QoS::AtMostOnce)
        });
        if let Some(will) = stored_will {
            let bytes = entry + will.message.bytes() as u64;
            if allowance.try_charge(DiskUse::Device, bytes) {
                will.space = (!is_durable).then(|| allowance.reserve_for_will(bytes));
                return Ok(());
            }
            let has_readers = || !store.consumers().readers_of(client_id).is_empty();
            if !pending.clean_start && backlog.is_some_and(|count| count > 0 || has_readers()) {
                // Consumers free space, so as a last resort they connect without their will.
                if !allowance.try_charge(DiskUse::Priority, bytes) {
                    pending.will = None;
                    self.counters.limits.wills += 1;
                }
                return Ok(());
            }
            self.counters.limits.wills += 1;
        } else if !is_durable || backlog.is_some() || allowance.try_charge(DiskUse::Session, entry)
        {
            return Ok(());
        } else {
            self.counters.limits.durable_sessions += 1;
        }
        self.connections.set_reason_string(slot_of(id), None, DISK_FULL);
        Err(ReasonCode::QuotaExceeded)
    }

    /// Charges a durable session's new subscriptions, and rejects those that do not fit.
    pub(super) fn charge_subscribe(
        &mut self,
        (id, slot): (ConnectionId, SessionSlot),
        packet_id: PacketId,
        filters: &mut [Result<Subscription, ReasonCode>],
    ) {
        let (Some(store), Some(session)) = (self.durable.store(), self.sessions.get(slot)) else {
            return;
        };
        let mut rejected = 0;
        for result in filters {
            if let Ok(Subscription { filter, .. }) = result
                && session.subscription_index(filter).is_none()
                && !store.allowance().try_charge(DiskUse::Device, subscription_bytes(filter))
            {
                *result = Err(ReasonCode::QuotaExceeded);
                rejected += 1;
            }
        }
        if rejected > 0 {
            self.counters.limits.subscriptions += rejected;
            self.connections.set_reason_string(slot_of(id), Some(packet_id), DISK_FULL);
        }
    }

    /// Charges a stream reader that adds a group or a durable session's position.
    pub(in crate::engine) fn charge_reader(&self, slot: SessionSlot, reader: &ReaderState) -> bool {
        let Some(store) = self.durable.store() else { return true };
        let is_new = store.consumers().is_new_group(&reader.selection)
            || self.sessions.durable_key(slot).is_some_and(|(client_id, _)| {
                store.consumers().position_of(&client_id, reader.tag.text()).is_none()
            });
        !is_new || store.allowance().try_charge(DiskUse::Priority, reader.bytes())
    }
}
