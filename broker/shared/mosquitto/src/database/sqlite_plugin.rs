//! Converts the tables of Mosquitto's SQLite persistence plugin to chunks. Pure.

use broker_core::codec::packet::PublishProperties;
use broker_core::codec::{SubscriptionIds, UserProperties};
use broker_core::types::{Millis, SubscriptionId};
use serde_json::Value;

use super::chunk::{Chunk, ClientChunk, DeliveryChunk, MessageChunk};
use super::message::encoded;
use super::read::Reader;
use super::sqlite::{File, Row};
use super::{DatabaseError, OUTBOUND};

/// The supported major schema version.
const SCHEMA: i64 = 1;

/// Passes a row to the reader; `None` if the row is invalid.
type Take = fn(&Row<'_>, &mut Reader<'_>) -> Option<()>;

/// In dependency order: rows refer only to earlier tables.
const TABLES: [(&str, Take); 5] = [
    ("base_msgs", read_message),
    ("clients", read_client),
    ("subscriptions", read_subscription),
    ("client_msgs", read_delivery),
    ("retains", |row, reader| {
        reader.add_or_skip(Chunk::Retained { message: row.integer("store_id").cast_unsigned() });
        Some(())
    }),
];

pub(super) fn read(bytes: &[u8], log: &[u8], reader: &mut Reader<'_>) -> Result<(), DatabaseError> {
    let file = File::open(bytes, log);
    let rows = |table, visit: &mut dyn FnMut(&Row<'_>)| {
        let exists = file.as_ref().and_then(|file| file.visit_rows(table, visit));
        exists.ok_or(DatabaseError::DamagedTable { table })
    };
    let mut found = SCHEMA;
    rows("version_info", &mut |row| {
        if row.text("component") == Some("database_schema") {
            found = row.integer("major");
        }
    })?;
    if found != SCHEMA {
        return Err(DatabaseError::UnknownSchema { found });
    }
    for (table, take) in TABLES {
        let exists = rows(table, &mut |row| {
            if take(row, reader).is_none() {
                reader.add_or_skip(Chunk::Unknown);
            }
        })?;
        exists.then_some(()).ok_or(DatabaseError::DamagedTable { table })?;
    }
    rows("wills", &mut |_| reader.count_skipped("wills", 1)).map(drop)
}

fn number<N: TryFrom<i64>>(row: &Row<'_>, column: &str) -> Option<N> {
    row.integer(column).try_into().ok()
}

/// Unix seconds, or 0 for none.
fn time(row: &Row<'_>, column: &str) -> Option<Millis> {
    let seconds: u64 = number(row, column).filter(|seconds| *seconds > 0)?;
    Some(Millis(seconds.saturating_mul(1_000)))
}

fn read_message(row: &Row<'_>, reader: &mut Reader<'_>) -> Option<()> {
    reader.add_or_skip(Chunk::Message(MessageChunk {
        id: row.integer("store_id").cast_unsigned(),
        expires_at: time(row, "expiry_time"),
        topic: &row.bytes("topic"),
        payload: &row.bytes("payload"),
        properties: &properties(row.text("properties")?)?,
        qos: number(row, "qos")?,
        retain: row.integer("retain") != 0,
    }));
    Some(())
}

/// The plugin writes properties as a JSON array of `identifier`, `value` and, for a pair, `name`.
fn properties(json: &str) -> Option<Vec<u8>> {
    if json.is_empty() {
        return Some(Vec::new());
    }
    let all: Vec<Value> = serde_json::from_str(json).ok()?;
    let named = |name: &'static str| all.iter().filter(move |one| one["identifier"] == name);
    let value = |name| named(name).next().map(|one| &one["value"]);
    let text = |name| value(name).and_then(Value::as_str);
    let pairs = named("user-property").map(|one| one["name"].as_str().zip(one["value"].as_str()));
    let pairs: Vec<_> = pairs.collect::<Option<_>>()?;
    let correlation = match text("correlation-data") {
        Some(digits) => Some(from_hex(digits)?),
        None => None,
    };
    Some(encoded(PublishProperties {
        payload_is_utf8: value("payload-format-indicator").map(|format| *format == 1),
        content_type: text("content-type"),
        response_topic: text("response-topic"),
        correlation_data: correlation.as_deref(),
        user_properties: UserProperties::from_pairs(&pairs),
        ..PublishProperties::default()
    }))
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn read_client(row: &Row<'_>, reader: &mut Reader<'_>) -> Option<()> {
    // The plugin stores a signed value, so "never expires" is -1.
    let expiry_seconds = row.integer("session_expiry_interval") & i64::from(u32::MAX);
    reader.add_or_skip(Chunk::Client(ClientChunk {
        client_id: row.text("client_id").filter(|client_id| !client_id.is_empty())?,
        username: row.text("username")?,
        expires_at: time(row, "session_expiry_time"),
        expiry_seconds: expiry_seconds.try_into().ok()?,
    }));
    Some(())
}

fn read_subscription(row: &Row<'_>, reader: &mut Reader<'_>) -> Option<()> {
    reader.add_or_skip(Chunk::Subscription {
        client_id: row.text("client_id")?,
        filter: row.text("topic")?,
        options: number(row, "subscription_options")?,
        id: number(row, "subscription_identifier")?,
    });
    Some(())
}

fn read_delivery(row: &Row<'_>, reader: &mut Reader<'_>) -> Option<()> {
    let id = SubscriptionId::new(number(row, "subscription_identifier")?);
    let subscription_ids = SubscriptionIds::from_slice(id.as_slice());
    reader.add_or_skip(Chunk::Delivery(DeliveryChunk {
        client_id: row.text("client_id")?,
        message: row.integer("store_id").cast_unsigned(),
        packet_id: number(row, "mid")?,
        qos: number(row, "qos")?,
        state: number(row, "state")?,
        retain: row.integer("retain") != 0,
        is_outbound: number(row, "direction") == Some(OUTBOUND),
        properties: &encoded(PublishProperties { subscription_ids, ..Default::default() }),
    }));
    Some(())
}
