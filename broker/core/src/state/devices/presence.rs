//! Publishes presence: changes as messages and rule events, and the current state as retained
//! messages. Deterministic, so changing a payload requires a feature level.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_policy::external_user::displayed_username;
use percent_encoding::percent_decode_str;
use serde_json::json;

use super::ConnectOptions;
use super::entry::{Alert, Entry};
use crate::feed::Stamp;
use crate::retained::{RetainedMessage, RetainedSearch, RetainedSource};
use crate::router::Message;
use crate::state::apply_cost::CHANGE;
use crate::state::events::json_message;
use crate::state::{Applier, DurableRoute, LiveMessage, MessageForm, ReplicatedState};
use crate::topic::{matches, overlaps};
use crate::types::{ClientId, Millis, QoS};

/// The prefix of presence topics. The escaped client ID follows it.
pub(crate) const PRESENCE_PREFIX: &str = "$events/presence/";
/// The topics of connect and disconnect events.
pub(crate) const CONNECTED_TOPIC: &str = "$events/client_connected";
pub(crate) const DISCONNECTED_TOPIC: &str = "$events/client_disconnected";

/// The topic of alerts for rules.
const ALERT_TOPIC: &str = "$events/device_alert";

/// Whether a subscription receives presence or alerts.
pub(crate) fn is_presence_filter(filter: &str) -> bool {
    filter.starts_with("$events/") && overlaps(filter, "$events/presence/+/#")
}

fn topic_of(client_id: &str) -> String {
    let mut topic = String::with_capacity(PRESENCE_PREFIX.len() + client_id.len());
    topic.push_str(PRESENCE_PREFIX);
    for letter in client_id.chars() {
        match letter {
            '%' => topic.push_str("%25"),
            '/' => topic.push_str("%2F"),
            '+' => topic.push_str("%2B"),
            '#' => topic.push_str("%23"),
            _ => topic.push(letter),
        }
    }
    topic
}

/// The client ID in a presence topic, or in a filter that names one.
fn client_id_in(topic: &str) -> Option<String> {
    let level = topic.split('/').nth(2).filter(|it| !["+", "#"].contains(it))?;
    Some(percent_decode_str(level).decode_utf8_lossy().into_owned())
}

impl ReplicatedState {
    fn presence_message(&self, topic: &str, entry: &Entry<'_>, retain: bool) -> Option<Message> {
        let fields = json!({
            "clientid": entry.client_id,
            "online": entry.owner.is_some(),
            "since": self.time().date_of(entry.since()).0,
            "sequence": entry.sequence,
            "reason": entry.disconnect.filter(|_| entry.owner.is_none()).map(|it| it.1),
        });
        json_message(topic, QoS::AtLeastOnce, retain, fields)
            .filter(|_| !entry.connection.has_assigned_id())
    }

    /// Whether a retained message is its device's current presence; `None` for other messages.
    pub(in crate::state) fn is_current_presence(&self, message: &Message) -> Option<bool> {
        let topic = Some(message.topic()).filter(|it| it.starts_with(PRESENCE_PREFIX))?;
        let packed = self.devices.lock().get(&client_id_in(topic)?).cloned()?;
        Some(self.presence_message(topic, &packed.entry()?, true)?.frame() == message.frame())
    }
}

