//! Events that the state machine publishes. Deterministic, so changing a payload requires a feature
//! level.

use broker_policy::external_user::displayed_username;
use serde_json::{Value, json};

use super::sessions::record::SessionRecord;
use super::{Applier, MessageForm};
use crate::cluster_state::Feature;
use crate::codec::packet::{Publish, PublishProperties};
use crate::feed::Stamp;
use crate::router::Message;
use crate::types::{Millis, QoS};

pub(crate) const SESSION_ENDED_TOPIC: &str = "$events/session_ended";

/// The `reason` of a session's end.
pub(crate) const fn end_reason(has_expired: bool) -> &'static str {
    if has_expired { "expired" } else { "terminated" }
}

/// A message with a JSON object. Omits the fields that are null.
pub(super) fn json_message(
    topic: &str,
    qos: QoS,
    retain: bool,
    mut fields: Value,
) -> Option<Message> {
    fields.as_object_mut()?.retain(|_, value| !value.is_null());
    let (payload, properties) = (fields.to_string(), PublishProperties::default());
    let payload = payload.as_bytes();
    let publish = Publish { dup: false, qos, retain, topic, packet_id: None, properties, payload };
    Message::new(&publish, Millis::NEVER).ok()
}

impl Applier<'_> {
    /// Tells rules and extensions that a durable session has ended.
    pub(super) fn emit_session_ended(&mut self, record: &SessionRecord) {
        if !self.store.has_feature(Feature::SessionEvents)
            || !self.store.feeds().matches_topic(SESSION_ENDED_TOPIC)
        {
            return;
        }
        let stamp = Stamp::of(self.now, record.client_id.as_str(), record.username.as_deref());
        let is_offline = record.holder.is_none() && record.expiry_seconds > 0;
        let fields = json!({
            "event": "session.ended",
            "timestamp": self.store.time().date_of(self.now).0,
            "clientid": stamp.client_id,
            "username": displayed_username(stamp.username.as_deref()),
            "reason": end_reason(is_offline && record.expires_at <= self.now),
        });
        if let Some(event) = json_message(SESSION_ENDED_TOPIC, QoS::AtMostOnce, false, fields) {
            self.offer_to_feeds(SESSION_ENDED_TOPIC, MessageForm::of(&event), stamp);
        }
    }
}
