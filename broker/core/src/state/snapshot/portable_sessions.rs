//! Durable sessions as plain values, for import and export. Pure.

use std::collections::HashMap;
use std::sync::Arc;

use super::{ControlForm, Records, ReplicatedSnapshot};
use crate::message_store::{Cache, MessageKey, MessageLost, MessageStore, StoredMessage};
use crate::router::Message;
use crate::session::{DeliveryState, InFlightState, ReaderTag, SessionState, share_tag};
use crate::state::packet_id_of;
use crate::state::sessions::queue_entry::{Entry, Progress};
use crate::state::sessions::record::{SPAN_MAX, SessionRecord};
use crate::types::{Millis, QoS};

/// A session whose client is not connected.
#[derive(Debug, Clone, PartialEq)]
pub struct PlainSession {
    /// Its Subscriptions and messages. The messages have QoS 1 or 2.
    pub state: SessionState,
    /// The expiry time; [`Millis::NEVER`] if it never expires or its client was connected.
    pub expires_at: Millis,
}

impl PlainSession {
    /// Maximum messages per session. A snapshot omits the rest.
    pub const MESSAGES_MAX: usize = SPAN_MAX;
}

/// Messages by address, so that a message in many queues is stored once.
type Shared = (HashMap<*const Message, StoredMessage>, Cache);

impl ReplicatedSnapshot {
    /// A snapshot of sessions with distinct Client Identifiers.
    pub(crate) fn from_plain(sessions: &[PlainSession]) -> Self {
        let mut shared = Shared::default();
        let numbered = (1..).zip(sessions);
        let records: Records = numbered
            .map(|(attachment, session)| SessionRecord {
                attachment,
                ..record_from_plain(session, &mut shared)
            })
            .map(Arc::new)
            .collect();
        let bookkeeping =
            ControlForm { attachments: records.len() as u64, ..ControlForm::default() };
        Self { bookkeeping, records, ..Self::default() }
    }

    /// The sessions with their messages in memory, without wills.
    pub(crate) fn to_plain(&self) -> Result<Vec<PlainSession>, MessageLost> {
        let mut loaded = HashMap::new();
        let with_broadcasts = |record: &Arc<SessionRecord>| {
            let mut session = plain_from_record(record, &mut loaded)?;
            session.state.queue.extend(self.broadcasts.pending_for(record));
            Ok(session)
        };
        self.records.iter().filter(|record| !record.is_remnant()).map(with_broadcasts).collect()
    }
}

fn record_from_plain(session: &PlainSession, shared: &mut Shared) -> SessionRecord {
    let state = &session.state;
    let first = state.in_flight.first().map_or(state.next_packet_id, |sent| sent.packet_id);
    let mut record = SessionRecord {
        username: state.username.clone(),
        expiry_seconds: state.expiry_seconds,
        expires_at: session.expires_at,
        subscriptions: state.subscriptions.clone().into(),
        inbound: state.inbound_qos2.iter().copied().collect(),
        first_seq: first.get().into(),
        ..SessionRecord::new(state.client_id.clone())
    };
    let empty = |progress| Entry::restored(None, progress, QoS::ExactlyOnce, false);
    let mut capacity = SPAN_MAX.saturating_sub(state.in_flight.len() + state.queue.len());
    for sent in &state.in_flight {
        // The queue position determines the Packet Identifier, which the client may already know.
        let next = usize::from(packet_id_of(record.next_seq()).get());
        let gap = (usize::from(sent.packet_id.get()) + SPAN_MAX - next) % SPAN_MAX;
        if gap <= capacity {
            capacity -= gap;
            record.queue.extend(std::iter::repeat_n(empty(Progress::Done), gap));
        }
        record.push(match &sent.delivery {
            Some(delivery) => entry_from_delivery(delivery, shared),
            None => empty(Progress::Received),
        });
    }
    record.sent_to = record.next_seq() - 1;
    for delivery in state.queue.iter().take(SPAN_MAX.saturating_sub(record.queue.len())) {
        record.push(entry_from_delivery(delivery, shared));
    }
    record
}

fn entry_from_delivery(delivery: &DeliveryState, (shared, cache): &mut Shared) -> Entry {
    let DeliveryState { message, qos, retain, subscription_ids, share } = delivery;
    let stored = shared.entry(Arc::as_ptr(message));
    let stored = stored.or_insert_with(|| cache.keep(Arc::clone(message)));
    let ids = (!subscription_ids.is_empty()).then(|| subscription_ids.as_slice().into());
    Entry::new(stored, *qos, *retain).with_subscriptions(ids, share.clone())
}

fn plain_from_record(
    record: &SessionRecord,
    loaded: &mut HashMap<MessageKey, Arc<Message>>,
) -> Result<PlainSession, MessageLost> {
    let (mut in_flight, mut queue) = (Vec::new(), Vec::new());
    let mut next = record.first_seq;
    // A connected client may have been sent the whole window.
    let sent_to = record.holder.map_or(record.sent_to, |_| record.window_end().saturating_sub(1));
    for (seq, entry) in (record.first_seq..).zip(record.queue.iter()) {
        // A backup has placeholders for lost messages.
        if entry.progress() == Progress::Done
            || entry.stored().is_some_and(StoredMessage::is_corrupt)
        {
            continue;
        }
        let mut delivery = None;
        if let Some(stored) = entry.stored() {
            let message = loaded.get(&stored.key()).cloned().map_or_else(|| stored.load(), Ok)?;
            loaded.insert(stored.key(), Arc::clone(&message));
            delivery = Some(DeliveryState {
                message,
                qos: entry.qos(),
                retain: entry.retain(),
                subscription_ids: entry.subscription_ids().unwrap_or_default().to_vec(),
                share: entry
                    .share()
                    .filter(|share| !ReaderTag::is_tag(share))
                    .map(|tag| share_tag::group_filter(tag).into()),
            });
        }
        match delivery {
            Some(delivery) if seq > sent_to => queue.push(delivery),
            delivery => {
                in_flight.push(InFlightState { packet_id: packet_id_of(seq), delivery });
                next = seq + 1;
            }
        }
    }
    let state = SessionState {
        client_id: record.client_id.clone(),
        username: record.username.clone(),
        expiry_seconds: record.expiry_seconds,
        subscriptions: record.subscriptions.to_vec(),
        in_flight,
        next_packet_id: packet_id_of(next),
        queue,
        inbound_qos2: record.inbound.iter().copied().collect(),
    };
    Ok(PlainSession { state, expires_at: record.expires_at })
}
