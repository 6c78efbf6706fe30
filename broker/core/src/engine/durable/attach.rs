//! Attaches durable sessions to connections, and detaches them.

use std::sync::Arc;

use super::super::close::WillAction;
use super::super::{Claim, Effect, Engine};
use super::outcomes::ProposalResult;
use super::retry::PendingDetach;
use super::{CommitLevel, Completion};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::{Connections, PendingConnect, Stage, Will, slot_of};
use crate::engine::EngineConfig;
use crate::engine::durable::RaftAccess;
use crate::engine::events::Attempt;
use crate::engine::reason::Fault;
use crate::engine::split_borrows::{Proposals, Registry};
use crate::router::Message;
use crate::session::{DurableView, SessionSlot, SessionState, Sessions};
use crate::state::{AttachForm, MessageForm, Operation, SessionView, WillForm, packet_id_of};
use crate::topic::is_shared;
use crate::types::{ClientId, ConnectionId, Millis};

/// A client whose CONNACK waits for the replicated state.
#[derive(Debug)]
pub(in crate::engine) struct PendingAttach {
    connection: ConnectionId,
    client_id: ClientId,
    claim: Claim,
}

impl Engine {
    /// Handles the outcome of a proposal to discard a durable session.
    pub(super) fn on_discard_result(
        &mut self,
        now: Millis,
        attaching: PendingAttach,
        result: ProposalResult,
    ) {
        let refusal = match result {
            ProposalResult::Done => None,
            result => Some(attach_failure(result)),
        };
        if let Some(pending) = self.admit_attached(now, &attaching, refusal) {
            self.begin_transient_session(now, attaching.connection, pending, attaching.claim, None);
        }
    }

