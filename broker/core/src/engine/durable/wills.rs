//! Stores the wills of in-memory sessions in the replicated state (ADR 21).
//!
//! The engine still decides when a will is due or dropped. The replicated state publishes it.

use std::sync::Arc;

use broker_policy::Authorizer;

use super::attach::{attach_failure, will_form};
use super::outcomes::ProposalResult;
use super::retry::needs_retry;
use super::{CommitLevel, Completion, RaftAccess};
use crate::codec::ReasonCode;
use crate::connection::{Stage, Will, WillOwner};
use crate::engine::close::WillAction;
use crate::engine::publish::Publisher;
use crate::engine::split_borrows::Proposals;
use crate::engine::{Claim, Engine};
use crate::session::{Session, SessionSlot};
use crate::state::{KeepForm, Operation, SessionRef, WillOperation, WillStorage};
use crate::types::{ClientId, ConnectionId, Millis};

/// Above this many pending retries, only wills present in the local replica are retried.
const RETRIES_MAX: usize = 65_536;

/// A request to publish or cancel a replicated will. It is retried until committed.
#[derive(Debug)]
pub(in crate::engine) struct WillEnd {
    client_id: ClientId,
    claim: Claim,
    /// `None` if the will is dropped.
    due: Option<Due>,
    /// The claim is held until the first outcome, so that an immediate reconnect needs a takeover,
    /// which waits for the will.
    holds_claim: bool,
    /// The connection closed before the will was confirmed as stored.
    is_abandoned: bool,
}

/// The data needed to publish the will without a quorum.
#[derive(Debug)]
struct Due {
    will: Box<Will>,
    authorizer: Authorizer,
    username: Option<Arc<str>>,
}

impl WillEnd {
    /// Takes the session's will, if the replicated state must publish it.
    pub(in crate::engine) fn for_publish(session: &mut Session, holds_claim: bool) -> Option<Self> {
        let will = session.will.take_if(|will| will.owner != WillOwner::Engine)?;
        let (authorizer, username) =
            (session.authorizer.clone(), session.identity.username.clone());
        let due = Some(Due { will, authorizer, username });
        Some(Self { due, holds_claim, ..Self::for_cancel(session) })
    }

    fn for_cancel(session: &Session) -> Self {
        let (client_id, claim) = (session.client_id.clone(), session.claim);
        Self { client_id, claim, due: None, holds_claim: false, is_abandoned: false }
    }
}

impl Engine {
    /// Leaves all further wills for the leader to publish, because this engine is shutting down.
    pub fn delegate_wills_to_leader(&mut self) {
        if let Some(durable) = self.durable.get_mut() {
            durable.delegates_wills = true;
        }
    }

    /// Handles the outcome of [`Proposals::propose_will`].
    pub(super) fn on_will_stored(&mut self, now: Millis, id: ConnectionId, result: ProposalResult) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let (Stage::Settling(pending), Some(slot)) = (&mut connection.stage, connection.session)
        else {
            return;
        };
        pending.awaits_will = false;
        let owner = match result {
            ProposalResult::Done => WillOwner::State,
            ProposalResult::Full => WillOwner::Engine,
            _ => return self.reject_and_log(now, id, attach_failure(result)),
        };
        self.counters.limits.wills += u64::from(result == ProposalResult::Full);
        let will = self.sessions.get_mut(slot).and_then(|session| session.will.as_mut());
        if let Some(will) = will.filter(|will| will.owner == WillOwner::Proposed) {
            will.owner = owner;
            will.space.take_if(|_| owner == WillOwner::State);
        }
        self.close_if_will_missing(now, slot);
        self.await_filter_propagation(now, id, slot);
    }

    /// Closes a connection whose will is no longer in the replicated state. Subscribers may
    /// consider the client offline, so it must reconnect and announce itself again.
    pub(super) fn close_if_will_missing(&mut self, now: Millis, slot: SessionSlot) {
        let (Some(durable), Some(session)) =
            (self.durable.proposer_state(), self.sessions.get(slot))
        else {
            return;
        };
        if session.will.as_ref().is_none_or(|will| will.owner != WillOwner::State) {
            return;
        }
        let reason_code = match durable.store.wills().connection_of(session.client_id.as_str()) {
            Some((_, claim)) if claim == session.claim => return,
            Some(_) => ReasonCode::SessionTakenOver,
            None => ReasonCode::ServerBusy,
        };
        if let Some(connection) = self.connections.of_session(session) {
            self.close(now, connection.id, Some(reason_code.into()), WillAction::Dropped);
        }
    }

    /// Proposes publishing or cancelling a will. A broker that serves without a quorum publishes it
    /// directly to the reachable subscribers.
    pub(in crate::engine) fn publish_or_cancel_will(&mut self, now: Millis, mut end: WillEnd) {
        let Some(durable) = self.durable.proposer_state() else { return };
        if durable.delegates_wills && end.due.is_some() {
            return;
        }
        if let Some(due) =
            end.due.take_if(|_| durable.store.wills().storage() == WillStorage::CutOff)
        {
            let (publisher, username) =
                (Publisher::disconnected(&end.client_id), due.username.as_deref());
            self.publish_will(
                now,
                &due.will,
                &due.authorizer,
                publisher,
                (&end.client_id, username),
            );
        }
        self.durable.propose_will_end(end);
    }

    /// Handles the outcome of publishing or cancelling a will.
    pub(super) fn on_will_ended(&mut self, now: Millis, mut end: WillEnd, result: ProposalResult) {
        if std::mem::take(&mut end.holds_claim) {
            self.sequencing().release_claim(end.client_id.clone(), end.claim);
        }
        let Some(durable) = self.durable.get_mut().filter(|_| needs_retry(result)) else { return };
        let kept = durable.store.wills().connection_of(end.client_id.as_str());
        if durable.retries.wills.len() < RETRIES_MAX || kept.is_some_and(|it| it.1 == end.claim) {
            durable.retries.wills.insert(end.claim, end);
            durable.retries.schedule_retry(now);
        }
    }
}

