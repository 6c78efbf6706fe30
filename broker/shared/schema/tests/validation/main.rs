//! Tests of message validation through the crate's public interface.
#![cfg(test)]

mod asyncapi;
mod behaviour;
mod binary;
mod functions;
mod outcomes;
mod published;
mod specs;
mod transforms;
mod versions;

use std::sync::Arc;

use broker_config::SchemaSpec;
use broker_schema::{Disposition, OwnedMessage, Schema, SchemaReport, Schemas};
use broker_sql::{Context, Message};

const GOOD: &str = r#"{"t":20}"#;
const HOT: &str = r#"{"t":250}"#;
const TOO_HOT: &str = "t is above the maximum of 200";
/// A version that accepts `GOOD` and rejects `HOT`.
const UP_TO_200: &str =
    "versions = [{ version = 1, json_schema.source = 'properties: {t: {maximum: 200}}' }]";
/// Protobuf, in which the bytes 8 and 21 are `{"t": 21}`.
const READING: &str = r#"
[[versions]]
version = 1
protobuf.message = "Reading"
protobuf.source = 'syntax = "proto3"; message Reading { int32 t = 1; } message Order { int32 n = 1; }'
"#;

/// The keys are lines of TOML.
fn spec(name: &str, filter: &str, keys: &[&str]) -> SchemaSpec {
    toml::from_str(&format!("name = {name:?}\ntopics = [{filter:?}]\n{}", keys.join("\n"))).unwrap()
}

fn schema(name: &str, filter: &str, keys: &[&str]) -> Schema {
    Schema::compile(&spec(name, filter, keys)).unwrap()
}

fn set(schemas: impl IntoIterator<Item = Schema>) -> Schemas {
    Schemas::new(schemas.into_iter().map(Arc::new))
}

fn action(name: &str) -> String {
    format!("on_failure.action = {name:?}")
}

fn divert(topic: &str) -> String {
    format!("on_failure = {{ action = 'divert', topic = {topic:?} }}")
}

fn sql(text: &str) -> String {
    format!("transform = {text:?}")
}

fn message<'a>(topic: &'a str, payload: &'a str) -> Message<'a> {
    Message { topic, payload: payload.as_bytes(), qos: 1, client_id: "pump", ..Message::default() }
}

fn evaluate(schemas: &Schemas, message: &Message) -> SchemaReport {
    schemas.for_topic(message.topic).unwrap().evaluate(message, &Context::default(), None)
}

#[track_caller]
fn made(verdict: SchemaReport) -> OwnedMessage {
    match verdict.disposition {
        Disposition::Changed(made) => *made,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn refusal(verdict: SchemaReport) -> String {
    match verdict.disposition {
        Disposition::Refuse(reason) => reason,
        other => panic!("{other:?}"),
    }
}

fn failed(verdict: &SchemaReport) -> Vec<&str> {
    verdict.failures.iter().map(|failure| &*failure.name).collect()
}
