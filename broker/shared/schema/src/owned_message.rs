//! Messages that a schema has modified or generated.

use broker_sql::{Change, Message, Properties, Value, is_mqtt_string, is_topic};

use crate::divert::is_valid_target;

/// The user property with the reason of a diverted or flagged message.
pub const FAILURE_PROPERTY: &str = "schema-failure";
/// The user property with the topic that a diverted message was published on.
pub const ORIGINAL_TOPIC_PROPERTY: &str = "original-topic";

/// Spec: MQTT 5.0 section 1.5.6.
const BINARY_BYTES_MAX: usize = 65_535;
/// Maximum user property names that a transformation sets, and values per name.
const USER_PROPERTIES_MAX: usize = 64;

/// Whether only the broker may set this user property on a checked topic.
#[inline]
pub fn is_reserved_property(name: &str) -> bool {
    name == FAILURE_PROPERTY || name == ORIGINAL_TOPIC_PROPERTY
}

/// An owned message. Each field is valid, but the packet may be larger than the original.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnedMessage {
    /// The topic name.
    pub topic: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// The QoS, which never changes.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The User Properties, in their order.
    pub user_properties: Vec<(String, String)>,
    /// The Content Type.
    pub content_type: Option<String>,
    /// The Response Topic.
    pub response_topic: Option<String>,
    /// The Correlation Data.
    pub correlation_data: Option<Vec<u8>>,
    /// The Message Expiry Interval, in seconds.
    pub message_expiry: Option<u32>,
    /// The Payload Format Indicator.
    pub payload_format: Option<u8>,
}

impl OwnedMessage {
    /// Copies a message without its [reserved properties](is_reserved_property).
    pub fn of(message: &Message) -> Self {
        let properties = message.properties;
        let user = properties.user.iter().filter(|(name, _)| !is_reserved_property(name));
        Self {
            topic: message.topic.to_owned(),
            payload: message.payload.to_vec(),
            qos: message.qos,
            retain: message.retain,
            user_properties: user.map(|&(name, value)| (name.into(), value.into())).collect(),
            content_type: properties.content_type.map(str::to_owned),
            response_topic: properties.response_topic.map(str::to_owned),
            correlation_data: properties.correlation_data.map(<[u8]>::to_vec),
            message_expiry: properties.message_expiry,
            payload_format: properties.payload_format,
        }
    }

    /// The User Properties, borrowed.
    pub fn user_pairs(&self) -> Vec<(&str, &str)> {
        self.user_properties.iter().map(|(name, value)| (&**name, &**value)).collect()
    }

    /// Calls `act` with this message, attributed to the publisher of `original`.
    pub(crate) fn as_message<T>(&self, original: &Message, act: impl FnOnce(&Message) -> T) -> T {
        let properties = Properties {
            user: &self.user_pairs(),
            content_type: self.content_type.as_deref(),
            response_topic: self.response_topic.as_deref(),
            correlation_data: self.correlation_data.as_deref(),
            message_expiry: self.message_expiry,
            payload_format: self.payload_format,
        };
        let (topic, payload, retain) = (&self.topic, &self.payload, self.retain);
        act(&Message { topic, payload, retain, properties, ..*original })
    }

    pub(crate) fn add_reserved_property(&mut self, name: &str, value: &str) {
        self.user_properties.push((name.to_owned(), value.to_owned()));
    }

    /// The size of the contents in memory.
    pub(crate) fn bytes(&self) -> usize {
        let user = self.user_properties.iter().map(|(name, value)| 64 + name.len() + value.len());
        let texts = [&self.content_type, &self.response_topic].into_iter().flatten();
        let others = texts.map(String::len).chain(self.correlation_data.iter().map(Vec::len));
        self.topic.len() + self.payload.len() + user.chain(others).sum::<usize>()
    }

    /// The message after a transformation. The error quotes no value.
    pub(crate) fn with_change(
        &self,
        Change { payload, is_json, parts }: Change,
    ) -> Result<Self, String> {
        let mut made = self.clone();
        if let Some(payload) = payload {
            made.payload_format = made.payload_format.filter(|_| str::from_utf8(&payload).is_ok());
            // The publisher's Content Type described the original payload.
            made.content_type =
                made.content_type.filter(|_| is_json).map(|_| "application/json".into());
            made.payload = payload;
        }
        for (part, value) in parts.iter().filter(|(_, value)| **value != Value::Undefined) {
            made.set(part, value).map_err(|wanted| format!("mqtt.{part} must be {wanted}"))?;
        }
        Ok(made)
    }

    /// The error describes the expected value.
    fn set(&mut self, part: &str, value: &Value) -> Result<(), &'static str> {
        let text = |is_valid: &dyn Fn(&str) -> bool| {
            value.as_str().filter(|text| is_valid(text)).map(str::to_owned)
        };
        match (part, value) {
            ("topic", _) => {
                let topic = text(&|topic| topic == self.topic || is_valid_target(topic));
                self.topic = topic.ok_or("a topic without + and # that doesn't start with $")?;
            }
            ("retain", Value::Bool(retain)) => self.retain = *retain,
            ("retain", _) => return Err("true or false"),
            ("content_type", Value::Null) => self.content_type = None,
            ("content_type", _) => {
                self.content_type = Some(text(&is_mqtt_string).ok_or("printable text")?);
            }
            ("response_topic", Value::Null) => self.response_topic = None,
            ("response_topic", _) => {
                self.response_topic = Some(text(&is_topic).ok_or("a topic without + and #")?);
            }
            ("correlation_data", Value::Null) => self.correlation_data = None,
            ("correlation_data", _) => {
                let data = Some(value.to_bytes()).filter(|data| data.len() <= BINARY_BYTES_MAX);
                self.correlation_data = Some(data.ok_or("at most 65535 bytes")?.into_owned());
            }
            ("message_expiry", Value::Null) => self.message_expiry = None,
            ("message_expiry", Value::Int(seconds)) if u32::try_from(*seconds).is_ok() => {
                self.message_expiry = u32::try_from(*seconds).ok();
            }
            ("message_expiry", _) => return Err("a whole number of seconds"),
            (_, Value::Map(members)) if members.len() <= USER_PROPERTIES_MAX => {
                for (name, value) in members.iter() {
                    self.set_user_property(name, value)?;
                }
            }
            _ => return Err("a map of at most 64 members"),
        }
        Ok(())
    }

    /// Replaces all values of this name. `null` removes them, and an array sets several.
    fn set_user_property(&mut self, name: &str, value: &Value) -> Result<(), &'static str> {
        let values = match value {
            Value::Undefined => return Ok(()),
            Value::Null => &[],
            Value::Array(items) if items.len() > USER_PROPERTIES_MAX => {
                return Err("limited to 64 values for each name");
            }
            Value::Array(items) => &items[..],
            one => std::slice::from_ref(one),
        };
        if is_reserved_property(name) {
            return Err("free of the reserved names schema-failure and original-topic");
        }
        self.user_properties.retain(|(other, _)| other != name);
        for value in values {
            let text = String::from_utf8(value.to_bytes().into_owned()).ok();
            let text = text.filter(|text| is_mqtt_string(text) && is_mqtt_string(name));
            self.user_properties.push((name.to_owned(), text.ok_or("printable text")?));
        }
        Ok(())
    }
}
