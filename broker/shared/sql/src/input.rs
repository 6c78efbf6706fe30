//! Statement input: a message or event, and its fields.

use core::net::SocketAddr;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::error::{Result, fail};
use crate::functions::from_hex;
use crate::meter::Meter;
use crate::path::Walker;
use crate::sparkplug::Arrival;
use crate::{Codecs, Event, Map, SharedInput, Value};

/// A published message. An event is a message on its topic, with its fields as a JSON object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Message<'a> {
    /// The cluster-wide message ID.
    pub id: i64,
    /// Whether it was published again long after its arrival, with a new ID.
    pub is_replay: bool,
    /// The topic name.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS that it was published with.
    pub qos: u8,
    /// The RETAIN flag that it was published with.
    pub retain: bool,
    /// The publisher's client ID.
    pub client_id: &'a str,
    /// The publisher's username.
    pub username: Option<&'a str>,
    /// The publisher's address.
    pub peer: Option<SocketAddr>,
    /// When a broker received it, in milliseconds since 1970.
    pub received_ms: i64,
    /// That broker's name.
    pub node: &'a str,
    /// That broker's random node ID, which changes on restore.
    pub node_id: u64,
    /// Its MQTT 5.0 properties.
    pub properties: Properties<'a>,
}

impl Message<'_> {
    pub(crate) const fn arrival(&self) -> Arrival {
        match self.id {
            _ if self.is_replay => Arrival::Unknown,
            0 => Arrival::Now,
            id => Arrival::Queued(id.cast_unsigned()),
        }
    }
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

/// The evaluation context of a statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context<'a> {
    /// The rule's name.
    pub rule: &'a str,
    /// The time, in nanoseconds since 1970.
    pub now_ns: i64,
    /// A random seed. It is hashed with the rule and message ID, so it can be reused.
    pub seed: u128,
    /// The schemas available to SQL functions.
    pub schemas: Option<&'a dyn Codecs>,
    /// Whether a `FOREACH` without `DO` selects all fields, as in EMQX, instead of only the element.
    pub emqx_compatibility: bool,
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

/// The message being evaluated. Fields are computed lazily.
pub(crate) struct Input<'a> {
    pub(crate) message: &'a Message<'a>,
    event: Option<(Event, Arc<Map>)>,
    random_calls: Cell<u64>,
    pub(crate) context: &'a Context<'a>,
    pub(crate) shared: &'a Arc<SharedInput>,
    pub(crate) meter: Rc<Meter>,
}

impl<'a> Input<'a> {
    pub(crate) fn new(
        message: &'a Message,
        context: &'a Context,
        shared: &'a Arc<SharedInput>,
        meter: Rc<Meter>,
    ) -> Result<Self> {
        let event =
            Event::from_topic(message.topic).map(|event| match shared.fields(message.payload) {
                Ok(Value::Map(fields)) => Ok((event, fields)),
                _ => fail("the payload of an event must be a JSON object with its fields"),
            });
        let event = event.transpose()?;
        Ok(Self { message, event, random_calls: Cell::new(0), context, shared, meter })
    }

    pub(crate) fn walker(&self) -> Walker<'_> {
        Walker { shared: self.shared, meter: &self.meter }
    }

    /// The fields that `*` selects, overridden by the members of `over`.
    pub(crate) fn all_fields(&self, over: &Value) -> Result<Value> {
        let (meter, mut map) = (&self.meter, Map::new());
        let mut add = |name| match self.field(name)? {
            Value::Undefined if self.event.is_some() => Ok(()),
            value => meter.entry(&mut map, meter.key(name)?).map(|slot| *slot = value),
        };
        match &self.event {
            Some((event, _)) => event.fields().try_for_each(&mut add),
            None => COMMON_FIELDS.into_iter().chain(MESSAGE_FIELDS).try_for_each(&mut add),
        }?;
        if let Value::Map(over) = over {
            for (key, value) in over.iter() {
                *meter.entry(&mut map, key.clone())? = value.clone();
            }
        }
        meter.wrap(map)
    }

    pub(crate) fn field(&self, name: &str) -> Result<Value> {
        let (message, event, meter) = (self.message, self.event.as_ref(), &*self.meter);
        let of_event = |name| event.and_then(|(_, fields)| fields.get(name));
        if name == "payload" {
            return Ok(self.shared.payload(|| match (event, of_event(name)) {
                (None, _) => message.payload.into(),
                (_, Some(payload)) => payload.clone(),
                // JSON can't carry a payload that is not UTF-8.
                _ => optional(of_event("payload_hex").and_then(Value::as_str).and_then(from_hex)),
            }));
        }
        if let Some(value) = of_event(name) {
            return Ok(value.clone());
        }
        meter.charge_new(match name {
            "id" => message.id.into(),
            "event" => {
                event.map_or_else(|| "message.publish".into(), |(event, _)| event.name().into())
            }
            "timestamp" => message.received_ms.into(),
            "node" => message.node.into(),
            "metadata" => return meter.object([("rule_id", meter.charge_new(self.context.rule))]),
            "client_attrs" => Map::new().into(),
            _ if event.is_some() => Value::Undefined,
            "clientid" => message.client_id.into(),
            "username" => optional(message.username),
            "topic" => message.topic.into(),
            "qos" => Value::Int(message.qos.into()),
            "flags" => {
                let flags = [("retain", message.retain), ("dup", false)];
                return meter.object(flags.map(|(name, flag)| (name, Ok(flag.into()))));
            }
            "pub_props" => return message.properties.to_value(meter),
            "peerhost" => optional(message.peer.map(|peer| peer.ip().to_canonical().to_string())),
            "peername" => optional(message.peer.map(|peer| peer.to_string())),
            "publish_received_at" => message.received_ms.into(),
            _ => Value::Undefined,
        })
    }

    /// Random bits that differ at each call.
    pub(crate) fn random_bits(&self) -> u128 {
        let digest = Sha256::new()
            .chain_update(self.context.seed.to_le_bytes())
            .chain_update(self.message.id.to_le_bytes())
            .chain_update(self.random_calls.replace(self.random_calls.get() + 1).to_le_bytes())
            .chain_update(self.context.rule)
            .finalize();
        digest.iter().fold(0, |bits, &byte| bits << 8 | u128::from(byte))
    }
}

fn optional(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Undefined, Into::into)
}

impl Properties<'_> {
    fn to_value(self, meter: &Meter) -> Result<Value> {
        let user = || self.user.iter().map(|&(key, value)| (key, meter.charge_new(value)));
        let pairs = user()
            .map(|(key, value)| meter.object([("key", meter.charge_new(key)), ("value", value)]));
        let pairs = if self.user.is_empty() { Ok(Value::Undefined) } else { meter.array(pairs) };
        meter.object([
            ("User-Property", meter.object(user())),
            ("User-Property-Pairs", pairs),
            ("Content-Type", meter.charge_new(optional(self.content_type))),
            ("Response-Topic", meter.charge_new(optional(self.response_topic))),
            ("Correlation-Data", meter.charge_new(optional(self.correlation_data))),
            ("Message-Expiry-Interval", Ok(optional(self.message_expiry.map(i64::from)))),
            ("Payload-Format-Indicator", Ok(optional(self.payload_format.map(i64::from)))),
        ])
    }
}
