//! The result of `extension test`, as text and JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use anyhow::{Error, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::ExtensionLimits;
use broker_extension::{
    DryRun, Event, Field, Hook, HookOutput as Verdict, Number, Request, SideEffect, decode_items,
};
use serde_json::{Map, Value, json};

use super::format_level;
use crate::ctl::output::{CommandOutput, facts};

/// An HTTP request and the status of its mock response.
pub(super) struct Exchange {
    pub(super) request: Request,
    pub(super) url: String,
    pub(super) status: Option<u16>,
}

/// The result of a hook call or of a failed start.
pub(super) struct Outcome {
    pub(super) run: DryRun,
    pub(super) event: Box<Event>,
    pub(super) exchanges: Vec<Exchange>,
    /// The topics whose retained messages the module requested.
    pub(super) retained: BTreeSet<String>,
    pub(super) limits: ExtensionLimits,
}

/// The same output as text lines and JSON fields.
#[derive(Default, PartialEq)]
pub(super) struct Facts {
    lines: Vec<(&'static str, String)>,
    fields: Map<String, Value>,
}

fn display_bytes(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

impl Facts {
    fn set_field(&mut self, key: &str, value: Value) {
        self.fields.insert(key.to_owned(), value);
    }

    fn add(&mut self, label: &'static str, key: &str, value: Option<impl ToString + Into<Value>>) {
        if let Some(value) = value {
            self.lines.push((label, value.to_string()));
            self.set_field(key, value.into());
        }
    }

    fn add_bytes(&mut self, label: &'static str, event: &Event, field: Field) {
        match (event.text(field), event.get(field)) {
            (None, Some(bytes)) => {
                self.lines.push((label, display_bytes(bytes)));
                self.set_field(&format!("{field}_base64"), json!(STANDARD.encode(bytes)));
            }
            (text, _) => self.add(label, field.name(), text),
        }
    }

    fn from_message(event: &Event) -> Result<Self> {
        let mut facts = Self::default();
        facts.add_bytes("Topic", event, Field::Topic);
        facts.add_bytes("Payload", event, Field::Payload);
        facts.add("QoS", "qos", event.number(Number::Qos));
        facts.add("Retain", "retain", (event.number(Number::Retain) > Some(0)).then_some(true));
        facts.add("Expiry", "message_expiry", event.number(Number::Expiry));
        facts.add("Format", "payload_format", event.number(Number::PayloadFormat));
        facts.add_bytes("Content type", event, Field::ContentType);
        facts.add_bytes("Response to", event, Field::ResponseTopic);
        facts.add_bytes("Correlation", event, Field::CorrelationData);
        let list = list_field(event, Field::Properties)?;
        let pairs = list.as_chunks::<2>().0;
        facts
            .lines
            .extend(pairs.iter().map(|[name, value]| ("Property", format!("{name}={value}"))));
        facts.set_field("user_properties", json!(pairs));
        Ok(facts)
    }

    fn add_login(&mut self, event: &Event) -> Result<()> {
        if event.hook() == Hook::Authenticate {
            let groups = list_field(event, Field::Groups)?;
            self.add_bytes("Username", event, Field::Username);
            self.lines.extend(groups.iter().map(|group| ("Group", (*group).to_owned())));
            self.set_field("groups", json!(groups));
            self.add_bytes("Reply", event, Field::Reply);
            self.add_bytes("State", event, Field::State);
        }
        self.add("Lifetime", "lifetime", event.number(Number::Lifetime));
        Ok(())
    }

    fn add_side_effects(&mut self, side_effects: &[SideEffect]) -> Result<()> {
        let (mut published, mut disconnected) = (Vec::new(), Vec::new());
        for deed in side_effects {
            match deed {
                SideEffect::Publish(message) => {
                    let Self { lines, fields } = Self::from_message(message)?;
                    let parts = lines.iter().enumerate().map(|(at, (label, value))| match at {
                        0 => value.clone(),
                        _ => format!("{}: {value}", label.to_lowercase()),
                    });
                    self.lines.push(("Publishes", Vec::from_iter(parts).join(", ")));
                    published.push(fields);
                }
                SideEffect::Disconnect(client_id) => {
                    self.lines.push(("Disconnects", client_id.clone()));
                    disconnected.push(client_id);
                }
            }
        }
        self.set_field("published", json!(published));
        self.set_field("disconnected", json!(disconnected));
        Ok(())
    }
}

fn list_field(event: &Event, field: Field) -> Result<Vec<&str>> {
    decode_items(event.get(field).unwrap_or_default(), field).map_err(Error::msg)
}

impl Outcome {
    /// Whether the module accepted and modified the message or filter.
    pub(super) fn is_changed(&self) -> bool {
        self.event.editor.is_some()
    }

    fn verdict(&self) -> (&'static str, bool) {
        let is_login = matches!(self.event.hook(), Hook::Authenticate | Hook::Authorise);
        match self.run.outcome.result {
            Ok(Verdict::Pass) if is_login => ("undecided", false),
            Ok(Verdict::Pass) if self.is_changed() => ("changed", true),
            Ok(Verdict::Pass) => ("passed", true),
            Ok(Verdict::Allow) => ("allowed", true),
            Ok(Verdict::Challenge) => ("challenged", true),
            Ok(Verdict::Refuse(..)) => ("refused", false),
            Ok(Verdict::Discard) => ("discarded", false),
            Err(_) => ("failed", false),
        }
    }

    /// The module's effects, excluding resource usage.
    pub(super) fn facts(&self) -> Result<Facts> {
        let (mut facts, event) = (Facts::default(), &*self.event);
        facts.add("Hook", "hook", Some(event.hook().name()));
        facts.add("Verdict", "verdict", Some(self.verdict().0));
        match &self.run.outcome.result {
            Ok(Verdict::Refuse(code, reason)) => {
                facts.lines.push(("Code", format!("{:#04x} {code:?}", code.as_u8())));
                facts.set_field("code", json!(code.as_u8()));
                facts.add("Reason", "reason", Some(reason.reveal()));
            }
            Ok(Verdict::Allow | Verdict::Challenge) => facts.add_login(event)?,
            Ok(_) if self.is_changed() => {
                let Facts { lines, fields } = Facts::from_message(event)?;
                facts.lines.extend(lines);
                facts.set_field("changed", Value::Object(fields));
            }
            Ok(_) => {}
            Err(why) => facts.set_field("error", json!(why.reveal())),
        }
        facts.add_side_effects(&self.run.outcome.side_effects)?;
        self.add_services(&mut facts);
        Ok(facts)
    }

    fn add_services(&self, facts: &mut Facts) {
        let mut requests = Vec::new();
        // Headers and bodies may hold the secrets of a manifest.
        for Exchange { request, url, status } in &self.exchanges {
            let answer =
                status.map_or("no matching --http response".to_owned(), |it| it.to_string());
            facts.lines.push(("Requests", format!("{} {url}: {answer}", request.method)));
            requests.push(json!({"method": request.method.as_str(), "url": url, "status": status}));
        }
        facts.set_field("requests", Value::Array(requests));
        let mut attributes = BTreeMap::new();
        if let Some(all) = &self.event.attributes {
            let all = all.lock().unwrap_or_else(PoisonError::into_inner);
            attributes.extend(
                all.iter().map(|(name, value)| (display_bytes(name), display_bytes(value))),
            );
        }
        facts
            .lines
            .extend(attributes.iter().map(|(name, it)| ("Attribute", format!("{name}={it}"))));
        facts.set_field("attributes", json!(attributes));
        let metrics = &self.run.tally.metrics;
        facts
            .lines
            .extend(metrics.iter().map(|(name, value)| ("Metric", format!("{name}={value}"))));
        facts.set_field("metrics", json!(metrics));
        let mut log = Vec::new();
        for line in self.run.tally.log.iter().rev() {
            facts.lines.push(("Log", format!("{}: {}", format_level(line.level), line.text)));
            log.push(json!({"level": line.level, "text": line.text}));
        }
        facts.set_field("log", Value::Array(log));
    }

    /// `needs` lists the grants that the manifest must specify.
    pub(super) fn to_output(&self, needs: Option<Map<String, Value>>) -> Result<CommandOutput> {
        let Self { run: DryRun { fuel: (start_fuel, fuel), memory_bytes, .. }, limits, .. } = self;
        let mut all = self.facts()?;
        let start = match self.event.hook() {
            Hook::Start => String::new(),
            _ => format!(" of {}, plus {start_fuel} at start", limits.fuel),
        };
        all.lines.push(("Fuel", format!("{fuel}{start}")));
        let (used, limit) = (memory_bytes >> 10, limits.memory_bytes >> 10);
        all.lines.push(("Memory", format!("{used} KiB of {limit} KiB")));
        all.set_field("fuel", json!(fuel));
        all.set_field("start_fuel", json!(start_fuel));
        all.set_field("memory_bytes", json!(memory_bytes));
        if let Some(needs) = needs {
            let grants = needs.iter().map(|(name, value)| format!("{name}: {value}"));
            let grants = format!("allow: {{{}}}", Vec::from_iter(grants).join(", "));
            all.lines
                .push(("Needs", if needs.is_empty() { "no grant".to_owned() } else { grants }));
            all.set_field("needs", Value::Object(needs));
        }
        let mut text = facts(all.lines);
        if self.run.tally.log.iter().any(|line| line.text.ends_with("is not listed in allow.http"))
        {
            text += "Tests send no requests: mock a response with --http URL STATUS BODY.\n";
        }
        Ok(CommandOutput { text, json: Value::Object(all.fields), is_success: self.verdict().1 })
    }
}
