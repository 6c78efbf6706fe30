//! Parses a message from a request or batch line, with AWS IoT Core's parameter names. Pure.

use std::collections::BTreeMap;

use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::codec::{DecodeLimits, UserProperties, decode};
use broker_core::topic::{TopicError, TopicName};
use broker_core::types::{PacketId, ProtocolVersion, QoS};
use bytes::Bytes;
use percent_encoding::percent_decode;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::response::HttpOutcome;

/// The headers that carry properties.
pub(super) mod header {
    pub(crate) const CONTENT_TYPE: &str = "mqtt-content-type";
    pub(crate) const MESSAGE_EXPIRY: &str = "mqtt-message-expiry";
    pub(crate) const RESPONSE_TOPIC: &str = "mqtt-response-topic";
    pub(crate) const USER_PROPERTY: &str = "mqtt-user-property";
    pub(crate) const CORRELATION_DATA: &str = "x-amz-mqtt5-correlation-data";
    pub(crate) const FORMAT: &str = "x-amz-mqtt5-payload-format-indicator";
    pub(crate) const USER_PROPERTIES: &str = "x-amz-mqtt5-user-properties";
}

/// Maximum line size excluding the payload. Parsed properties use many times their length.
pub(super) const LINE_PROPERTY_BYTES_MAX: usize = 16 * 1024;

/// A message that is to be published.
#[derive(Debug, Clone, Default)]
pub(super) struct Message {
    pub(super) topic: String,
    pub(super) payload: Bytes,
    pub(super) response_topic: Option<String>,
    pub(super) correlation_data: Option<Vec<u8>>,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    pub(super) content_type: Option<String>,
    pub(super) expiry_seconds: Option<u32>,
    pub(super) is_utf8: bool,
    pub(super) user_properties: Vec<(String, String)>,
}

/// A line of a batch.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object with a topic")]
struct Line<'a> {
    topic: String,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    payload_base64: Option<String>,
    qos: Option<u8>,
    retain: Option<bool>,
    content_type: Option<String>,
    message_expiry: Option<u32>,
    response_topic: Option<String>,
    correlation_data: Option<String>,
    payload_format_indicator: Option<String>,
    #[serde(borrow)]
    user_properties: Option<&'a RawValue>,
}

impl Message {
    /// Applies a query parameter.
    pub(super) fn set_parameter(&mut self, name: &str, value: String) -> Result<(), HttpOutcome> {
        match (name, value.to_ascii_lowercase().as_str()) {
            ("qos", "0") => self.qos = QoS::AtMostOnce,
            ("qos", "1") => self.qos = QoS::AtLeastOnce,
            ("qos", _) => {
                return Err(HttpOutcome::bad_request(
                    "qos must be 0 or 1: an Idempotency-Key prevents duplicates",
                ));
            }
            ("retain", word) => {
                self.retain = word
                    .parse()
                    .map_err(|_| HttpOutcome::bad_request("retain must be true or false"))?;
            }
            ("messageExpiry", seconds) => {
                let bad =
                    |_| HttpOutcome::bad_request("the message expiry must be a number of seconds");
                self.expiry_seconds = Some(seconds.parse().map_err(bad)?);
            }
            ("contentType", _) => self.content_type = Some(value),
            ("responseTopic", _) => self.response_topic = Some(value),
            _ => {
                return Err(HttpOutcome::bad_request(format!(
                    "there is no parameter {name:?}: use qos, retain, contentType, messageExpiry, \
                     responseTopic or reply"
                )));
            }
        }
        Ok(())
    }

