//! Runs a rule on a user-supplied sample for `rule test`, and returns structured results.

use broker_sql::{Context, Event, Message};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::dry_run::RowPreview;
use crate::rule::{Action, Rule};

const DEAD_LETTER: &str = "the message would be a dead letter";

/// The result of a rule on a sample.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RuleDryRun {
    /// The rows.
    pub rows: Vec<DryRunRow>,
    /// Why there are no rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// One row of a [`RuleDryRun`].
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DryRunRow {
    /// Its fields. Numbers beyond 64 bits are rounded.
    pub fields: Option<Value>,
    /// The row as a target would receive it.
    pub text: String,
    /// Each action's result for the row.
    pub actions: Vec<DryRunAction>,
}

/// The result of one action for one row.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DryRunAction {
    /// A description of the action.
    pub action: String,
    /// Its outcome.
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// The outcome of an action.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// A short preview of the request.
    Request(String),
    /// Why the action rejects the row.
    Error(String),
}

/// Why a sample is invalid.
#[derive(Debug, thiserror::Error)]
pub enum SampleError {
    /// The topic is not a valid topic name.
    #[error("topic must be a topic name: it cannot be empty or contain a wildcard")]
    Topic,
    /// An event's payload is not a JSON object.
    #[error(r#"give an event's fields as a JSON object, such as {{"reason": "kicked"}}"#)]
    Event(#[from] serde_json::Error),
}

impl RuleDryRun {
    /// Whether there are rows and every action accepts them.
    #[must_use]
    pub fn passes(&self) -> bool {
        let mut actions = self.rows.iter().flat_map(|row| &row.actions);
        self.reason.is_none() && actions.all(|it| matches!(it.outcome, Outcome::Request(_)))
    }
}

impl Rule {
    /// The first topic of FROM, with `test` for each wildcard.
    #[must_use]
    pub fn sample_topic(&self) -> String {
        let filter = self.query.filters().first().map(|filter| filter.replace(['+', '#'], "test"));
        filter.or_else(|| Some(self.query.events().first()?.topic().to_owned())).unwrap_or_default()
    }

    /// Runs the rule on a sample. Nothing is sent.
    ///
    /// An event uses the sample's client and dummy values. Payload fields override both.
    ///
    /// # Errors
    /// The sample is not a valid message or event.
    pub fn run_sample(
        &self,
        sample: &Message,
        context: &Context,
    ) -> Result<RuleDryRun, SampleError> {
        Ok(match self.sample_rows(sample, context)? {
            Err(reason) => RuleDryRun { rows: Vec::new(), reason: Some(reason) },
            Ok(rows) => {
                let rows = rows.into_iter().map(|row| dry_run_row(&self.actions, row)).collect();
                RuleDryRun { rows, reason: None }
            }
        })
    }

