//! The snapshot encoding of a session. Pure data.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::message_store::StoredMessage;
use crate::router::Message;
use crate::session::SubscriptionState;
use crate::state::SessionHolder;
use crate::state::bookkeeping::Proposer;
use crate::state::sessions::queue_entry::{Entry, Progress};
use crate::state::sessions::record::{SessionRecord, StoredWill};
use crate::state::store::Turns;
use crate::types::{Claim, ClientId, Millis, NodeId, PacketId, QoS, SubscriptionId};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ControlForm {
    pub(super) attachments: u64,
    pub(super) proposers: BTreeMap<NodeId, Proposer>,
    /// Each group's previous recipient.
    pub(super) turns: Turns,
}

#[derive(Serialize, Deserialize)]
pub(super) struct EntryForm {
    progress: Progress,
    qos: QoS,
    retain: bool,
    /// The index among the snapshot's messages.
    message: Option<u32>,
    subscription_ids: Vec<SubscriptionId>,
    share: Option<Arc<str>>,
}

impl EntryForm {
    pub(super) fn of(entry: &Entry, place: Option<u32>) -> Self {
        Self {
            progress: entry.progress(),
            qos: entry.qos(),
            retain: entry.retain(),
            message: place,
            subscription_ids: entry.subscription_ids().unwrap_or_default().to_vec(),
            share: entry.share().cloned(),
        }
    }

    /// Appends such an entry to a session's queue.
    pub(super) fn add_to(&self, record: &mut SessionRecord, message: Option<&StoredMessage>) {
        let ids = (!self.subscription_ids.is_empty()).then(|| self.subscription_ids[..].into());
        let entry = Entry::restored(message, self.progress, self.qos, self.retain);
        match entry.progress() {
            Progress::Done => record.queue.push_back(entry),
            _ => record.push(entry.with_subscriptions(ids, self.share.clone())),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoredWillForm {
    message: Message,
    message_expiry_seconds: Option<u32>,
    delay_seconds: u32,
}

#[derive(Serialize, Deserialize)]
pub(super) struct RecordForm {
    client_id: ClientId,
    username: Option<Arc<str>>,
    expiry_seconds: u32,
    attachment: u64,
    holder: Option<SessionHolder>,
    expires_at: Millis,
    will: Option<StoredWillForm>,
    will_at: Millis,
    subscriptions: Vec<SubscriptionState>,
    queue: Vec<EntryForm>,
    first_seq: u64,
    sent_to: u64,
    inbound: Vec<PacketId>,
}

/// A session with the newest claim that it was held under.
#[derive(Serialize, Deserialize)]
pub(super) struct ClaimedForm {
    pub(super) session: RecordForm,
    pub(super) claim: Claim,
}

/// Converts a session for a snapshot. `places` are its messages' indexes, in order.
pub(super) fn form_of(record: &SessionRecord, places: &[Option<u32>]) -> RecordForm {
    let queue = record.queue.iter().zip(places).map(|(entry, place)| EntryForm::of(entry, *place));
    RecordForm {
        client_id: record.client_id.clone(),
        username: record.username.clone(),
        expiry_seconds: record.expiry_seconds,
        attachment: record.attachment,
        holder: record.holder,
        expires_at: record.expires_at,
        will: record.will.as_ref().map(|will| StoredWillForm {
            message: Message::clone(&will.message),
            message_expiry_seconds: will.message_expiry_seconds,
            delay_seconds: will.delay_seconds,
        }),
        will_at: record.will_at,
        subscriptions: record.subscriptions.to_vec(),
        queue: queue.collect(),
        first_seq: record.first_seq,
        sent_to: record.sent_to,
        inbound: record.inbound.iter().copied().collect(),
    }
}

/// Restores a session. Returns `None` if it refers to a missing message.
pub(super) fn record_of(form: RecordForm, messages: &[StoredMessage]) -> Option<SessionRecord> {
    let mut record = SessionRecord::new(form.client_id);
    for entry in form.queue {
        let message = match entry.message {
            Some(place) => Some(messages.get(place as usize)?),
            None => None,
        };
        entry.add_to(&mut record, message);
    }
    Some(SessionRecord {
        username: form.username,
        expiry_seconds: form.expiry_seconds,
        attachment: form.attachment,
        holder: form.holder,
        expires_at: form.expires_at,
        will: form.will.map(|will| {
            Box::new(StoredWill {
                message: Arc::new(will.message),
                message_expiry_seconds: will.message_expiry_seconds,
                delay_seconds: will.delay_seconds,
            })
        }),
        will_at: form.will_at,
        subscriptions: form.subscriptions.into(),
        first_seq: form.first_seq,
        sent_to: form.sent_to,
        inbound: form.inbound.into_iter().collect(),
        ..record
    })
}
