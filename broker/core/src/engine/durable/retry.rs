//! Recovers from unconfirmed Raft proposals: attach, detach, retained delivery and moved messages.
//!
//! Only this engine can retry them. It does so every second, and after any successful commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::outcomes::ProposalResult;
use super::{CommitLevel, Completion};
use crate::engine::durable::RaftAccess;
use crate::engine::split_borrows::Proposals;
use crate::engine::{Claim, Engine};
use crate::session::{RetainedCursor, SessionSlot};
use crate::state::{Operation, SessionRef};
use crate::types::{ClientId, Millis};

/// The retry interval, in milliseconds.
const RETRY_MILLIS: u64 = 1000;

/// Maximum operations of one kind per retry batch.
const RETRY_BATCH_MAX: usize = 4096;

/// Maximum unconfirmed attaches tracked. Further ones are resolved when the client reconnects.
const ATTACHES_MAX: usize = 65_536;

/// Maximum size of the acknowledged messages that await a retry. Further ones are dropped.
const ACCEPTED_BYTES_MAX: usize = 32 << 20;

/// A pending detach of a session from its connection.
#[derive(Debug)]
pub(in crate::engine) struct PendingDetach {
    pub(super) client_id: ClientId,
    pub(super) attachment: u64,
    pub(super) sent_to: u64,
    pub(super) is_will_dropped: bool,
    pub(super) expiry_seconds: Option<u32>,
    /// The session's groups that have connected in-memory members.
    pub(super) live: Vec<Arc<str>>,
    /// Whether the detach has no side effects: no will, no redispatch and no session deletion.
    pub(super) is_quiet: bool,
}

impl PendingDetach {
    /// The detach for a connection that was never accepted. It drops the will.
    pub(super) const fn for_unaccepted(client_id: ClientId, attachment: u64) -> Self {
        let (sent_to, is_will_dropped, expiry_seconds) = (0, true, None);
        Self {
            client_id,
            attachment,
            sent_to,
            is_will_dropped,
            expiry_seconds,
            live: Vec::new(),
            is_quiet: false,
        }
    }
}

/// An Attach that is in progress, or whose outcome is unknown.
#[derive(Debug)]
struct UnconfirmedAttach {
    claim: Claim,
    /// Whether this or an earlier Attach of the client may still be applied.
    is_uncertain: bool,
    step: Step,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// The Attach awaits its outcome.
    Attaching,
    /// A barrier operation must be proposed to learn the outcome.
    Waiting,
    /// The barrier has been proposed.
    Probing,
}

/// Proposals that await a retry.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// Bounded by the sessions attached to this engine.
    detaches: BTreeMap<(ClientId, u64), PendingDetach>,
    /// Bounded by the connections, and by [`ATTACHES_MAX`].
    attaches: BTreeMap<ClientId, UnconfirmedAttach>,
    /// Sessions that must resume retained delivery. Bounded by each one's pending deliveries.
    retained_lookups: Vec<(SessionSlot, u32)>,
    /// Bounded by the number of replicated wills plus a constant.
    pub(super) wills: BTreeMap<Claim, super::WillEnd>,
    /// Encoded operations with acknowledged messages, and their size.
    accepted: (Vec<Vec<u8>>, usize),
    retry_at: Option<Millis>,
}

impl Retries {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.detaches.is_empty()
            && self.attaches.is_empty()
            && self.retained_lookups.is_empty()
            && self.wills.is_empty()
    }

    pub(super) fn schedule_retry(&mut self, now: Millis) {
        self.retry_at.get_or_insert(now.plus(RETRY_MILLIS));
    }
}

