//! Converts messages and topics between API types and broker types. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{MessageContent, MessageProperty, MessageSummary, Payload, contains_term};
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::router::Message;
use broker_core::topic::{LEVELS_MAX, TopicFilter, TopicName};
use broker_core::types::{Millis, QoS};
use broker_process::wall_clock;

use super::{ApiError, invalid};

/// Maximum payload size in a response.
const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Maximum number of User Properties in a response.
const PROPERTIES_MAX: usize = 1_000;

pub(crate) fn summary(message: &Message) -> MessageSummary {
    let expires_at = Some(message.expires_at()).filter(|at| *at != Millis::NEVER);
    MessageSummary {
        topic: message.topic().to_owned(),
        qos: message.qos().as_u8(),
        retain: message.retain(),
        payload_bytes: message.as_publish().map_or(0, |publish| publish.payload.len() as u64),
        expires_at: expires_at.map(|at| (wall_clock::to_unix_ms(at.0) / 1_000).cast_signed()),
    }
}

pub(crate) fn content(message: &Message) -> Option<MessageContent> {
    let Publish { payload, properties, .. } = message.as_publish()?;
    let shown = |bytes| Payload::of(bytes, PAYLOAD_BYTES_MAX);
    Some(MessageContent {
        summary: summary(message),
        payload: shown(payload),
        content_type: properties.content_type.map(str::to_owned),
        response_topic: properties.response_topic.map(str::to_owned),
        correlation_data: properties.correlation_data.map(shown),
        user_properties: user_properties(&properties),
    })
}

pub(crate) fn user_properties(properties: &PublishProperties<'_>) -> Vec<MessageProperty> {
    let pairs = properties.user_properties.iter().take(PROPERTIES_MAX);
    let property = |(name, value): (&str, &str)| MessageProperty {
        name: name.to_owned(),
        value: value.to_owned(),
    };
    pairs.map(property).collect()
}

/// A PUBLISH without properties.
pub(super) fn plain_publish<'a>(
    topic: &'a str,
    qos: QoS,
    retain: bool,
    payload: &'a [u8],
) -> Publish<'a> {
    let properties = PublishProperties::default();
    Publish { dup: false, qos, retain, topic, packet_id: None, properties, payload }
}

pub(super) fn decode_payload(base64: &str) -> Result<Vec<u8>, ApiError> {
    STANDARD.decode(base64).map_err(|error| invalid(format!("payload_base64 is invalid: {error}")))
}

pub(super) fn parse_qos(number: u8) -> Result<QoS, ApiError> {
    QoS::from_u8(number).ok_or_else(|| invalid(format!("qos {number}: must be 0, 1 or 2")))
}

pub(super) fn check_topic(field: &str, topic: Option<&str>) -> Result<(), ApiError> {
    let problem = topic.and_then(|topic| TopicName::parse(topic, LEVELS_MAX).err());
    problem.map_or(Ok(()), |problem| Err(invalid(format!("the {field} is invalid: {problem}"))))
}

pub(crate) fn check_filter(filter: Option<&str>) -> Result<(), ApiError> {
    let problem = filter.and_then(|filter| TopicFilter::parse(filter, LEVELS_MAX).err());
    problem.map_or(Ok(()), |problem| Err(invalid(format!("the filter is invalid: {problem}"))))
}

/// Whether any of the texts contains the search term.
pub(super) fn matches_search(search: Option<&str>, texts: &[&str]) -> bool {
    search.is_none_or(|part| texts.iter().any(|text| contains_term(text, part)))
}