    /// Returns the rows of [`Self::run_sample`] as text, or why there are none. Rows are not parsed
    /// again, so the meter bounds memory use.
    ///
    /// # Errors
    /// The sample is not a valid message or event.
    pub fn sample_rows(
        &self,
        sample: &Message,
        context: &Context,
    ) -> Result<Result<Vec<RowPreview>, String>, SampleError> {
        if sample.topic.is_empty() || sample.topic.contains(['+', '#']) {
            return Err(SampleError::Topic);
        }
        let event = Event::from_topic(sample.topic);
        let topic = event.map_or(sample.topic, |event| event.topic());
        if !self.query.matches_topic(topic) {
            return Ok(Err(format!("FROM does not match the topic {topic}")));
        }
        let fields = event.map(|event| event_fields(event, sample)).transpose()?;
        let payload = fields.as_deref().unwrap_or(sample.payload);
        Ok(match self.dry_run(&Message { topic, payload, ..*sample }, context) {
            Err(error) => Err(format!("{DEAD_LETTER}: {}", error.message().reveal())),
            Ok(rows) if rows.is_empty() => Err("WHERE or FOREACH selects nothing".to_owned()),
            Ok(rows) => Ok(rows),
        })
    }
}

fn dry_run_row(all: &[Action], RowPreview { row, actions }: RowPreview) -> DryRunRow {
    let actions = all.iter().zip(actions).map(|(action, rendered)| DryRunAction {
        action: action.to_string(),
        outcome: rendered
            .map_or_else(|why| Outcome::Error(format!("{DEAD_LETTER}: {why}")), Outcome::Request),
    });
    DryRunRow { fields: serde_json::from_str(&row).ok(), text: row, actions: actions.collect() }
}

fn event_fields(event: Event, sample: &Message) -> serde_json::Result<Vec<u8>> {
    let mut fields: Map<String, Value> = serde_json::from_slice(sample.payload)?;
    let client = [
        ("clientid", Some(sample.client_id.to_owned())),
        ("peername", sample.peer.map(|peer| peer.to_string())),
        ("peerhost", sample.peer.map(|peer| peer.ip().to_string())),
        ("username", sample.username.map(str::to_owned)),
    ];
    for (name, value) in client.into_iter().filter(|(_, value)| value.is_some()) {
        fields.entry(name).or_insert(value.into());
    }
    for (name, value) in extra_event_fields(event, sample).as_object().into_iter().flatten() {
        fields.entry(name).or_insert_with(|| value.clone());
    }
    let dummies = json!({"sockname": "127.0.0.1:8883", "conn_props": {}, "from_clientid": "test", "from_username": "test"});
    for name in event.fields().filter(|name| !dummies[name].is_null()) {
        fields.entry(name).or_insert_with(|| dummies[name].clone());
    }
    serde_json::to_vec(&fields)
}

/// Dummy values for the additional fields that a broker sets on an event.
fn extra_event_fields(event: Event, sample: &Message) -> Value {
    let now = sample.received_ms;
    let message = |name: &str, value: Value| {
        json!({name: value, "topic": "test", "qos": sample.qos, "payload": "{}",
            "flags": {"retain": sample.retain}, "pub_props": {}})
    };
    let dropped = |reason: &str| message("reason", reason.into());
    match event {
        Event::Connack => json!({"proto_name": "MQTT", "proto_ver": 5, "keepalive": 60,
            "clean_start": true, "expiry_interval": 0, "reason_code": "success"}),
        Event::Connected => json!({"proto_name": "MQTT", "proto_ver": 5, "keepalive": 60,
            "clean_start": true, "expiry_interval": 0, "is_bridge": false, "connected_at": now,
            "sequence": 1}),
        Event::Disconnected => json!({"proto_name": "MQTT", "proto_ver": 5,
            "reason": "normal", "connected_at": now, "disconnected_at": now, "sequence": 2}),
        Event::Subscribed | Event::Unsubscribed => json!({"topic": "test", "qos": sample.qos}),
        Event::Dropped => dropped("no_subscribers"),
        Event::DeliveryDropped => dropped("queue_full"),
        Event::StreamOvertaken => json!({"topic": "#", "stream_name": "test", "stream_missed": 1}),
        Event::StreamGivenUp => json!({"topic": "#", "stream_name": "test", "stream_group": "test",
            "stream_id": now.saturating_mul(1000), "stream_tries": 5}),
        Event::Delivered => message("packet_id", 1.into()),
        Event::Acked => {
            let mut fields = message("packet_id", 1.into());
            fields["reason_code"] = "success".into();
            fields
        }
        Event::DeviceAlert => json!({"alert": "offline", "status": "firing", "online": false,
            "since": now, "last_published_at": now, "sequence": 3}),
        Event::ClientProblem => json!({"reason": "publish_denied", "topic": "test", "detail": ""}),
        Event::SessionEnded => json!({"reason": "expired"}),
        Event::SchemaFailed => {
            let mut fields = dropped("temperature is missing");
            (fields["validation"], fields["outcome"]) = ("test".into(), "refused".into());
            fields
        }
    }
}