impl Engine {
    /// Retries unconfirmed proposals, because they are due or the Raft log accepts entries again.
    pub(in crate::engine) fn retry_proposals(&mut self, now: Millis) {
        let Some(durable) = self.durable.get_mut().filter(|d| d.retries.retry_at.is_some()) else {
            return;
        };
        let retries = &mut durable.retries;
        retries.retry_at = None;
        let lookups = std::mem::take(&mut retries.retained_lookups);
        let (accepted, _) = std::mem::take(&mut retries.accepted);
        let ends = std::iter::from_fn(|| retries.detaches.pop_first()).map(|(_, end)| end);
        let ends: Vec<PendingDetach> = ends.take(RETRY_BATCH_MAX).collect();
        let mut probes = Vec::new();
        let waiting = retries.attaches.iter_mut().filter(|(_, one)| one.step == Step::Waiting);
        for (client_id, one) in waiting.take(RETRY_BATCH_MAX) {
            one.step = Step::Probing;
            probes.push((client_id.clone(), one.claim));
        }
        let wills: Vec<_> =
            std::iter::from_fn(|| retries.wills.pop_first()).take(RETRY_BATCH_MAX).collect();
        if [ends.len(), probes.len(), wills.len()].contains(&RETRY_BATCH_MAX) {
            retries.schedule_retry(now);
        }
        accepted.into_iter().for_each(|operation| self.durable.propose_accepted(operation));
        for (_, end) in wills {
            self.publish_or_cancel_will(now, end);
        }
        for end in ends {
            self.proposals().propose_detach(end);
        }
        for (client_id, claim) in probes {
            self.durable.propose_attach_probe(client_id, claim);
        }
        for (slot, serial) in lookups {
            if self.sessions.get(slot).is_some_and(|session| session.serial == serial) {
                self.send_pending(now, slot);
            }
        }
    }
}

impl Proposals<'_> {
    /// Proposes a detach, which is retried until it is committed.
    pub(super) fn propose_detach(&mut self, mut end: PendingDetach) {
        end.live.retain(|key| self.router.has_live_member(key));
        let (client_id, live) = (end.client_id.clone(), end.live.clone());
        let session = SessionRef { client_id: client_id.as_str(), attachment: end.attachment };
        let PendingDetach { sent_to, is_will_dropped, expiry_seconds, .. } = end;
        let operation = match live.is_empty() {
            true => Operation::Detach { session, sent_to, is_will_dropped, expiry_seconds },
            false => {
                let live = live.iter().map(|key| &**key).collect();
                Operation::DetachMember { session, sent_to, is_will_dropped, expiry_seconds, live }
            }
        };
        let reach = if end.is_quiet { CommitLevel::Later } else { CommitLevel::Committed };
        self.durable.push_operation(&operation, Completion::Detach(Box::new(end)), reach);
    }

    /// Proposes a reconnecting client's pending detaches first. Otherwise the replicated state
    /// would treat the client as continuously connected.
    pub(super) fn propose_pending_detaches(&mut self, client_id: &ClientId) {
        while let Some(durable) = self.durable.get_mut().filter(|d| !d.retries.detaches.is_empty())
        {
            let ends = &mut durable.retries.detaches;
            let mut found = ends.range((client_id.clone(), 0)..=(client_id.clone(), u64::MAX));
            let Some(key) = found.next().map(|(key, _)| key.clone()) else { return };
            let Some(end) = ends.remove(&key) else { return };
            self.propose_detach(end);
        }
    }

    /// Detaches the session if an unconfirmed Attach turns out to have been applied.
    pub(super) fn on_attach_probe_result(
        &mut self,
        now: Millis,
        client_id: ClientId,
        claim: Claim,
        result: ProposalResult,
    ) {
        let Some(durable) = self.durable.get_mut() else { return };
        let retries = &mut durable.retries;
        let attach = retries.attaches.get_mut(&client_id);
        let Some(attach) = attach.filter(|one| one.claim == claim && one.step == Step::Probing)
        else {
            return;
        };
        if needs_retry(result) {
            attach.step = Step::Waiting;
            return retries.schedule_retry(now);
        }
        retries.attaches.remove(&client_id);
        let here = (self.config.node, durable.worker);
        let held = durable.store.sessions().attachment_of(client_id.as_str());
        let held = held.filter(|(by, _)| (by.node, by.worker) == here);
        let Some((_, attachment)) = held else { return };
        let slot = self.sessions.slot_of(client_id.as_str());
        let current = slot.and_then(|slot| self.sessions.durable_key(slot));
        if current.is_none_or(|(_, current)| current != attachment) {
            self.propose_detach(PendingDetach::for_unaccepted(client_id, attachment));
        }
    }

    /// Repeats a failed retained delivery, using the topic's current retained message.
    pub(super) fn retry_retained(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        cursor: RetainedCursor,
    ) {
        let (Some(durable), Some(session)) = (self.durable.get_mut(), self.sessions.get_mut(slot))
        else {
            return;
        };
        // It may have been unsubscribed meanwhile.
        if session.subscription_index(&cursor.filter).is_none() {
            return;
        }
        let serial = session.serial;
        session.retained_cursors.push_back(cursor);
        let lookups = &mut durable.retries.retained_lookups;
        if lookups.last() != Some(&(slot, serial)) {
            lookups.push((slot, serial));
        }
        durable.retries.schedule_retry(now);
    }

    pub(super) fn on_accepted_result(
        &mut self,
        now: Millis,
        operation: Vec<u8>,
        result: ProposalResult,
    ) {
        let Some(durable) = self.durable.get_mut().filter(|_| needs_retry(result)) else { return };
        let (operations, bytes) = &mut durable.retries.accepted;
        if *bytes >= ACCEPTED_BYTES_MAX {
            self.counters.dropped.queue_full += 1;
            return;
        }
        *bytes += operation.len();
        operations.push(operation);
        durable.retries.schedule_retry(now);
    }
}

