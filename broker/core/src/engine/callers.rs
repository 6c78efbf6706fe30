//! Callers: the clients that stand for HTTP connections.
//!
//! The driver speaks MQTT 5.0 for a caller, so logins, rights, schemas and extensions need no second
//! path. All callers have the identifier [`ClientId::HTTP`]. They claim nothing and take over nobody.
//! Each PUBLISH of theirs comes with QoS 1, so that it gets an answer. Its [`Terms`] say what is meant.

use std::collections::HashMap;
use std::sync::Arc;

use broker_policy::realm::without_attributes;

use super::connect::recheck;
use super::{Engine, RateLimit};
use crate::connection::{ConnectionSlot, PendingConnect, Stage, slot_of};
use crate::engine::parts::Outputs;
use crate::state::IdempotencyKey;
#[cfg(doc)]
use crate::types::ClientId;
use crate::types::{Claim, ConnectionId, Millis, QoS};

/// The Reason String of a PUBACK whose message was published before.
pub const REPEATED: &str = "repeated";

/// What a caller's PUBLISH can't say by itself.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// The QoS of the message: 0 or 1.
    pub qos: QoS,
    /// With a key, the log decides whether anybody gets the message.
    pub key: Option<IdempotencyKey>,
}

/// The terms of each caller's current request, in the order of the Packet Identifiers from 1 on.
pub(super) type Callers = HashMap<ConnectionId, Vec<Terms>, foldhash::fast::FixedState>;

impl Engine {
    /// Makes a connection a caller's, before its CONNECT. Later calls give the terms of its next
    /// PUBLISH packets, whose Packet Identifiers count from 1.
    pub fn set_caller(&mut self, id: ConnectionId, terms: Vec<Terms>) {
        if self.connections.get(id).is_some() {
            self.callers.insert(id, terms);
        }
    }

    /// Begins a caller's session. It gets no claim, no will and no automatic Subscriptions.
    #[cold]
    pub(super) fn admit_caller(
        &mut self,
        now: Millis,
        id: ConnectionId,
        pending: Box<PendingConnect>,
    ) {
        let Some(identity) = pending.identity.clone() else { return };
        // The policy may have changed while an extension was asked.
        if let Err(code) = recheck(&self.policy, &pending.policy, &identity, &pending.client_id) {
            return self.refuse_user(now, id, identity.username, code);
        }
        let slot =
            self.insert_session(pending.client_id.clone(), Claim::default(), identity, None, None);
        if let Some((session, connection)) =
            self.sessions.get_mut(slot).zip(self.connections.get_mut(id))
        {
            session.connection = Some(slot_of(id));
            (connection.session, connection.stage) = (Some(slot), Stage::Open);
        }
        self.deliveries().send_connack(id, slot, &pending, 0);
        self.try_resume(now, id);
    }

    /// A caller's user, which is the same for all its logins, and its quotas. The driver meters
    /// these, because they span connections. `None`: the caller is not logged in.
    #[must_use]
    pub fn caller(&self, id: ConnectionId) -> Option<Caller> {
        let connection = self.connections.get(id)?;
        let username = &self.sessions.get(connection.session?)?.identity.username;
        let limit = self.config.rate_limit(&self.policy, username.as_deref(), connection.listener);
        Some(Caller { user: username.as_ref().map(without_attributes), limit })
    }

    /// Whether a retained message may still come: a source of identity or an extension is being asked.
    #[must_use]
    pub fn owes_retained(&self, id: ConnectionId) -> bool {
        self.connections.get(id).is_some_and(|connection| {
            let session = connection.session.and_then(|slot| self.sessions.get(slot));
            connection.owed_bytes() > 0
                || session.is_some_and(|it| !it.retained_cursors.is_empty() || !it.queue.is_empty())
        })
    }

    /// A caller's request is answered, so its terms and its Subscription end.
    pub fn end_request(&mut self, now: Millis, id: ConnectionId) {
        self.set_caller(id, Vec::new());
        let Some(slot) = self.connections.get(id).and_then(|it| it.session) else { return };
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if let Some(new) = &mut session.new_subscriptions {
            // The next request has not had the values that this one was sent.
            let until = std::mem::take(&mut **new).until;
            new.until = until;
        }
        for at in (0..session.subscriptions.len()).rev() {
            self.remove_subscription(now, slot, at);
        }
    }
}

/// Who has logged in on an HTTP connection.
#[derive(Debug)]
pub struct Caller {
    /// The stored name; `None` for an anonymous one.
    pub user: Option<Arc<str>>,
    /// Its quotas, unused; `None` without any.
    pub limit: Option<Box<RateLimit>>,
}

impl Outputs<'_> {
    pub(super) fn is_caller(&self, slot: ConnectionSlot) -> bool {
        let session = self.connections.at(slot).and_then(|it| self.sessions.get(it.session?));
        session.is_some_and(|session| session.client_id.is_http())
    }
}
