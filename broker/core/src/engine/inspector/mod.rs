//! Read-only admin queries. A query over all sessions runs in batches: it starts at cursor 0, and each
//! call returns the next cursor.

mod access_check;
mod clients;
mod dry_run;
mod subscriptions;

use std::collections::HashSet;
use std::sync::Arc;

use broker_admin_api::{MessagePlace, PersonRequest};

pub use dry_run::{Admission, AdmissionError};

use super::Engine;
use super::delayed::Held;
use crate::admin_scan::{DELAYED_STEP, DelayedKey, DelayedMessageInfo};
use crate::budget::{Holding, SessionLoad};
use crate::connection::WillOwner;
use crate::connection_history::TimelinePage;
use crate::incremental_scan::Scan;
use crate::personal_data::{Found, STEP_WORK, has_topic, is_user};
use crate::router::Message;
use crate::session::SessionSlot;
use crate::types::{ClientId, ConnectionId};

/// A read-only view of an engine, from [`Engine::inspect`].
#[derive(Debug, Clone, Copy)]
pub struct Inspector<'a>(pub(super) &'a Engine);

impl<'e> Inspector<'e> {
    /// The Client Identifier of a connection that is open, or that waits for its CONNACK.
    #[must_use]
    pub fn client_id_of(self, id: ConnectionId) -> Option<&'e ClientId> {
        Some(self.0.connections.get(id)?.client(&self.0.sessions)?.0)
    }

    /// Returns one batch of the user's messages and the next cursor. The first cursor is 0.
    #[must_use]
    pub fn messages_of(&self, person: &PersonRequest, from: usize) -> (Found, Option<usize>) {
        let mut found = Found::new();
        if from == 0 {
            let delayed = self.0.delayed.messages_of(person);
            found.extend(delayed.map(|one| (MessagePlace::Delayed, Arc::new(one.clone()))));
        }
        let scan = Scan::new(from..self.0.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let Some(session) = self.0.sessions.get(slot as SessionSlot) else { return 0 };
            if is_user(person, session.identity.username.as_deref()) {
                let all = session.in_flight.deliveries().chain(session.queue.iter());
                found.extend(all.map(|one| (MessagePlace::Queued, Arc::clone(&one.message))));
                let is_stored = session.durable.as_ref().is_some_and(|view| view.has_will);
                let will = session
                    .will
                    .as_ref()
                    .filter(|will| !is_stored && will.owner != WillOwner::State);
                found.extend(will.map(|will| (MessagePlace::Will, Arc::new(will.message.clone()))));
            } else {
                let messages = session.queue.iter().map(|one| &one.message);
                let own = messages.filter(|message| has_topic(person, message.topic()));
                found.extend(own.map(|one| (MessagePlace::QueuedForOthers, Arc::clone(one))));
            }
            session.queue.len()
        });
        (found, scan.cursor())
    }

    /// Visits one batch of sessions with what `load` derives from their queue and number of
    /// subscriptions, and returns the next cursor.
    pub fn visit_sessions(
        &self,
        from: usize,
        load: SessionLoad,
        mut visit: impl FnMut(Holding<'_>),
    ) -> Option<usize> {
        let scan = Scan::new(from..self.0.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let Some(it) = self.0.sessions.get(slot as SessionSlot) else { return 0 };
            // The replicated state shows a durable session's subscriptions.
            let own = if it.durable.is_some() { 0 } else { it.subscriptions.len() as u64 };
            visit(Holding::of_client(
                it.client_id.as_str(),
                it.identity.username.as_deref(),
                load(it.load(), own),
            ));
            1
        });
        scan.cursor()
    }

    /// Returns the batch of timeline events at cursor `from`. The first cursor is 0.
    #[must_use]
    pub fn timeline(&self, from: u64) -> TimelinePage {
        self.0.timeline.page(from)
    }

    /// The connections of these users. The empty name selects anonymous clients.
    pub fn connections_of<'a>(&self, users: &'a HashSet<String>) -> Vec<(&'a str, ConnectionId)> {
        let found = self.0.sessions.of_users(users).into_iter().filter_map(|session| {
            let user = users.get(session.identity.username.as_deref().unwrap_or_default())?;
            Some((user.as_str(), self.0.connections.at(session.connection?)?.id))
        });
        found.collect()
    }

    /// Whether messages on this topic are validated.
    #[must_use]
    pub fn is_validated(&self, topic: &str) -> bool {
        self.0.validation.has_schema(topic)
    }

    /// Visits a batch of delayed messages starting at `first`, and returns the next key.
    pub fn visit_delayed(
        &self,
        first: DelayedKey,
        visit: &mut impl FnMut(DelayedMessageInfo<'_>),
    ) -> Option<DelayedKey> {
        let mut rest = self.0.delayed.range(first);
        for (key, Held { message, client_id, username }) in rest.by_ref().take(DELAYED_STEP) {
            let (client_id, username) = (client_id.as_str(), username.as_deref());
            visit(DelayedMessageInfo { key: *key, message, client_id, username });
        }
        rest.next().map(|(key, _)| *key)
    }

    /// One delayed message.
    #[must_use]
    pub fn delayed_message(&self, key: DelayedKey) -> Option<&Message> {
        self.0.delayed.get(key)
    }
}
