//! `rule test`: the brokers' own compiler and evaluator run in this process.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use broker_integration::{Rule, TrialRow};
use broker_rules::{Context, Event, Message, Properties, Query};
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::source::{Source, SourceArgs};
use crate::ctl::messages::read_file;
use crate::ctl::output::{Answer, printable, printable_lines};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct TestArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// The sample's topic [default: the first one of FROM, with "test" for each wildcard].
    #[arg(short, long)]
    topic: Option<String>,
    /// The payload. For an event, its fields as a JSON object.
    #[arg(short = 'm', long, alias = "message", short_alias = 'p', default_value = "{}")]
    #[arg(allow_negative_numbers = true)]
    payload: String,
    /// Read the payload from this file; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    payload_file: Option<PathBuf>,
    /// The publisher's client identifier.
    #[arg(short = 'i', long, default_value = "test")]
    client_id: String,
    /// The publisher's username; '' for an anonymous client.
    #[arg(short, long, default_value = "test")]
    username: String,
    /// The publisher's address.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:50000")]
    peer: SocketAddr,
    /// The QoS.
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Set the RETAIN flag.
    #[arg(short, long)]
    retain: bool,
    /// A user property. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    property: Vec<String>,
}

pub(super) fn test(source: &Source, args: &TestArgs) -> Result<Answer> {
    let kind = |name: &str| source.sinks.iter().find(|sink| sink.name == name)?.kind();
    let rule = Rule::compile_for_trial(&source.rule, kind)?;
    let topic = args.topic.clone().unwrap_or_else(|| sample_topic(&rule.query));
    ensure!(
        !topic.is_empty() && !topic.contains(['+', '#']),
        "--topic is the topic of one message: it can't be empty or have a wildcard"
    );
    let event = Event::from_topic(&topic);
    let topic = event.map_or(&*topic, |event| event.topic());
    if !rule.query.reads(topic) {
        return Ok(no_rows(&format!("FROM does not match the topic {topic}")));
    }
    let user: Option<Vec<_>> = args.property.iter().map(|pair| pair.split_once('=')).collect();
    let user = user.context("write --property as NAME=VALUE")?;
    let now = Timestamp::now();
    let message = Message {
        id: 1,
        topic,
        payload: &args.payload(event, now)?,
        qos: args.qos,
        retain: args.retain,
        client_id: &args.client_id,
        username: args.username(),
        peer: Some(args.peer),
        received_ms: now.as_millisecond(),
        node: "test",
        node_id: 0,
        properties: Properties { user: &user, ..Properties::default() },
    };
    let nanos = now.as_nanosecond();
    let context =
        Context { rule: &source.rule.name, now_ns: nanos.try_into()?, seed: nanos.unsigned_abs() };
    Ok(match rule.trial(&message, &context) {
        Err(error) => no_rows(&format!("the message would be a dead letter: {error}")),
        Ok(rows) if rows.is_empty() => no_rows("WHERE or FOREACH selects nothing"),
        Ok(rows) => answer(&rule, &rows),
    })
}

impl TestArgs {
    fn username(&self) -> Option<&str> {
        Some(&*self.username).filter(|name| !name.is_empty())
    }

    /// An event gets its client from the flags, and sample values. The payload overrides both.
    fn payload(&self, event: Option<Event>, now: Timestamp) -> Result<Vec<u8>> {
        let given = || Ok(self.payload.clone().into());
        let payload = self.payload_file.as_deref().map_or_else(given, read_file)?;
        let Some(event) = event else { return Ok(payload) };
        let mut fields: Map<String, Value> = serde_json::from_slice(&payload)
            .context(r#"give an event's fields as a JSON object, such as {"reason": "kicked"}"#)?;
        let client = [
            ("clientid", self.client_id.clone()),
            ("peername", self.peer.to_string()),
            ("peerhost", self.peer.ip().to_string()),
        ];
        let username = self.username().map(|name| ("username", name.to_owned()));
        for (name, value) in client.into_iter().chain(username) {
            fields.entry(name).or_insert(value.into());
        }
        for (name, value) in self.sample(event, now).as_object().into_iter().flatten() {
            fields.entry(name).or_insert_with(|| value.clone());
        }
        Ok(serde_json::to_vec(&fields)?)
    }

    /// The further fields that a broker gives an event.
    fn sample(&self, event: Event, now: Timestamp) -> Value {
        let now = now.as_millisecond();
        let dropped = |reason| {
            json!({"reason": reason, "topic": "test", "qos": self.qos, "payload": "{}",
                "flags": {"retain": self.retain}, "pub_props": {}})
        };
        match event {
            Event::Connack => json!({"proto_name": "MQTT", "proto_ver": 5, "keepalive": 60,
                "clean_start": true, "expiry_interval": 0, "reason_code": "success"}),
            Event::Connected => json!({"proto_name": "MQTT", "proto_ver": 5, "keepalive": 60,
                "clean_start": true, "expiry_interval": 0, "is_bridge": false, "connected_at": now}),
            Event::Disconnected => json!({"proto_name": "MQTT", "proto_ver": 5,
                "reason": "normal", "disconnected_at": now}),
            Event::Subscribed | Event::Unsubscribed => json!({"topic": "test", "qos": self.qos}),
            Event::Dropped => dropped("no_subscribers"),
            Event::DeliveryDropped => dropped("queue_full"),
        }
    }
}

fn sample_topic(query: &Query) -> String {
    let filter = query.filters().first().map(|filter| filter.replace(['+', '#'], "test"));
    filter.or_else(|| Some(query.events().first()?.topic().to_owned())).unwrap_or_default()
}

fn no_rows(reason: &str) -> Answer {
    let json = json!({"rows": [], "reason": reason});
    Answer { is_yes: false, ..Answer::done(&format!("no rows: {reason}"), json) }
}

fn answer(rule: &Rule, rows: &[TrialRow]) -> Answer {
    let (mut text, mut documents) = (String::new(), Vec::new());
    for TrialRow { row, actions } in rows {
        text += &(printable(row) + "\n");
        let mut outcomes = Vec::new();
        for (action, rendered) in rule.actions.iter().zip(actions) {
            let (key, outcome) = match rendered {
                Ok(request) => ("request", request.clone()),
                Err(error) => ("error", format!("the message would be a dead letter: {error}")),
            };
            text += &printable_lines(&format!("  {action}:\n{outcome}").replace('\n', "\n    "));
            outcomes.push(json!({"action": action.to_string(), key: outcome}));
        }
        // `fields` rounds numbers beyond 64 bits, so `text` has the row as a target gets it.
        let fields = serde_json::from_str::<Value>(row).ok();
        documents.push(json!({"fields": fields, "text": row, "actions": outcomes}));
    }
    let is_yes = rows.iter().flat_map(|row| &row.actions).all(Result::is_ok);
    Answer { text, json: json!({"rows": documents}), is_yes }
}