impl RaftAccess {
    pub(in crate::engine) fn propose_accepted(&mut self, operation: Vec<u8>) {
        let wait = Completion::Accepted(operation.clone());
        self.push_encoded(wait, CommitLevel::Committed, |out| out.extend(operation));
    }

    /// The time of the next retry.
    pub(in crate::engine) fn next_retry_at(&self) -> Option<Millis> {
        self.proposer_state().and_then(|durable| durable.retries.retry_at)
    }

    /// Handles the outcome of a detach.
    pub(super) fn on_detach_result(
        &mut self,
        now: Millis,
        end: PendingDetach,
        result: ProposalResult,
    ) {
        let Some(durable) = self.get_mut().filter(|_| needs_retry(result)) else { return };
        durable.retries.detaches.insert((end.client_id.clone(), end.attachment), end);
        durable.retries.schedule_retry(now);
    }

    /// Tracks a proposed Attach, whose outcome also resolves the client's earlier ones.
    pub(super) fn track_attach(&mut self, client_id: &ClientId, claim: Claim) {
        let Some(durable) = self.get_mut() else { return };
        let attach = UnconfirmedAttach { claim, is_uncertain: false, step: Step::Attaching };
        let attach = durable.retries.attaches.entry(client_id.clone()).or_insert(attach);
        (attach.claim, attach.step) = (claim, Step::Attaching);
    }

    /// Records the outcome of an Attach.
    pub(super) fn record_attach_result(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        claim: Claim,
        result: ProposalResult,
    ) {
        let Some(durable) = self.get_mut() else { return };
        let retries = &mut durable.retries;
        let count = retries.attaches.len();
        let Some(attach) = retries.attaches.get_mut(client_id) else { return };
        attach.is_uncertain |= result == ProposalResult::Unknown;
        if attach.claim > claim {
            return;
        }
        if needs_retry(result) && attach.is_uncertain && count <= ATTACHES_MAX {
            attach.step = Step::Waiting;
            retries.schedule_retry(now);
        } else {
            retries.attaches.remove(client_id);
        }
    }

    /// Proposes a no-op detach as a barrier. Once it is applied here, the preceding Attach has been
    /// applied too, or never will be.
    fn propose_attach_probe(&mut self, client_id: ClientId, claim: Claim) {
        let nobody = SessionRef { client_id: client_id.as_str(), attachment: 0 };
        let (sent_to, is_will_dropped, expiry_seconds) = (0, false, None);
        let operation =
            Operation::Detach { session: nobody, sent_to, is_will_dropped, expiry_seconds };
        let wait = Completion::AttachProbe(client_id.clone(), claim);
        self.push_operation(&operation, wait, CommitLevel::AppliedHere);
    }
}

pub(in crate::engine) const fn needs_retry(result: ProposalResult) -> bool {
    matches!(
        result,
        ProposalResult::Refused | ProposalResult::Unavailable | ProposalResult::Unknown
    )
}