    /// Proposes an Attach. CONNACK is sent once this node has applied it.
    pub(in crate::engine) fn propose_attach(
        &mut self,
        id: ConnectionId,
        pending: Box<PendingConnect>,
        claim: Claim,
    ) {
        self.proposals().propose_pending_detaches(&pending.client_id);
        self.durable.cancel_stranded_will(pending.client_id.as_str(), claim);
        self.durable.track_attach(&pending.client_id, claim);
        let worker = self.durable.get().map_or(0, |durable| durable.worker);
        let username = pending.identity.as_ref().and_then(|identity| identity.username.clone());
        let expiry_seconds =
            pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds);
        let will = self.config.rewritten_will(pending.will.as_deref());
        let options = self.listeners().options_of(slot_of(id));
        let subscriptions = self.config.auto_subscriptions_of(
            &self.policy,
            options,
            pending.client_id.as_str(),
            username.as_deref(),
        );
        // All brokers must know a new subscription before it is confirmed to the client.
        let reach = match subscriptions.is_empty() {
            true => CommitLevel::AppliedHere,
            false => CommitLevel::AppliedEverywhere,
        };
        let attach = AttachForm {
            client_id: pending.client_id.as_str(),
            username: username.as_deref(),
            worker,
            clean_start: pending.clean_start,
            expiry_seconds,
            will: will.as_ref().map(will_form),
            subscriptions,
        };
        let operation = Operation::AttachClaimed { claim, attach };
        let client_id = pending.client_id.clone();
        let attaching = PendingAttach { connection: id, client_id, claim };
        self.durable.push_operation(&operation, Completion::Attach(attaching), reach);
        self.connections.set_stage(id, Stage::Attaching(pending));
    }

    /// Handles the outcome of an Attach.
    pub(super) fn on_attach_result(
        &mut self,
        now: Millis,
        attaching: PendingAttach,
        result: ProposalResult,
    ) {
        self.durable.record_attach_result(now, &attaching.client_id, attaching.claim, result);
        let ProposalResult::Attached { attachment, session_present } = result else {
            self.counters.limits.durable_sessions += u64::from(result == ProposalResult::Full);
            self.admit_attached(now, &attaching, Some(attach_failure(result)));
            return;
        };
        let client_id = &attaching.client_id;
        let durable = self.durable.get();
        let view = durable
            .and_then(|durable| durable.store.sessions().view(client_id.as_str(), attachment));
        // No view means that a newer connection already owns the session.
        let refusal = view.is_none().then_some(ReasonCode::ServerBusy.into());
        match (self.admit_attached(now, &attaching, refusal), view) {
            (Some(mut pending), Some(view)) => {
                pending.session_present = session_present;
                self.begin_durable_session(now, &attaching, pending, attachment, view);
            }
            // The next connection must not resume a session that was never confirmed.
            _ => {
                let expiry_seconds = (!session_present).then_some(0);
                let end = PendingDetach::for_unaccepted(attaching.client_id, attachment);
                self.proposals().propose_detach(PendingDetach { expiry_seconds, ..end });
            }
        }
    }

    /// Returns the pending CONNECT if it is still allowed and the replicated state accepted it.
    /// Otherwise releases the claim and rejects the client, if it is still connected.
    fn admit_attached(
        &mut self,
        now: Millis,
        attaching: &PendingAttach,
        refusal: Option<Fault>,
    ) -> Option<Box<PendingConnect>> {
        let PendingAttach { connection, client_id, claim } = attaching;
        let pending = self.connections.take_attaching(*connection);
        let refusal = match &pending {
            _ if refusal.is_some() => refusal,
            Some(_) if self.sessions.has_newer_claim(client_id, *claim) => {
                Some(ReasonCode::ServerBusy.into())
            }
            Some(pending) => pending.recheck_login(&self.policy).err().map(Fault::from),
            None => None,
        };
        if refusal.is_none() && pending.is_some() {
            return pending;
        }
        self.effects.push(Effect::Release { client_id: client_id.clone(), claim: *claim });
        if let (Some(pending), Some(fault)) = (pending, refusal) {
            self.events().emit_connack(
                now,
                *connection,
                Attempt::Pending(&pending),
                fault.reason_code(),
            );
            let username = pending.identity.and_then(|identity| identity.username);
            self.reject_user(now, *connection, username, fault);
        }
        None
    }

    fn begin_durable_session(
        &mut self,
        now: Millis,
        attaching: &PendingAttach,
        mut pending: Box<PendingConnect>,
        attachment: u64,
        view: SessionView,
    ) {
        let Some(identity) = pending.identity.take() else { return };
        let SessionView { subscriptions, inbound_qos2, first_seq, sent_to } = view;

        let state = SessionState {
            client_id: pending.client_id.clone(),
            username: identity.username.clone(),
            expiry_seconds: pending.session_expiry_seconds,
            subscriptions,
            in_flight: Vec::new(),
            next_packet_id: packet_id_of(first_seq),
            queue: Vec::new(),
            inbound_qos2,
        };
        let client_id = pending.client_id.clone();
        // An earlier connection may have attached while this one was waiting.
        self.take_over_session(now, &client_id, false);
        let mut view = Box::new(DurableView::new(attachment, first_seq, sent_to));
        view.has_will = pending.will.is_some();
        let state = Some(Box::new(state));
        let slot = self.insert_session(client_id, attaching.claim, identity, state, Some(view));
        self.expect_will_in_backlog(now, slot);
        // The replicated state stores the will.
        pending.will = None;
        self.bind_session(now, attaching.connection, slot, pending);
    }

    /// Removes a disconnected session from the engine. It remains in the replicated state.
    pub(in crate::engine) fn detach_durable(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        will_action: WillAction,
    ) {
        self.proposals().flush_session(slot);
        self.lookups().queue_remaining_retained(now, slot);
        let Some(session) = self.sessions.get(slot) else { return };
        let Some(view) = &session.durable else { return };
        let (attachment, sent_to) = (view.attachment, view.next_seq.saturating_sub(1));
        let former = self
            .durable
            .session_store()
            .map(|it| it.sessions().former_groups(session.client_id.as_str(), sent_to))
            .unwrap_or_default();
        let has_group =
            !former.is_empty() || session.subscriptions.iter().any(|one| is_shared(&one.filter));
        // Until the commit, `limits.clients_max` counts the client neither as online nor as offline.
        let is_quiet = !view.has_will
            && !has_group
            && session.expiry_seconds > 0
            && self.config.clients_max == 0;
        let drops_will = view.has_will && will_action == WillAction::Dropped;
        let (client_id, claim) = (session.client_id.clone(), session.claim);
        let expiry_seconds = Some(session.expiry_seconds);
        let mut live = self.registry().live_groups(slot);
        live.extend(former);
        self.proposals().propose_detach(PendingDetach {
            client_id: client_id.clone(),
            attachment,
            sent_to,
            is_will_dropped: will_action == WillAction::Dropped,
            expiry_seconds,
            live,
            is_quiet,
        });
        if drops_will {
            // Once the identifier is free, another worker's Attach could come first and publish the will.
            self.proposals().submit_batches();
        }
        self.registry().remove_session(slot);
        self.sequencing().release_claim(client_id, claim);
    }
}