impl Proposals<'_> {
    /// Proposes a new session's will and cancels the previous connection's. Returns true if CONNACK
    /// must wait for the outcome.
    pub(in crate::engine) fn propose_will(&mut self, id: ConnectionId, slot: SessionSlot) -> bool {
        let (Some(durable), Some(session)) =
            (self.durable.proposer_state(), self.sessions.get_mut(slot))
        else {
            return false;
        };
        let (store, worker, storage) =
            (&durable.store, durable.worker, durable.store.wills().storage());
        if storage == WillStorage::StandAlone {
            return false;
        }
        let (client_id, claim) = (session.client_id.as_str(), session.claim);
        let will = self.config.rewritten_will(session.will.as_deref());
        if storage == WillStorage::CutOff {
            self.counters.limits.wills += u64::from(will.is_some());
            // A claim granted without the leader sorts before all others.
            if let Some((_, claim)) = store.wills().connection_of(client_id) {
                self.durable.propose_will_end(WillEnd { claim, ..WillEnd::for_cancel(session) });
            }
            return false;
        }
        let operation = match (&will, &mut session.will) {
            (Some(will), Some(own)) => {
                own.owner = WillOwner::Proposed;
                let (username, will) = (session.identity.username.as_deref(), will_form(will));
                // Half keeps the sum of the default memory shares below the backpressure threshold.
                let bytes_max = self.config.sessions.with_budget(None).queued_bytes_total_max / 2;
                WillOperation::Keep(KeepForm {
                    client_id,
                    username,
                    claim,
                    worker,
                    bytes_max,
                    will,
                })
            }
            _ if store.wills().connection_of(client_id).is_none() => return false,
            _ => WillOperation::End { client_id, claim, is_published: false },
        };
        self.durable.push_operation(
            &Operation::Will(operation),
            Completion::Will(id),
            CommitLevel::AppliedHere,
        );
        true
    }
}

impl RaftAccess {
    /// Cancels the session's will.
    pub(in crate::engine) fn drop_will(&mut self, session: &mut Session) {
        if session.will.take().is_some_and(|will| will.owner != WillOwner::Engine) {
            self.propose_will_end(WillEnd::for_cancel(session));
        }
    }

    /// Leaves a will that the state has not confirmed yet to [`WillOperation::Abandon`].
    pub(in crate::engine) fn abandon_will(&mut self, session: &mut Session) {
        if session.will.take_if(|will| will.owner == WillOwner::Proposed).is_some() {
            self.propose_will_end(WillEnd { is_abandoned: true, ..WillEnd::for_cancel(session) });
        }
    }

    /// Cancels the will of a client that reconnects before its failed broker is declared dead. The
    /// session takeover would otherwise publish it.
    pub(super) fn cancel_stranded_will(&mut self, client_id: &str, claim: Claim) {
        let store = self.session_store();
        if let Some(attachment) =
            store.and_then(|store| store.sessions().stranded_will(client_id, claim))
        {
            let operation = WillOperation::CallOff(SessionRef { client_id, attachment });
            self.push_operation(
                &Operation::Will(operation),
                Completion::Nothing,
                CommitLevel::Later,
            );
        }
    }

    fn propose_will_end(&mut self, end: WillEnd) {
        let (client_id, claim, is_published) =
            (end.client_id.clone(), end.claim, end.due.is_some());
        let client_id = client_id.as_str();
        let operation = match end.is_abandoned {
            true => WillOperation::Abandon { client_id, claim },
            false => WillOperation::End { client_id, claim, is_published },
        };
        let wait = Completion::WillEnd(Box::new(end));
        self.push_operation(&Operation::Will(operation), wait, CommitLevel::Committed);
    }
}
