//! The dead letter format. Pure.
//!
//! A dead letter is stored unchanged in a separate feed, with the reason in its metadata (stamp). A
//! copy, the *announcement*, is published on the dead-letter topic.

use std::collections::HashMap;

use broker_admin_api::DeadLetter;
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::feed::{EVENTS_PREFIX, Publication, Queued, Stamp};
use broker_core::router::Message;
use broker_core::types::{Millis, QoS};
use broker_process::wall_clock;
use broker_redact::Sensitive;
use serde::{Deserialize, Serialize};

use super::plan::Key;
use crate::queue_consumer::{loop_guard, unix_seconds};

/// The note in the stamp of an announcement.
const ANNOUNCEMENT: &str = "dead-letter";
const REASON_CHARACTERS_MAX: usize = 600;
/// Maximum payload bytes shown in a list.
const PREVIEW_BYTES: usize = 1_024;

/// Why a message is a dead letter. Stored as JSON in the message's note.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Cause {
    /// May quote the payload, so it is as sensitive as the payload.
    reason: String,
    #[serde(skip)]
    redacted: String,
    /// Counted from 1.
    action: Option<u32>,
    /// The note that the message gets when it is replayed.
    note: Option<String>,
    /// Whether a `deliver` hook failed for a group, which has only this copy.
    #[serde(skip_serializing)]
    is_shared: bool,
}

impl Cause {
    pub(super) fn new(reason: &Sensitive, action: Option<u32>, note: Option<String>) -> Self {
        // A target may quote the payload, and MQTT's strings allow no control characters.
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let reason =
            reason.map(|it| it.chars().map(printable).take(REASON_CHARACTERS_MAX).collect());
        Self {
            reason: reason.reveal().into(),
            redacted: reason.to_string(),
            action,
            note,
            is_shared: false,
        }
    }

    fn from_dead_letter(kept: &Queued) -> Self {
        kept.stamp
            .note
            .as_ref()
            .and_then(|note| serde_json::from_str(note).ok())
            .unwrap_or_default()
    }

    /// The reason for the status and the log.
    pub(super) fn redacted(&self) -> &str {
        &self.redacted
    }
}

/// Writes the dead letters of a rule or a bridge.
pub(super) struct DeadLetterWriter {
    pub(super) key: Key,
    pub(super) topic: String,
}

impl DeadLetterWriter {
    /// Builds the stored dead letter and its announcement. A failed announcement is not itself
    /// announced, because two rules could loop.
    pub(super) fn write(&self, queued: &Queued, cause: &Cause) -> Vec<Publication> {
        let Queued { stamp, message, .. } = queued;
        let kept = Publication {
            feed: Some(self.key.dead_letter_feed()),
            stamp: Stamp { note: serde_json::to_string(cause).ok(), ..stamp.clone() },
            message: message.clone(),
        };
        let original = message.as_publish().filter(|_| !is_announcement(stamp));
        let announcement = original.and_then(|original| self.announcement(stamp, original, cause));
        std::iter::once(kept).chain(announcement).collect()
    }

    /// Whether the message announces one of these dead letters.
    pub(super) fn is_own_announcement(&self, stamp: &Stamp) -> bool {
        is_announcement(stamp) && stamp.feed == Some(self.key.feed())
    }