    /// Reads message properties from the request headers.
    pub(super) fn read_headers(&mut self, headers: &HeaderMap) -> Result<(), HttpOutcome> {
        // curl labels every body as a form by default.
        let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        self.content_type =
            kind.filter(|kind| *kind != "application/x-www-form-urlencoded").map(str::to_owned);
        // A retry must produce the same message regardless of header order.
        if let Some(list) = headers.get(header::USER_PROPERTIES) {
            self.add_user_properties(&from_base64(header::USER_PROPERTIES, list.as_bytes())?)?;
        }
        for (name, value) in headers {
            let (name, value) = (name.as_str(), value.as_bytes());
            match name {
                header::CONTENT_TYPE => {
                    self.set_parameter("contentType", unescape(name, value)?)?
                }
                header::MESSAGE_EXPIRY => {
                    self.set_parameter("messageExpiry", unescape(name, value)?)?
                }
                header::RESPONSE_TOPIC => {
                    self.set_parameter("responseTopic", unescape(name, value)?)?
                }
                header::CORRELATION_DATA => self.correlation_data = Some(from_base64(name, value)?),
                header::FORMAT => self.set_format(value)?,
                header::USER_PROPERTY => {
                    // Libraries join the lines of one header with commas.
                    for pair in value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii) {
                        let advice = "write Mqtt-User-Property: NAME=VALUE, with %2C for a comma";
                        let at = pair.iter().position(|byte| *byte == b'=');
                        let at = at.ok_or_else(|| HttpOutcome::bad_request(advice))?;
                        let pair = (unescape(name, &pair[..at])?, unescape(name, &pair[at + 1..])?);
                        self.user_properties.push(pair);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The message of a line, with this one's QoS and retain flag as defaults.
    pub(super) fn parse_line(&self, text: &[u8]) -> Result<Self, HttpOutcome> {
        let unreadable = |error: serde_json::Error| {
            let advice = "send one object per line (with curl, use --data-binary)";
            let why = error.to_string();
            HttpOutcome::bad_request(format!(
                "the line is not a valid JSON message: {why:.300}; {advice}"
            ))
        };
        let line: Line<'_> = serde_json::from_slice(text).map_err(unreadable)?;
        let payload = match (line.payload.map(RawValue::get), line.payload_base64) {
            (Some(_), Some(_)) => {
                return Err(HttpOutcome::bad_request("specify payload or payloadBase64, not both"));
            }
            (Some(json), None) if json.starts_with('"') => {
                serde_json::from_str::<String>(json).map_err(unreadable)?.into_bytes()
            }
            (json, None) => json.unwrap_or_default().into(),
            (None, Some(encoded)) => from_base64("payloadBase64", encoded.as_bytes())?,
        };
        let data = line.correlation_data.map(|it| from_base64("correlationData", it.as_bytes()));
        let mut message = Self {
            topic: line.topic,
            payload: payload.into(),
            qos: self.qos,
            retain: line.retain.unwrap_or(self.retain),
            content_type: line.content_type,
            expiry_seconds: line.message_expiry,
            response_topic: line.response_topic,
            correlation_data: data.transpose()?,
            ..Self::default()
        };
        if let Some(qos) = line.qos {
            message.set_parameter("qos", qos.to_string())?;
        }
        if let Some(format) = line.payload_format_indicator {
            message.set_format(format.as_bytes())?;
        }
        if let Some(list) = line.user_properties {
            message.add_user_properties(list.get().as_bytes())?;
        }
        Ok(message)
    }

    fn set_format(&mut self, word: &[u8]) -> Result<(), HttpOutcome> {
        self.is_utf8 = match word {
            b"UTF8_DATA" => true,
            b"UNSPECIFIED_BYTES" => false,
            _ => {
                return Err(HttpOutcome::bad_request(
                    "the payload format must be UTF8_DATA or UNSPECIFIED_BYTES",
                ));
            }
        };
        Ok(())
    }

    fn add_user_properties(&mut self, json: &[u8]) -> Result<(), HttpOutcome> {
        if json.len() > LINE_PROPERTY_BYTES_MAX {
            return Err(HttpOutcome::too_large(
                "the list of user properties",
                LINE_PROPERTY_BYTES_MAX,
            ));
        }
        let list: Vec<BTreeMap<String, String>> = serde_json::from_slice(json).map_err(|_| {
            HttpOutcome::bad_request(r#"write user properties as [{"NAME": "VALUE"}, ...]"#)
        })?;
        self.user_properties.extend(list.into_iter().flatten());
        Ok(())
    }

    /// Encodes a PUBLISH that the engine can decode, at QoS 1 so that it is acknowledged.
    pub(super) fn encode_publish(
        &self,
        id: PacketId,
        limits: &DecodeLimits,
    ) -> Result<Vec<u8>, HttpOutcome> {
        check_topic(&self.topic, limits.topic_levels_max)?;
        let pairs: Vec<_> = self.user_properties.iter().map(|(k, v)| (&**k, &**v)).collect();
        let publish = Publish {
            dup: false,
            qos: QoS::AtLeastOnce,
            retain: self.retain,
            topic: &self.topic,
            packet_id: Some(id),
            properties: PublishProperties {
                payload_is_utf8: self.is_utf8.then_some(true),
                message_expiry_seconds: self.expiry_seconds,
                response_topic: self.response_topic.as_deref(),
                correlation_data: self.correlation_data.as_deref(),
                user_properties: UserProperties::from_pairs(&pairs),
                content_type: self.content_type.as_deref(),
                ..PublishProperties::default()
            },
            payload: &self.payload,
        };
        let (mut packet, version) = (Vec::new(), ProtocolVersion::V5);
        publish
            .encode(version, &mut packet)
            .map_err(|error| HttpOutcome::bad_request(error.to_string()))?;
        if packet.len() > limits.packet_bytes_max {
            let what = "the message with its topic and properties";
            return Err(HttpOutcome::too_large(what, limits.packet_bytes_max));
        }
        decode(&packet, Some(version), limits)
            .map_err(|error| HttpOutcome::bad_request(error.to_string()))?;
        Ok(packet)
    }
}

pub(super) fn check_topic(topic: &str, levels_max: usize) -> Result<(), HttpOutcome> {
    TopicName::parse(topic, levels_max).map(drop).map_err(|error| match error {
        TopicError::WildcardInName => HttpOutcome::bad_request(
            "a topic name cannot contain the wildcards + or #: in a URL, write a space as %20",
        ),
        error => HttpOutcome::bad_request(format!("the topic {error}")),
    })
}

/// Decodes `%XX` once, leaving `+` unchanged.
pub(super) fn unescape(what: &str, text: &[u8]) -> Result<String, HttpOutcome> {
    let is_escape =
        |rest: &[u8]| rest.get(..2).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    if !text.split(|byte| *byte == b'%').skip(1).all(is_escape) {
        return Err(HttpOutcome::bad_request(format!(
            "{what} has a % without two hex digits: write it as %25"
        )));
    }
    let decoded = percent_decode(text).decode_utf8();
    decoded
        .map(String::from)
        .map_err(|_| HttpOutcome::bad_request(format!("{what} is not UTF-8: é is %C3%A9")))
}

pub(super) fn from_base64(what: &str, text: &[u8]) -> Result<Vec<u8>, HttpOutcome> {
    STANDARD.decode(text).map_err(|_| HttpOutcome::bad_request(format!("{what} must be base64")))
}
