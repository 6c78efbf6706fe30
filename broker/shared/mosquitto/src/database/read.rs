//! Builds retained messages and sessions from database chunks. Pure.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_core::codec::packet::{Publish, SubscriptionOptions};
use broker_core::router::Message;
use broker_core::session::{DeliveryState, InFlightState, SessionState, SubscriptionState};
use broker_core::state::PlainSession;
use broker_core::topic::{TopicFilter, matches};
use broker_core::types::{ClientId, Millis, PacketId, QoS, SubscriptionId};

use super::chunk::{Chunk, ClientChunk, DeliveryChunk, Fields};
use super::message::{message, subscription_ids};
use super::{
    BridgeSession, Database, DatabaseError, MAGIC, VERSION, VERSION_MIN, sqlite, sqlite_plugin,
    state,
};

/// Reads a `mosquitto.db` or the SQLite plugin's file as of `now`. An empty file is an empty
/// database, as in Mosquitto. `log` is the content of [`wal_path`](super::wal_path), or empty.
///
/// # Errors
/// The file has an unsupported type or version, or is truncated or corrupt.
pub fn read_database(
    bytes: &[u8],
    log: &[u8],
    bridges: &[BridgeSession],
    now: Millis,
) -> Result<Database, DatabaseError> {
    let mut reader = Reader { now, bridges, ..Reader::default() };
    if bytes.starts_with(sqlite::MAGIC) {
        sqlite_plugin::read(bytes, log, &mut reader)?;
        return Ok(Database { has_usernames: true, is_final: log.is_empty(), ..reader.finish() });
    }
    if bytes.is_empty() {
        return Ok(Database::default());
    }
    if !bytes.iter().zip(MAGIC).all(|(found, expected)| found == expected) {
        return Err(DatabaseError::Foreign);
    }
    let mut fields = Fields(bytes);
    // Four unused bytes follow the magic.
    let version = fields.take(MAGIC.len() + 4).and_then(|_| fields.u32());
    let version = version.ok_or(DatabaseError::Damaged { offset: 0 })?;
    if !(VERSION_MIN..=VERSION).contains(&version) {
        return Err(DatabaseError::UnknownVersion { found: version });
    }
    loop {
        let offset = bytes.len() - fields.0.len();
        let chunk = fields.chunk(version).ok_or(DatabaseError::Damaged { offset })?;
        reader.add_or_skip(chunk);
        if fields.0.is_empty() {
            return Ok(Database { has_usernames: version == VERSION, ..reader.finish() });
        }
    }
}

#[derive(Default)]
pub(super) struct Reader<'a> {
    now: Millis,
    bridges: &'a [BridgeSession],
    database: Database,
    messages: HashMap<u64, Arc<Message>>,
    sessions: BTreeMap<String, PlainSession>,
    /// QoS 2 messages that wait for PUBREL, with their publishers.
    unreleased: Vec<(String, Arc<Message>)>,
    skipped: BTreeMap<&'static str, usize>,
}

impl<'a> Reader<'a> {
    pub(super) fn count_skipped(&mut self, kind: &'static str, count: usize) {
        if count > 0 {
            *self.skipped.entry(kind).or_default() += count;
        }
    }

    pub(super) fn add_or_skip(&mut self, chunk: Chunk<'_>) {
        if self.add_chunk(chunk).is_none() {
            self.count_skipped("unknown, invalid or orphaned entries", 1);
        }
    }

