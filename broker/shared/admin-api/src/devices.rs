//! The device registry: presence, last seen, and why a device is silent.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A refusal this much older than a connection still concerns it, as in a takeover loop.
const OVERLAP_MILLIS: u64 = 60_000;

/// The plugin's own client IDs end with this and eight random digits. They count as assigned.
pub const PLUGIN_CLIENT_ID: &str = "kubectl-mqtt-";

/// The registry's entry for a client ID. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Device {
    /// The client ID.
    pub client_id: String,
    /// The user of its latest connection; `null` if anonymous.
    pub username: Option<String>,
    /// The address and port of that connection; `null` for a Unix socket.
    pub address: Option<String>,
    /// Whether it is connected to any broker.
    pub online: bool,
    /// When it went online or offline.
    pub since_ms: u64,
    /// When its latest connection was accepted.
    pub connected_at_ms: u64,
    /// When it last sent a packet. Up to 16 minutes early if its broker has failed or does not respond.
    pub last_seen_ms: u64,
    /// Increases, with gaps, whenever it goes online or offline.
    pub sequence: u64,
    /// The `reason` of its last disconnect event.
    pub disconnect_reason: Option<String>,
    /// Its last refusal.
    pub refusal: Option<DeviceRefusal>,
    /// Whether that refusal still applies.
    #[serde(default)]
    pub is_refusal_current: bool,
    /// The reason for that refusal, such as `rate_limited`. It is more specific than the kind.
    pub refusal_reason: Option<String>,
    /// That reason as a short sentence.
    pub refusal_headline: Option<String>,
    /// When its last known message was accepted.
    pub last_published_ms: Option<u64>,
    /// Whether `online` may be outdated, because the quorum is lost or its broker does not respond.
    #[serde(default)]
    pub is_state_unknown: bool,
    /// Whether a broker has assigned the client ID. Such a client does not count as a device.
    #[serde(default)]
    pub has_assigned_id: bool,
    /// The alerts that are firing: `offline` and `silent`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<String>,
}

/// A connection, subscription or message of a device that the brokers rejected or dropped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceRefusal {
    /// When it happened, in Unix milliseconds. Repeats are recorded once a minute.
    pub at_ms: u64,
    /// What was refused.
    pub kind: RefusalKind,
    /// The topic or filter, truncated to 256 bytes.
    pub topic: Option<String>,
    /// The rule or limit that decided; may be empty.
    pub rule: String,
}

/// What was refused.
// Persisted by position: only append variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    /// The TLS handshake or CONNECT, for example because of credentials, a ban or a quota.
    Connect,
    /// A PUBLISH, by an ACL.
    Publish,
    /// A subscription, by an ACL.
    Subscribe,
    /// A delivery, by an ACL.
    Receive,
    /// A PUBLISH, by a schema or an extension.
    Validation,
    /// A PUBLISH or subscription, by a quota.
    Quota,
    /// A packet that is too large.
    PacketSize,
    /// A new connection was taken over by another with the same client ID.
    TakenOver,
    /// A delivery, because the device's queue or output buffer was full.
    QueueFull,
    /// A message matched no subscription, rule or stream.
    NoSubscribers,
    /// The broker closed the connection because of an error.
    Closed,
}

impl DeviceRefusal {
    /// Describes the refusal in one sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let what = match self.kind {
            RefusalKind::Connect => "Its connection was rejected",
            RefusalKind::Publish => "It was not authorised to publish",
            RefusalKind::Subscribe => "It was not authorised to subscribe",
            RefusalKind::Receive => "It was not authorised to receive a message",
            RefusalKind::Validation => "Its message was rejected",
            RefusalKind::Quota => "It reached a quota",
            RefusalKind::PacketSize => "A packet was too large",
            RefusalKind::TakenOver => "Another connection with its client ID replaced it",
            RefusalKind::QueueFull => "Its queue was full, so messages were dropped",
            RefusalKind::NoSubscribers => "Its message had no subscribers",
            RefusalKind::Closed => "The broker closed its connection",
        };
        let topic = self.topic.as_ref().map(|it| format!(" (topic {it})")).unwrap_or_default();
        format!("{what}{topic}{}{}", if self.rule.is_empty() { "" } else { ": " }, self.rule)
    }
}

/// Body of `POST /v1/devices/list`. A device must meet all conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeviceQuery {
    /// A substring of the client ID or username, ignoring ASCII case.
    pub search: String,
    /// Only this user's devices.
    pub username: Option<String>,
    /// Only online or offline devices.
    pub online: Option<bool>,
    /// Only devices that were last seen at least this long ago.
    pub not_seen_for_seconds: u64,
    /// Only devices that have not published for at least this long.
    #[serde(skip_serializing_if = "is_zero")]
    pub not_published_for_seconds: u64,
    /// Also clients with assigned IDs. `username` and `only_previous_password` imply this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub include_assigned: bool,
    /// Only devices with a refusal that still applies.
    pub only_refused: bool,
    /// Only devices that have not logged in with the new password of their user's rotation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_previous_password: bool,
    /// The `next` value of the previous page.
    pub after: Option<String>,
    /// Maximum number of devices: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

const fn is_zero(seconds: &u64) -> bool {
    *seconds == 0
}

