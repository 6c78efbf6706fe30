//! Lists and describes clients.

use std::borrow::Cow;
use std::sync::Arc;

use broker_admin_api::{
    ClientCounters, ClientDetail, ClientDrops, ClientPage, ClientSummary, ConnectionDetail,
    ListedClient,
};
use broker_policy::realm;

use super::Inspector;
use crate::admin_scan::STEP_WORK;
use crate::connection::{AuthMethod, Connection};
use crate::engine::Engine;
use crate::incremental_scan::Scan;
use crate::policy_preview::{ReaderCopy, SessionCopy};
use crate::session::inspect::{dormant_filters, filters, queued_summary, unix_seconds};
use crate::session::{Session, SessionSlot};
use crate::state::{LiveActivity, StoredQueue};
use crate::types::{ConnectionId, Millis, ProtocolVersion};

impl Inspector<'_> {
    /// Lists one batch of clients, starting at cursor 0, and returns the next cursor. Every session
    /// that exists throughout the scan is visited once.
    pub fn list_clients(&self, from: usize, page: &mut ClientPage<'_>) -> Option<usize> {
        page.offer_some(from..self.0.sessions.slot_count(), |slot| {
            self.client_entry(self.0.sessions.get(slot.try_into().ok()?)?)
        })
    }

    /// One session, if this engine has it. The messages of a durable one are in the session store.
    /// The driver adds the connection's listener name, byte counts and certificate.
    #[must_use]
    pub fn client(&self, now: Millis, client_id: &str) -> Option<ClientDetail> {
        let slot = self.0.sessions.slot_of(client_id)?;
        let session = self.0.sessions.get(slot)?;
        let ordinary = session.all_subscriptions().map(|one| (&*one.filter, one.options));
        let listed = self.client_entry(session)?;
        let oldest = session.queue.iter().take(ClientDetail::QUEUE_MAX);
        let connection = self.0.connections.of_session(session);
        Some(ClientDetail {
            drops: listed.drops(),
            summary: listed.summary(),
            session_expiry_seconds: session.expiry_seconds,
            will_topic: session.will.as_ref().map(|will| will.message.topic().to_owned()),
            connection: connection.map(|connection| connection_detail(now, session, connection)),
            filters: filters(
                ordinary
                    .chain(self.0.readers.of_session(slot).map(|reader| reader.as_subscription())),
            ),
            queue: oldest.map(|delivery| queued_summary(&delivery.message, delivery.qos)).collect(),
            groups: self.0.policy.groups_of(session.identity.username.as_deref()),
        })
    }

    /// The first filters of a session's dormant subscriptions; `None` unless this engine has it.
    #[must_use]
    pub fn dormant_filters(&self, client_id: &str) -> Option<Vec<String>> {
        let slot = self.0.sessions.slot_of(client_id)?;
        let ordinary = self.client_entry(self.0.sessions.get(slot)?)?.session.dormant.keys();
        Some(dormant_filters(ordinary.map(|it| &**it).chain(self.0.readers.denied_filters(slot))))
    }

    /// Counts the dormant subscriptions that the replicated state does not know, in the batch of
    /// sessions at the cursor `from`. Returns the next cursor.
    pub fn count_dormant(&self, from: usize, count: &mut u64) -> Option<usize> {
        let scan = Scan::new(from..self.0.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let session = self.0.sessions.get(slot as SessionSlot).filter(|it| {
                !it.dormant.is_empty()
                    && it.durable.is_none()
                    && it.orphan.is_none()
                    && it.is_admitted_by(&self.0.policy)
            });
            *count += session.map_or(0, |it| it.dormant.len()) as u64;
            *count += self.0.readers.denied_filters(slot as SessionSlot).count() as u64;
            1
        });
        scan.cursor()
    }

    /// Copies the batch of sessions at the cursor `from` for a preview, and returns the next cursor.
    /// The replicated state has the offline durable sessions.
    pub fn copy_sessions(&self, from: usize, copies: &mut Vec<SessionCopy>) -> Option<usize> {
        let scan = Scan::new(from..self.0.sessions.slot_count()).advance(STEP_WORK, |slot| {
            let slot = slot as SessionSlot;
            let session = self.0.sessions.get(slot).filter(|it| self.client_entry(it).is_some());
            let Some(session) = session.filter(|it| it.orphan.is_none()) else { return 0 };
            let filters =
                session.all_subscriptions().map(|it| (Arc::clone(&it.filter), it.options.qos));
            copies.push(SessionCopy {
                client_id: session.client_id.clone(),
                identity: session.identity.clone(),
                is_connected: session.connection.is_some(),
                is_persistent: session.is_persistent(),
                subscriptions: filters.collect(),
                readers: self.0.readers.of_session(slot).map(ReaderCopy::of).collect(),
            });
            1 + session.subscription_count()
        });
        scan.cursor()
    }

    /// A client's connection and the number of its listener, if the client is connected to this engine.
    #[must_use]
    pub fn connection_of_client(&self, client_id: &str) -> Option<(ConnectionId, u8)> {
        let session = self.0.sessions.get(self.0.sessions.slot_of(client_id)?)?;
        self.0.connections.of_session(session).map(|it| (it.id, it.listener))
    }

    /// What this engine knows about a device, if that is connected to it.
    #[must_use]
    pub fn device_activity(&self, client_id: &str) -> Option<LiveActivity> {
        let slot = self.0.sessions.slot_of(client_id)?;
        let connection = self.0.connections.of_session(self.0.sessions.get(slot)?)?;
        let published_at = self.0.durable.devices.activity.published_at(slot);
        Some(LiveActivity { seen_at: connection.last_received, published_at })
    }

    /// The PUBLISH packets that a connection has sent.
    #[must_use]
    pub fn publish_count(&self, id: ConnectionId) -> Option<u64> {
        Some(self.0.connections.get(id)?.counts.received)
    }

    /// `None` for a handover stub or an HTTP caller's session.
    fn client_entry<'a>(&'a self, session: &'a Session) -> Option<Listed<'a>> {
        let has_left = session.durable.is_some() && session.connection.is_none();
        let is_here = !has_left && session.has_claim();
        is_here.then_some(Listed { engine: self.0, session })
    }
}

