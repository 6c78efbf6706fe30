//! Internal MQTT clients (*callers*) that represent HTTP connections.
//!
//! The driver speaks MQTT 5.0 for a caller, so authentication, ACLs, schemas and extensions need no
//! second code path. All callers share the client ID [`ClientId::HTTP`], without claims or
//! takeovers. They publish at QoS 1 to get an acknowledgement; [`PublishOptions`] holds the real QoS.

use std::collections::HashMap;
use std::sync::Arc;

use broker_policy::realm::without_attributes;

use super::connect::recheck_login;
use super::{Engine, RateLimit};
use crate::connection::{ConnectionSlot, PendingConnect, Stage, slot_of};
use crate::engine::split_borrows::Outputs;
use crate::state::IdempotencyKey;
#[cfg(doc)]
use crate::types::ClientId;
use crate::types::{Claim, ConnectionId, Millis, QoS};

/// The PUBACK Reason String for a duplicate message.
pub const REPEATED: &str = "repeated";

/// Options of an HTTP publish that the PUBLISH packet cannot carry.
#[derive(Debug, Clone, Copy)]
pub struct PublishOptions {
    /// The QoS of the message: 0 or 1.
    pub qos: QoS,
    /// With a key, the message is deduplicated through the Raft log before delivery.
    pub key: Option<IdempotencyKey>,
}

/// The publish options of each caller's current request, ordered by packet ID from 1.
pub(super) type Callers = HashMap<ConnectionId, Vec<PublishOptions>, foldhash::fast::FixedState>;

impl Engine {
    /// Marks a connection as an HTTP caller, before its CONNECT. Later calls set the options of its
    /// next PUBLISH packets, whose packet IDs start at 1.
    pub fn set_http_caller(&mut self, id: ConnectionId, options: Vec<PublishOptions>) {
        if self.connections.get(id).is_some() {
            self.callers.insert(id, options);
        }
    }

    /// Starts a caller's session, without a claim, a will or automatic subscriptions.
    #[cold]
    pub(super) fn admit_http_caller(
        &mut self,
        now: Millis,
        id: ConnectionId,
        pending: Box<PendingConnect>,
    ) {
        let Some(identity) = pending.identity.clone() else { return };
        // The policy may have changed during an extension call.
        if let Err(code) =
            recheck_login(&self.policy, &pending.policy, &identity, &pending.client_id)
        {
            return self.reject_user(now, id, identity.username, code);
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

    /// Returns a caller's user, which is stable across logins, and its quotas. The driver enforces
    /// them because they span connections. `None`: the caller is not authenticated.
    #[must_use]
    pub fn http_caller(&self, id: ConnectionId) -> Option<HttpCaller> {
        let connection = self.connections.get(id)?;
        let username = &self.sessions.get(connection.session?)?.identity.username;
        let limit = self.config.rate_limit(&self.policy, username.as_deref(), connection.listener);
        Some(HttpCaller { user: username.as_ref().map(without_attributes), limit })
    }

    /// Whether a retained message still awaits an identity provider or an extension.
    #[must_use]
    pub fn has_pending_retained(&self, id: ConnectionId) -> bool {
        self.connections.get(id).is_some_and(|connection| {
            let session = connection.session.and_then(|slot| self.sessions.get(slot));
            connection.unwritten_bytes() > 0
                || session.is_some_and(|it| !it.retained_cursors.is_empty() || !it.queue.is_empty())
        })
    }

    /// Clears a caller's publish options and subscription when its request completes.
    pub fn end_http_request(&mut self, now: Millis, id: ConnectionId) {
        self.set_http_caller(id, Vec::new());
        let Some(slot) = self.connections.get(id).and_then(|it| it.session) else { return };
        let Some(session) = self.sessions.get(slot) else { return };
        for filter in Vec::from_iter(session.all_subscriptions().map(|it| Arc::clone(&it.filter))) {
            self.remove_subscription(now, slot, &filter);
        }
    }
}

/// The authenticated user of an HTTP connection.
#[derive(Debug)]
pub struct HttpCaller {
    /// The stored username; `None` if anonymous.
    pub user: Option<Arc<str>>,
    /// A fresh rate limiter for the user's quotas; `None` if unlimited.
    pub limit: Option<Box<RateLimit>>,
}

impl Outputs<'_> {
    pub(super) fn is_http_caller(&self, slot: ConnectionSlot) -> bool {
        let session = self.connections.at(slot).and_then(|it| self.sessions.get(it.session?));
        session.is_some_and(|session| session.client_id.is_http())
    }
}