impl Applier<'_> {
    /// Tells rules and subscribers that a device has gone online or offline.
    pub(super) fn announce_presence(
        &mut self,
        entry: &Entry<'_>,
        options: Option<ConnectOptions>,
        more: Option<&str>,
    ) {
        self.emit_presence_event(entry, options, more);
        let (store, topic) = (self.store, topic_of(entry.client_id));
        self.tell_subscribers(&topic, entry.sequence, || {
            store.presence_message(&topic, entry, false)
        });
    }

    /// Tells rules and subscribers that an alert has fired or is resolved.
    pub(super) fn announce_alert(&mut self, entry: &Entry<'_>, alert: Alert) {
        let sequence = {
            let head = &mut self.store.devices.lock().head;
            head.sequence += 1;
            head.sequence
        };
        let date = |at| self.store.time().date_of(at).0;
        let fields = json!({
            "event": "device.alert",
            "alert": alert.name(),
            "status": if entry.activity.firing[alert as usize] { "firing" } else { "resolved" },
            "clientid": entry.client_id,
            "username": displayed_username(entry.username),
            "online": entry.owner.is_some(),
            "since": date(entry.since()),
            "last_published_at": entry.activity.published_at.map(date),
            "sequence": sequence,
            "timestamp": date(self.now),
        });
        if self.store.feeds().matches_topic(ALERT_TOPIC)
            && let Some(event) = json_message(ALERT_TOPIC, QoS::AtMostOnce, false, fields.clone())
        {
            let stamp = Stamp::of(self.now, entry.client_id, None);
            let stamp = Stamp { username: entry.username.map(str::to_owned), ..stamp };
            self.offer_to_feeds(ALERT_TOPIC, MessageForm::of(&event), stamp);
        }
        let topic = topic_of(entry.client_id) + "/alert";
        self.tell_subscribers(&topic, sequence, || {
            json_message(&topic, QoS::AtLeastOnce, false, fields)
        });
        self.bookkeeping.work.total += CHANGE;
    }

    fn tell_subscribers(
        &mut self,
        topic: &str,
        sequence: u64,
        message: impl FnOnce() -> Option<Message>,
    ) {
        let mut route = DurableRoute::default();
        self.store.sessions().fill_route(topic, &mut route);
        // The local flag only decides about messages for this broker's workers.
        let is_wanted = route.shards != 0
            || !route.groups.is_empty()
            || self.store.devices.is_watched.load(Ordering::SeqCst);
        if is_wanted && let Some(message) = message() {
            // No client ID contains U+0000, so No Local never suppresses this message.
            self.with_will_limits(|it| {
                _ = it.distribute(ClientId::new("\0presence"), &Arc::new(message))
            });
            let local_number = Some(!sequence);
            self.presence
                .extend(self.applied.live.pop().map(|it| LiveMessage { local_number, ..it }));
        }
    }

    fn emit_presence_event(
        &mut self,
        entry: &Entry<'_>,
        options: Option<ConnectOptions>,
        more: Option<&str>,
    ) {
        let disconnect = entry.disconnect.filter(|_| entry.owner.is_none());
        let topic = if disconnect.is_some() { DISCONNECTED_TOPIC } else { CONNECTED_TOPIC };
        if !self.store.feeds().matches_topic(topic) {
            return;
        }
        let (connection, date) = (entry.connection, |at| self.store.time().date_of(at).0);
        let mut fields = match disconnect {
            Some((at, reason)) => {
                json!({"event": "client.disconnected", "reason": reason, "disconnected_at": date(at)})
            }
            None => json!({
                "event": "client.connected",
                "clean_start": options.map(|it| it.clean_start),
                "expiry_interval": options.map(|it| it.expiry_seconds),
                "keepalive": connection.keep_alive_seconds,
                "is_bridge": connection.is_bridge,
            }),
        };
        for (name, value) in [
            ("timestamp", json!(date(entry.since()))),
            ("sequence", json!(entry.sequence)),
            ("clientid", json!(entry.client_id)),
            ("username", json!(displayed_username(entry.username))),
            ("peername", json!(connection.address)),
            ("peerhost", json!(connection.address.map(|it| it.ip()))),
            ("connected_at", json!(date(connection.connected_at))),
            ("proto_name", json!(if connection.level() == 3 { "MQIsdp" } else { "MQTT" })),
            ("proto_ver", json!(connection.level())),
        ] {
            fields[name] = value;
        }
        if let (Some(fields), Some(Ok(serde_json::Value::Object(more)))) =
            (fields.as_object_mut(), more.map(serde_json::from_str))
        {
            fields.extend(more);
        }
        let stamp = Stamp {
            username: entry.username.map(str::to_owned),
            address: connection.address,
            ..Stamp::of(entry.since(), entry.client_id, None)
        };
        if let Some(event) = json_message(topic, QoS::AtMostOnce, false, fields) {
            self.offer_to_feeds(topic, MessageForm::of(&event), stamp);
        }
    }
}

/// The current presence of all devices as retained messages, in client ID order. It needs no
/// journal, because a change is delivered only after it is applied.
pub(crate) struct Presence(pub(crate) Arc<ReplicatedState>);

impl RetainedSource for Presence {
    fn for_each_match(
        &self,
        filter: &str,
        after: Option<&str>,
        _: Millis,
        budget: &mut usize,
        visit: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        let (only, mut last) = (client_id_in(filter), after.and_then(client_id_in));
        loop {
            let table = self.0.devices.lock();
            let packed = match &only {
                Some(client_id) => table.get(client_id).filter(|_| last.is_none()).cloned(),
                None => table.iter_after(last.as_deref()).next().cloned(),
            };
            drop(table);
            let Some(entry) = packed.as_ref().and_then(|it| it.entry()) else {
                return RetainedSearch::Done;
            };
            let topic = topic_of(entry.client_id);
            let message =
                matches(filter, &topic).then(|| self.0.presence_message(&topic, &entry, true));
            if *budget == 0 || message.flatten().is_some_and(|it| visit(&it).is_break()) {
                return RetainedSearch::Stopped { after: last.map(|it| topic_of(&it).into()) };
            }
            *budget -= 1;
            last = Some(entry.client_id.to_owned());
        }
    }
}