struct Listed<'a> {
    engine: &'a Engine,
    session: &'a Session,
}

impl Listed<'_> {
    fn stored_queue(&self) -> Option<StoredQueue> {
        self.session.durable.as_ref()?;
        Some(self.engine.durable.session_store()?.queue_of(self.session.client_id.as_str()))
    }

    /// Like [`Self::stored_queue`], but skips the lookup for a client with no backlog.
    fn backlog(&self) -> Option<StoredQueue> {
        let view = self.session.durable.as_ref()?;
        match view.has_more || self.session.in_flight.unacknowledged() > 0 {
            true => self.stored_queue(),
            false => Some(StoredQueue::default()),
        }
    }

    fn drops(&self) -> ClientDrops {
        let (here, stored) = (*self.session.drops, self.stored_queue().unwrap_or_default().drops);
        let connection = self.engine.connections.of_session(self.session);
        ClientDrops {
            queue_full: here.queue_full + stored.queue_full,
            expired: here.expired + stored.expired,
            too_large: connection.map_or(0, |connection| connection.counts.too_large.into()),
            ..here
        }
    }
}

impl ListedClient for Listed<'_> {
    fn client_id(&self) -> &str {
        self.session.client_id.as_str()
    }

    fn username(&self) -> Option<&str> {
        realm::login_name(self.session.identity.username.as_deref())
    }

    fn address(&self) -> Option<Cow<'_, str>> {
        let id = self.engine.connections.of_session(self.session)?.id;
        Some(self.engine.address_of(id)?.to_string().into())
    }

    fn connected(&self) -> bool {
        self.session.connection.is_some()
    }

    fn queued_messages(&self) -> u64 {
        let Session { queue, in_flight, .. } = self.session;
        let in_memory = (queue.len() + in_flight.unacknowledged()) as u64;
        self.backlog().map_or(in_memory, |stored| stored.messages)
    }

    fn dropped_messages(&self) -> u64 {
        let rejected =
            self.engine.connections.of_session(self.session).map_or(0, |it| it.counts.rejected);
        self.drops().total() + u64::from(rejected)
    }

    fn waiting_since(&self) -> Option<i64> {
        if let Some(stored) = self.backlog() {
            return stored.waiting_since;
        }
        let Session { queue, in_flight, connected_at, .. } = self.session;
        let since = in_flight.oldest_since().or_else(|| Some(queue.front()?.since))?;
        Some(since.or(*connected_at).unix_seconds())
    }

    fn summary(self) -> ClientSummary {
        let session = self.session;
        let user = realm::split(session.identity.username.as_deref());
        let bytes_in_memory = (session.queue.bytes() + session.in_flight.bytes()) as u64;
        ClientSummary {
            client_id: self.client_id().to_owned(),
            username: user.name.map(str::to_owned),
            source: user.provider.map(str::to_owned),
            broker: None,
            connected: self.connected(),
            address: self.address().map(Cow::into_owned),
            durable: session.durable.is_some(),
            subscriptions: session.subscription_count() as u64,
            queued_messages: self.queued_messages(),
            queued_bytes: self.backlog().map_or(bytes_in_memory, |stored| stored.bytes),
            dropped_messages: self.dropped_messages(),
            waiting_since: self.waiting_since(),
            connected_at: self.connected().then(|| session.connected_at.unix_seconds()),
            expires_at: unix_seconds(session.expires_at),
        }
    }
}

fn connection_detail(now: Millis, session: &Session, connection: &Connection) -> ConnectionDetail {
    let protocol = match connection.version {
        ProtocolVersion::V31 => "3.1",
        ProtocolVersion::V311 => "3.1.1",
        ProtocolVersion::V5 => "5.0",
    };
    let authentication = match session.identity.auth_method {
        AuthMethod::Password | AuthMethod::PreviousPassword => "password",
        AuthMethod::Exchange | AuthMethod::PreviousExchange => "scram",
        AuthMethod::Certificate => "certificate",
        AuthMethod::Source => "source",
        AuthMethod::None => "none",
    };
    ConnectionDetail {
        protocol: protocol.to_owned(),
        listener: None,
        authentication: authentication.to_owned(),
        // The connection keeps one and a half times the Keep Alive.
        keep_alive_seconds: connection.keep_alive_millis / 1_500,
        idle_seconds: now.since(connection.last_received) / 1_000,
        in_flight: session.in_flight.unacknowledged() as u64,
        in_flight_max: connection.send_window_max(),
        unsent_bytes: connection.unwritten_bytes() as u64,
        counters: ClientCounters {
            messages_in: connection.counts.received,
            messages_out: connection.counts.sent,
            ..ClientCounters::default()
        },
        certificate: None,
    }
}
