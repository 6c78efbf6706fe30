//! A message or an event, and the fields that a statement reads from it.

use core::net::SocketAddr;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::error::{Result, fail};
use crate::functions::from_hex;
use crate::limits::Budget;
use crate::path::{Payload, Walker};
use crate::{Event, Map, Value};

/// A published message. An event is a message on its topic, with its fields as a JSON object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Message<'a> {
    /// Its number in the cluster.
    pub id: i64,
    /// The topic name.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS that it was published with.
    pub qos: u8,
    /// The RETAIN flag that it was published with.
    pub retain: bool,
    /// The publisher's client identifier.
    pub client_id: &'a str,
    /// The publisher's user name.
    pub username: Option<&'a str>,
    /// The publisher's address.
    pub peer: Option<SocketAddr>,
    /// When a broker received it, in milliseconds since 1970.
    pub received_ms: i64,
    /// That broker's name.
    pub node: &'a str,
    /// Its MQTT 5.0 properties.
    pub properties: Properties<'a>,
}

/// The properties of a PUBLISH (MQTT 5.0 section 3.3.2.3).
#[derive(Clone, Copy, Debug, Default)]
pub struct Properties<'a> {
    /// The User Properties, in their order.
    pub user: &'a [(&'a str, &'a str)],
    /// The Content Type.
    pub content_type: Option<&'a str>,
    /// The Response Topic.
    pub response_topic: Option<&'a str>,
    /// The Correlation Data.
    pub correlation_data: Option<&'a [u8]>,
    /// The Message Expiry Interval, in seconds.
    pub message_expiry: Option<u32>,
    /// The Payload Format Indicator.
    pub payload_format: Option<u8>,
}

/// What a statement knows besides the message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context<'a> {
    /// The rule's name.
    pub rule: &'a str,
    /// The time, in nanoseconds since 1970.
    pub now_ns: i64,
    /// Random bits. They are hashed with the rule and the message's number, so one draw is enough.
    pub seed: u128,
}

/// The fields of every message and event.
pub(crate) const COMMON_FIELDS: [&str; 5] = ["id", "event", "timestamp", "node", "metadata"];
/// The other fields of a message.
pub(crate) const MESSAGE_FIELDS: [&str; 11] = [
    "clientid",
    "username",
    "topic",
    "payload",
    "qos",
    "flags",
    "pub_props",
    "peerhost",
    "peername",
    "publish_received_at",
    "client_attrs",
];

/// One message while a statement runs. A field costs nothing until it is read.
pub(crate) struct Input<'a> {
    message: &'a Message<'a>,
    event: Option<(Event, Arc<Map>)>,
    draws: Cell<u64>,
    pub(crate) context: &'a Context<'a>,
    pub(crate) payload: OnceCell<Arc<Payload>>,
    pub(crate) budget: Budget,
}

impl<'a> Input<'a> {
    pub(crate) fn new(message: &'a Message, context: &'a Context) -> Result<Self> {
        let event =
            Event::from_topic(message.topic).map(|event| match Value::from_json(message.payload) {
                Ok(Value::Map(fields)) => Ok((event, fields)),
                _ => fail("the payload of an event must be a JSON object with its fields"),
            });
        Ok(Self {
            message,
            event: event.transpose()?,
            draws: Cell::new(0),
            context,
            payload: OnceCell::new(),
            budget: Budget::share(1),
        })
    }

    pub(crate) fn walker(&self) -> Walker<'_> {
        Walker { payload: self.payload.get().map(Arc::as_ref), budget: &self.budget }
    }

    /// The fields that `*` selects.
    pub(crate) fn all(&self) -> Map {
        let field = |name: &str| (name.into(), self.field(name));
        match &self.event {
            Some((event, _)) => {
                event.fields().map(field).filter(|(_, value)| *value != Value::Undefined).collect()
            }
            None => COMMON_FIELDS.into_iter().chain(MESSAGE_FIELDS).map(field).collect(),
        }
    }

    pub(crate) fn field(&self, name: &str) -> Value {
        if name == "payload" {
            return self
                .payload
                .get_or_init(|| Arc::new(Payload::new(self.read(name))))
                .raw
                .clone();
        }
        self.read(name)
    }

    fn read(&self, name: &str) -> Value {
        let (message, event) = (self.message, self.event.as_ref());
        if let Some(value) = event.and_then(|(_, fields)| fields.get(name)) {
            return value.clone();
        }
        match name {
            "id" => message.id.into(),
            "event" => {
                event.map_or_else(|| "message.publish".into(), |(event, _)| event.name().into())
            }
            "timestamp" => message.received_ms.into(),
            "node" => message.node.into(),
            "metadata" => Value::object([("rule_id", self.context.rule.into())]),
            "client_attrs" => Map::new().into(),
            // JSON can't carry a payload that is not UTF-8.
            "payload" if event.is_some() => {
                optional(self.read("payload_hex").as_str().and_then(from_hex))
            }
            _ if event.is_some() => Value::Undefined,
            "clientid" => message.client_id.into(),
            "username" => optional(message.username),
            "topic" => message.topic.into(),
            "payload" => message.payload.into(),
            "qos" => Value::Int(message.qos.into()),
            "flags" => Value::object([("retain", message.retain.into()), ("dup", false.into())]),
            "pub_props" => message.properties.to_value(),
            "peerhost" => optional(message.peer.map(|peer| peer.ip().to_canonical().to_string())),
            "peername" => optional(message.peer.map(|peer| peer.to_string())),
            "publish_received_at" => message.received_ms.into(),
            _ => Value::Undefined,
        }
    }

    /// Random bits that differ at each call.
    pub(crate) fn draw(&self) -> u128 {
        let digest = Sha256::new()
            .chain_update(self.context.seed.to_le_bytes())
            .chain_update(self.message.id.to_le_bytes())
            .chain_update(self.draws.replace(self.draws.get() + 1).to_le_bytes())
            .chain_update(self.context.rule)
            .finalize();
        digest.iter().fold(0, |bits, &byte| bits << 8 | u128::from(byte))
    }
}

fn optional(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Undefined, Into::into)
}

impl Properties<'_> {
    fn to_value(self) -> Value {
        let user = || self.user.iter().map(|&(key, value)| (key, Value::from(value)));
        let pairs =
            user().map(|(key, value)| Value::object([("key", key.into()), ("value", value)]));
        Value::object([
            ("User-Property", Value::object(user())),
            (
                "User-Property-Pairs",
                optional((!self.user.is_empty()).then(|| Value::from_iter(pairs))),
            ),
            ("Content-Type", optional(self.content_type)),
            ("Response-Topic", optional(self.response_topic)),
            ("Correlation-Data", optional(self.correlation_data)),
            ("Message-Expiry-Interval", optional(self.message_expiry.map(i64::from))),
            ("Payload-Format-Indicator", optional(self.payload_format.map(i64::from))),
        ])
    }
}