/// A page of devices, sorted by client ID.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DevicePage {
    /// Whether this broker registers its clients.
    pub enabled: bool,
    /// The devices.
    pub devices: Vec<Device>,
    /// The number of matches on later pages.
    pub more: u64,
    /// The `after` of the next page; `null` on the last one.
    pub next: Option<String>,
}

/// Response to `POST /v1/devices/describe`: why a device is silent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceDiagnosis {
    /// The registry's entry; `null` if it has none.
    pub device: Option<Device>,
    /// The latest refusal, if it still applies.
    pub refusal: Option<DeviceRefusal>,
    /// The filters of its first 20 subscriptions that match nothing, because they are denied at present.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dormant_subscriptions: Vec<String>,
    /// The answer in one sentence.
    pub summary: String,
    /// The answer in one word.
    pub verdict: Option<DeviceVerdict>,
    /// The answer without its details.
    #[serde(default)]
    pub headline: String,
    /// The topic or filter concerned.
    pub topic: Option<String>,
    /// The ACL, schema, limit or error that decided.
    pub rule: Option<String>,
    /// What to do about it.
    pub next_step: Option<String>,
    /// If the name is a username and not a client ID: up to 20 of that user's devices. The other
    /// fields describe the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_devices: Vec<Device>,
}

/// How a device is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeviceVerdict {
    /// It is online, and nothing is being refused.
    Healthy,
    /// Something is being refused, or it has been silent for too long.
    Problem,
    /// It is offline, and nothing was refused.
    Offline,
    /// The registry does not know it, or may be outdated.
    Unknown,
}

impl RefusalKind {
    /// Whether a refusal still matters, given when the device last connected and was last seen.
    #[must_use]
    pub fn is_current(self, at_ms: u64, connected_at_ms: u64, last_seen_ms: u64) -> bool {
        match self {
            // A connection that lasts has ended the loop.
            Self::TakenOver => at_ms + OVERLAP_MILLIS >= connected_at_ms.max(last_seen_ms),
            // Messages are also dropped while the device is offline.
            Self::QueueFull => true,
            _ => at_ms >= connected_at_ms,
        }
    }
}

impl DeviceDiagnosis {
    /// Combines the registry's entry with the last rejected connection in the timeline.
    #[must_use]
    pub fn of(device: Option<Device>, rejected: Option<DeviceRefusal>) -> Self {
        let (connected_at, last_seen) =
            device.as_ref().map_or((0, 0), |it| (it.connected_at_ms, it.last_seen_ms));
        let refusals =
            rejected.into_iter().chain(device.as_ref().and_then(|it| it.refusal.clone()));
        let current = refusals.filter(|it| it.kind.is_current(it.at_ms, connected_at, last_seen));
        let refusal = current.max_by_key(|it| it.at_ms);
        let summary = match (&refusal, &device) {
            (Some(refusal), Some(Device { online: false, disconnect_reason: Some(why), .. }))
                if why == "broker_down" =>
            {
                format!("Its broker failed. {}", refusal.summary())
            }
            (Some(refusal), _) => refusal.summary(),
            (None, Some(Device { online: true, .. })) => {
                "It is online, and nothing was refused".to_owned()
            }
            (None, Some(Device { disconnect_reason, .. })) => {
                let reason = disconnect_reason.as_deref().unwrap_or("unknown");
                format!("It is offline. Disconnect reason: {reason}")
            }
            (None, None) => "The device registry has no such client ID. A device that fails the \
                TLS handshake sends no ID: search the timeline for its address"
                .to_owned(),
        };
        Self { device, refusal, summary, ..Self::default() }
    }

    /// Adds the device's dormant subscriptions.
    #[must_use]
    pub fn with_dormant(mut self, filters: Vec<String>) -> Self {
        if let Some(first) = filters.first() {
            let dormant = match filters.len() {
                1 => format!("Its subscription to {first} is dormant until it is allowed again"),
                _ => format!(
                    "Its subscriptions to {first} and others are dormant until they are allowed again"
                ),
            };
            let is_online = self.device.as_ref().is_none_or(|it| it.online);
            self.summary = match self.refusal.is_none() && is_online {
                true => dormant,
                false => format!(
                    "{}. {dormant}. Check its ACLs, and whether its user is suspended or in `orphans list`",
                    self.summary
                ),
            };
        }
        Self { dormant_subscriptions: filters, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_is_reported_until_a_connection_is_stable_and_does_not_hide_a_broker_failure() {
        let kind = RefusalKind::TakenOver;
        let refusal = Some(DeviceRefusal { at_ms: 1_000, kind, topic: None, rule: String::new() });
        let looping = Device { online: true, connected_at_ms: 1_000, refusal, ..Device::default() };
        let summary = |device| DeviceDiagnosis::of(Some(device), None).summary;
        assert!(summary(looping.clone()).starts_with("Another connection"));
        let lasting = Device { last_seen_ms: 62_000, ..looping.clone() };
        assert!(summary(lasting).starts_with("It is online"));
        let disconnect_reason = Some("broker_down".to_owned());
        let lost = Device { online: false, disconnect_reason, ..looping };
        assert!(summary(lost).starts_with("Its broker failed"));
    }
}