    /// The bridge whose queue this session is.
    fn bridge_of(&self, client_id: &str) -> Option<&'a str> {
        let fits =
            self.bridges.iter().filter_map(|it| Some((it.client_id.match_len(client_id)?, it)));
        fits.max_by_key(|(bytes, _)| *bytes).map(|(_, session)| session.bridge.as_str())
    }

    /// `None` if the chunk can't be used.
    fn add_chunk(&mut self, chunk: Chunk<'_>) -> Option<()> {
        match chunk {
            Chunk::Configuration { is_final } => self.database.is_final = is_final,
            Chunk::Message(chunk) => {
                self.messages.insert(chunk.id, Arc::new(message(&chunk)?));
            }
            Chunk::Client(chunk) => {
                self.sessions.insert(chunk.client_id.to_owned(), session(&chunk, self.now));
            }
            Chunk::Delivery(chunk) => self.add_delivery(&chunk)?,
            Chunk::Subscription { client_id, filter, options, id } => {
                TopicFilter::parse(filter, usize::MAX).ok()?;
                let (options, id) =
                    (SubscriptionOptions::from_u8(options)?, SubscriptionId::new(id));
                let own = &mut self.sessions.get_mut(client_id)?.state.subscriptions;
                own.push(SubscriptionState { filter: filter.into(), options, id });
            }
            Chunk::Retained { message } => {
                self.add_retained(Arc::clone(self.messages.get(&message)?))
            }
            Chunk::Unknown => return None,
        }
        Some(())
    }

    fn add_retained(&mut self, message: Arc<Message>) {
        let retained = &mut self.database.state.retained;
        if message.as_publish().is_none_or(|publish| publish.payload.is_empty()) {
            retained.remove(message.topic());
        } else if message.expires_at() <= self.now {
            self.count_skipped("expired messages", 1);
        } else if !message.topic().starts_with("$SYS/") {
            retained.insert(message.topic().into(), message);
        }
    }

    fn add_delivery(&mut self, chunk: &DeliveryChunk<'_>) -> Option<()> {
        // A bridge cannot resume Mosquitto's in-flight exchanges, so it resends the messages.
        let state = self.bridge_of(chunk.client_id).map_or(chunk.state, |_| state::QUEUED);
        let session = &mut self.sessions.get_mut(chunk.client_id)?.state;
        let message = Arc::clone(self.messages.get(&chunk.message)?);
        let (qos, packet_id) = (QoS::from_u8(chunk.qos)?, PacketId::new(chunk.packet_id));
        if !chunk.is_outbound {
            session.inbound_qos2.push(packet_id?);
            self.unreleased.push((chunk.client_id.to_owned(), message));
            return Some(());
        }
        let is_expired = message.expires_at() <= self.now;
        let (retain, subscription_ids) = (chunk.retain, subscription_ids(chunk.properties));
        let delivery = DeliveryState { message, qos, retain, subscription_ids, share: None };
        match state {
            _ if qos == QoS::AtMostOnce => self.count_skipped("queued QoS 0 messages", 1),
            state::QUEUED if is_expired => self.count_skipped("expired messages", 1),
            state::QUEUED => session.queue.push(delivery),
            sent => {
                let is_received = matches!(sent, state::RESENDS_PUBREL | state::AWAITS_PUBCOMP);
                let (packet_id, delivery) = (packet_id?, (!is_received).then_some(delivery));
                session.in_flight.push(InFlightState { packet_id, delivery });
                session.next_packet_id = packet_id.next();
            }
        }
        Some(())
    }

    /// Routes a QoS 2 message that awaits PUBREL. Mosquitto routes at PUBREL but Dunlin before
    /// PUBREC, so it would otherwise be lost.
    fn route_unreleased(&mut self, publisher: &str, message: Arc<Message>) {
        let topic = message.topic();
        for (client_id, PlainSession { state, .. }) in &mut self.sessions {
            let matching = state.subscriptions.iter().filter(|own| {
                matches(&own.filter, topic) && !(own.options.no_local && *client_id == publisher)
            });
            let qos = matching.clone().map(|own| own.options.qos).max();
            let Some(qos) = qos.filter(|qos| *qos != QoS::AtMostOnce) else { continue };
            state.queue.push(DeliveryState {
                message: Arc::clone(&message),
                qos,
                retain: message.retain()
                    && matching.clone().any(|own| own.options.retain_as_published),
                subscription_ids: matching.filter_map(|own| own.id).collect(),
                share: None,
            });
        }
        if message.retain() {
            self.add_retained(message);
        }
    }

    fn finish(mut self) -> Database {
        for (publisher, message) in std::mem::take(&mut self.unreleased) {
            self.route_unreleased(&publisher, message);
        }
        for mut session in std::mem::take(&mut self.sessions).into_values() {
            if let Some(bridge) = self.bridge_of(session.state.client_id.as_str()) {
                let messages = session.state.queue.iter().filter_map(as_delivered);
                self.database.bridge_queues.entry(bridge.to_owned()).or_default().extend(messages);
                continue;
            }
            if session.expires_at <= self.now {
                let SessionState { client_id, in_flight, queue, .. } = &session.state;
                // Mosquitto 2.0 stores the queue of its own bridge without an expiry interval.
                match client_id.as_str().starts_with("local.") {
                    true => self.count_skipped(
                        "messages for a bridge that is not configured",
                        in_flight.len() + queue.len(),
                    ),
                    false => self.count_skipped("expired sessions", 1),
                }
                continue;
            }
            let SessionState { subscriptions, in_flight, queue, .. } = &mut session.state;
            subscriptions.sort_by(|one, other| one.filter.cmp(&other.filter));
            subscriptions.dedup_by(|one, other| one.filter == other.filter);
            let beyond = (in_flight.len() + queue.len()).saturating_sub(PlainSession::MESSAGES_MAX);
            self.count_skipped("messages beyond the first 65,535 of a queue", beyond);
            in_flight.truncate(PlainSession::MESSAGES_MAX);
            queue.truncate(PlainSession::MESSAGES_MAX - in_flight.len());
            self.database.state.sessions.push(session);
        }
        self.database.bridge_queues.retain(|_, messages| !messages.is_empty());
        let left_out = self.skipped.iter().map(|(kind, count)| format!("skipped {kind}: {count}"));
        Database { skipped: left_out.collect(), ..self.database }
    }
}

/// The message with the QoS and RETAIN of its delivery.
fn as_delivered(delivery: &DeliveryState) -> Option<Message> {
    let DeliveryState { message, qos, retain, .. } = delivery;
    let publish = Publish { qos: *qos, retain: *retain, ..message.as_publish()? };
    Message::new(&publish, message.expires_at()).ok()
}

fn session(chunk: &ClientChunk<'_>, now: Millis) -> PlainSession {
    // A client that was connected has no expiry time yet.
    let expires_at = chunk.expires_at.unwrap_or(match chunk.expiry_seconds {
        u32::MAX => Millis::NEVER,
        seconds => now.plus_seconds(seconds),
    });
    let state = SessionState {
        client_id: ClientId::new(chunk.client_id),
        username: (!chunk.username.is_empty()).then(|| chunk.username.into()),
        expiry_seconds: chunk.expiry_seconds,
        subscriptions: Vec::new(),
        in_flight: Vec::new(),
        next_packet_id: PacketId::MIN,
        queue: Vec::new(),
        inbound_qos2: Vec::new(),
    };
    PlainSession { state, expires_at }
}
