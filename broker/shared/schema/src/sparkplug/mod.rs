//! The Sparkplug B 3.0 format: stateless validation of topics and payloads.
//!
//! It requires only the fields that a host application needs, and allows extra ones. Rejecting an
//! NDEATH would leave a dead edge node shown as online.

#[cfg(test)]
mod tests;
mod validate_metric;

use std::any::Any;

use broker_config::{SchemaSpec, SparkplugSchema};
use broker_sql::sparkplug::{self, CERTIFICATES, Fields, Item, Topic, Verb};
use broker_sql::{Meter, Value};

use self::validate_metric::{Walk, at_path};
use crate::format::{CanRead, CompileError, Format, ValidationError};

/// A STATE has two short fields.
const STATE_BYTES_MAX: usize = 4096;
/// The metric that ties an NDEATH to its NBIRTH.
const BIRTH_DEATH_SEQUENCE: &[u8] = b"bdSeq";

#[derive(Debug)]
struct Sparkplug;

pub(crate) fn compile(_: &SparkplugSchema) -> Result<Box<dyn Format>, CompileError> {
    Ok(Box::new(Sparkplug))
}

pub(crate) fn is_format(format: &dyn Format) -> bool {
    (format as &dyn Any).is::<Sparkplug>()
}

/// Whether a payload may be Sparkplug. A spent budget leaves that open.
pub(crate) fn may_be_sparkplug(payload: &[u8], meter: &Meter) -> bool {
    Sparkplug.fits("", payload, meter) || meter.was_exceeded()
}

/// Whether a schema makes the broker Sparkplug Aware for its topics.
pub(crate) fn is_aware(spec: &SchemaSpec) -> bool {
    spec.versions.iter().any(|version| version.sparkplug_b.is_some() && !version.retired)
}

impl Format for Sparkplug {
    fn check(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<(), ValidationError> {
        // A payload without a topic only has to be well-formed.
        let topic = (!topic.is_empty()).then(|| Topic::parse(topic)).transpose();
        match topic.map_err(|fault| ValidationError::new("the topic", fault))? {
            Some(Topic::State) => decode_state(payload, meter).map(drop),
            Some(Topic::Edge { verb, device, .. }) => validate_edge_payload(
                payload,
                Walk { verb: Some(verb), is_node: device.is_none(), meter },
            ),
            None => validate_edge_payload(payload, Walk { verb: None, is_node: true, meter }),
        }
    }

    fn decode(&self, topic: &str, payload: &[u8], meter: &Meter) -> Result<Value, ValidationError> {
        let topic = topic.strip_prefix(CERTIFICATES).unwrap_or(topic);
        match Topic::parse(topic) {
            Ok(Topic::State) => return decode_state(payload, meter),
            Ok(Topic::Edge { .. }) => self.check(topic, payload, meter)?,
            // A rule may read a payload that came on any topic.
            Err(_) => self.check("", payload, meter)?,
        }
        Ok(sparkplug::decode(payload, meter)?)
    }

    fn encode(&self, value: &Value, meter: &Meter) -> Result<Vec<u8>, ValidationError> {
        let unfit = |error| ValidationError::new("", format!("cannot be encoded: {error}"));
        let payload = sparkplug::encode(value, meter).map_err(unfit)?;
        self.check("", &payload, meter).map(|()| payload)
    }

    fn kept_at(&self, topic: &str) -> Option<String> {
        let topic = Topic::parse(topic).ok()?;
        matches!(topic, Topic::Edge { verb: Verb::Birth, .. }).then(|| topic.certificate_topic())?
    }

    fn reads(&self, writer: &dyn Format) -> CanRead {
        match is_format(writer) {
            true => CanRead::Yes,
            false => CanRead::No("only one of the two versions is Sparkplug B".to_owned()),
        }
    }
}

/// Validates and decodes a host application's STATE.
fn decode_state(payload: &[u8], meter: &Meter) -> Result<Value, ValidationError> {
    if payload.len() > STATE_BYTES_MAX {
        return Err(ValidationError::new(
            "",
            format!("of a STATE is longer than {STATE_BYTES_MAX} bytes"),
        ));
    }
    meter.charge_steps(8 * payload.len())?;
    let Ok(Value::Map(fields)) = Value::from_json(payload) else {
        return Err(ValidationError::new("", "of a STATE is not a JSON object"));
    };
    match (fields.get("online"), fields.get("timestamp")) {
        (Some(Value::Bool(_)), Some(Value::Int(0..))) => Ok(Value::Map(fields)),
        (None, _) => Err(ValidationError::new("online", "is missing")),
        (Some(Value::Bool(_)), None) => Err(ValidationError::new("timestamp", "is missing")),
        (Some(Value::Bool(_)), _) => {
            Err(ValidationError::new("timestamp", "is not a time in milliseconds"))
        }
        _ => Err(ValidationError::new("online", "is not true or false")),
    }
}

/// Validates a message from, or a command for, an edge node or device.
fn validate_edge_payload(payload: &[u8], walk: Walk) -> Result<(), ValidationError> {
    let payload = sparkplug::decompress(payload, walk.meter)?;
    let (mut fields, mut aliases) = (Fields::of(&payload), Vec::new());
    let (mut has_timestamp, mut sequence, mut has_bd_seq, mut count) = (false, None, false, 0);
    while let Some(field) = walk.next(&mut fields)? {
        match field {
            ("timestamp", _) => has_timestamp = true,
            // A host would unpack a body that has not been validated.
            ("uuid", Item::Text(uuid)) if sparkplug::is_envelope(uuid) => {
                return Err(ValidationError::new(
                    "",
                    "is a nested or malformed compression envelope",
                ));
            }
            ("seq", Item::Number(number)) => sequence = Some(number),
            ("metrics", Item::Message(metric)) => {
                let metric = at_path("metrics", Some(count), walk.check_metric(metric, false))?;
                has_bd_seq |= metric.name == BIRTH_DEATH_SEQUENCE;
                if let (Some(alias), Some(Verb::Birth)) = (metric.alias, walk.verb) {
                    walk.meter.push(&mut aliases, (alias, count))?;
                }
                count += 1;
            }
            _ => {}
        }
    }
    let Some(verb) = walk.verb else { return Ok(()) };
    let is_node_death = walk.is_node && verb == Verb::Death;
    if !has_timestamp && !is_node_death {
        return Err(ValidationError::new("timestamp", "is missing"));
    }
    match sequence {
        _ if is_node_death || verb == Verb::Command => {}
        None => return Err(ValidationError::new("seq", "is missing")),
        Some(256..) => return Err(ValidationError::new("seq", "is above the maximum of 255")),
        Some(_) => {}
    }
    if walk.is_node && matches!(verb, Verb::Birth | Verb::Death) && !has_bd_seq {
        return Err(ValidationError::new("metrics", "has no metric with the name bdSeq"));
    }
    walk.meter.charge_steps(8 * aliases.len())?;
    aliases.sort_unstable();
    match aliases.array_windows().find(|[(one, _), (other, _)]| one == other) {
        Some([(_, first), (_, second)]) => Err(ValidationError::new(
            format!("metrics[{second}].alias"),
            format!("duplicates that of metrics[{first}]"),
        )),
        None => Ok(()),
    }
}