    fn announcement(
        &self,
        stamp: &Stamp,
        original: Publish<'_>,
        cause: &Cause,
    ) -> Option<Publication> {
        let (id, timestamp) =
            (stamp.id.to_string(), wall_clock::to_unix_ms(stamp.received_at.0).to_string());
        let action = cause.action.map(|action| action.to_string());
        let mut pairs = vec![
            ("reason", cause.reason.as_str()),
            (self.key.kind.as_str(), &self.key.name),
            ("topic", original.topic),
            ("clientid", &stamp.client_id),
            ("timestamp", &timestamp),
        ];
        pairs.extend((stamp.id != 0).then_some(("id", id.as_str())));
        pairs.extend(action.as_deref().map(|action| ("action", action)));
        pairs.extend(loop_guard(&original));
        let properties = PublishProperties {
            user_properties: UserProperties::from_pairs(&pairs),
            content_type: original.properties.content_type,
            ..PublishProperties::default()
        };
        let (topic, qos) = (self.topic.as_str(), QoS::AtLeastOnce);
        let publish = Publish { topic, qos, retain: false, properties, ..original };
        Some(Publication {
            feed: None,
            stamp: Stamp { note: Some(ANNOUNCEMENT.to_owned()), ..self.key.derived_stamp(stamp) },
            message: Message::new(&publish, Millis::NEVER).ok()?,
        })
    }
}

pub(super) fn is_announcement(stamp: &Stamp) -> bool {
    stamp.note.as_deref() == Some(ANNOUNCEMENT)
}

/// Requeues a dead letter for its integration, with the same ID.
pub(super) fn replay(key: &Key, kept: &Queued) -> Publication {
    let stamp = Stamp { note: Cause::from_dead_letter(kept).note, hops: 0, ..kept.stamp.clone() };
    Publication { feed: Some(key.feed()), stamp, message: kept.message.clone() }
}

/// Whether an extension's dead letter has failed in the `deliver` hook.
pub(super) fn is_deliver_failure(kept: &Queued) -> bool {
    Cause::from_dead_letter(kept).note == Some(broker_extension::Hook::Deliver.to_string())
}

/// The publications that replay an extension's dead letters, and the index of each letter's
/// publication. The letters of one message's recipients share one.
pub(super) fn replay_hooks(key: &Key, letters: &[Queued]) -> (Vec<Publication>, Vec<usize>) {
    let (mut publications, mut repeats, mut places) = (Vec::new(), HashMap::new(), HashMap::new());
    let places = Vec::from_iter(letters.iter().map(|kept| {
        let is_copy = is_deliver_failure(kept) && !Cause::from_dead_letter(kept).is_shared;
        let (recipient, frame) = (is_copy.then_some(&kept.stamp.client_id), kept.message.frame());
        let repeat = repeats.entry((recipient, frame)).or_insert(0);
        *repeat += 1;
        *places.entry((frame, *repeat)).or_insert_with(|| {
            publications.push(replay_hook(key, kept));
            publications.len() - 1
        })
    }));
    (publications, places)
}

/// Requeues an extension's event, or publishes its message again. That is never retained, because
/// the topic may have a newer value.
fn replay_hook(key: &Key, kept: &Queued) -> Publication {
    let Queued { stamp, message, .. } = kept;
    let feed = message.topic().starts_with(EVENTS_PREFIX).then(|| key.feed());
    let live = message
        .as_publish()
        .and_then(|it| Message::new(&Publish { retain: false, ..it }, message.expires_at()).ok());
    let stamp = match is_deliver_failure(kept) {
        // Its stamp names the recipient.
        true => Stamp::of(stamp.received_at, &key.name, None),
        false => Stamp { id: 0, note: None, ..stamp.clone() },
    };
    let stamp = Stamp { feed: Some(key.dead_letter_feed()), ..stamp };
    Publication { feed, stamp, message: live.unwrap_or_else(|| message.clone()) }
}

/// Converts a dead letter to its admin API form.
pub(super) fn describe(kept: &Queued) -> DeadLetter {
    let Cause { reason, action, .. } = Cause::from_dead_letter(kept);
    let payload = kept.message.as_publish().map(|publish| publish.payload).unwrap_or_default();
    DeadLetter {
        id: kept.stamp.id,
        topic: kept.message.topic().to_owned(),
        client_id: kept.stamp.client_id.clone(),
        published_at: unix_seconds(kept.stamp.received_at),
        action,
        reason,
        payload: String::from_utf8_lossy(&payload[..payload.len().min(PREVIEW_BYTES)]).into_owned(),
        payload_bytes: payload.len() as u64,
    }
}