impl Proposals<'_> {
    /// Whether a connecting client resumes or creates a durable session.
    pub(in crate::engine) fn is_durable(&self, pending: &PendingConnect) -> bool {
        self.durable.get().is_some_and(|durable| {
            pending.session_expiry_seconds.min(self.config.sessions.expiry_max_seconds) > 0
                || !pending.clean_start
                    && durable.store.sessions().contains(pending.client_id.as_str())
        })
    }

    /// Discards the durable session of a client that connects with a non-persistent one. CONNACK
    /// waits for this, because a late discard could delete a newer session on another broker.
    pub(in crate::engine) fn propose_discard(
        &mut self,
        id: ConnectionId,
        pending: Box<PendingConnect>,
        claim: Claim,
    ) {
        let client_id = pending.client_id.clone();
        self.propose_pending_detaches(&client_id);
        let name = client_id.as_str();
        self.durable.cancel_stranded_will(name, claim);
        let operation = Operation::DiscardClaimed { claim, client_id: name };
        let attaching = PendingAttach { connection: id, client_id: client_id.clone(), claim };
        // The old session's will may need validation, which `AppliedHere` waits for.
        self.durable.push_operation(
            &operation,
            Completion::Discard(attaching),
            CommitLevel::AppliedHere,
        );
        self.connections.set_stage(id, Stage::Attaching(pending));
    }
}

impl Registry<'_> {
    /// The session's shared subscription groups that have connected in-memory members.
    pub(super) fn live_groups(&self, slot: SessionSlot) -> Vec<Arc<str>> {
        let session = self.sessions.get(slot).into_iter();
        let filters =
            session.flat_map(|session| session.subscriptions.iter()).map(|sub| &sub.filter);
        let is_live = |filter: &&Arc<str>| is_shared(filter) && self.router.has_live_member(filter);
        filters.filter(is_live).cloned().collect()
    }
}

impl RaftAccess {
    /// Whether the client has a durable session.
    pub(in crate::engine) fn has_durable_session(&self, client_id: &ClientId) -> bool {
        let durable = self.get();
        durable.is_some_and(|durable| durable.store.sessions().contains(client_id.as_str()))
    }

    pub(in crate::engine) fn offline_sessions(&self) -> u32 {
        let count = self.get().map_or(0, |durable| durable.store.totals().offline.sessions);
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}

impl EngineConfig {
    /// The will after topic rewrites. `None` for a `$delayed` topic: wills have their own delay.
    pub(super) fn rewritten_will(&self, will: Option<&Will>) -> Option<Will> {
        let will = will?;
        let publish = will.message.as_publish()?;
        let other = self.rewritten_topic(publish.topic);
        let topic = other.as_deref().unwrap_or(publish.topic);
        if self.is_delayed(topic) {
            return None;
        }
        let message = Message::new(&Publish { topic, ..publish }, Millis::NEVER).ok()?;
        Some(Will { message, space: None, ..*will })
    }
}

impl Sessions {
    /// Whether this engine already has a session for the client under a newer claim.
    fn has_newer_claim(&self, client_id: &ClientId, claim: Claim) -> bool {
        let slot = self.slot_of(client_id.as_str());
        let session = slot.and_then(|slot| self.get(slot));
        session.is_some_and(|session| session.claim > claim)
    }
}

impl Connections {
    fn take_attaching(&mut self, id: ConnectionId) -> Option<Box<PendingConnect>> {
        let state = self.get_mut(id)?;
        if !matches!(state.stage, Stage::Attaching(_)) {
            return None;
        }
        match std::mem::replace(&mut state.stage, Stage::AwaitConnect) {
            Stage::Attaching(pending) => Some(pending),
            _ => None,
        }
    }
}

/// The CONNACK reason code for a failed attach or discard.
pub(super) const fn attach_failure(result: ProposalResult) -> Fault {
    match result {
        ProposalResult::Full => Fault::Code(ReasonCode::QuotaExceeded),
        // A newer connection has taken over the session.
        ProposalResult::Stale => Fault::Code(ReasonCode::ServerBusy),
        _ => Fault::Unavailable,
    }
}

pub(super) fn will_form(will: &Will) -> WillForm<'_> {
    WillForm {
        message: MessageForm::of(&will.message),
        message_expiry_seconds: will.message_expiry_seconds,
        delay_seconds: will.delay_seconds,
    }
}
