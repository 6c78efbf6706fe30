//! Converts messages between the engine's and the SQL evaluator's representations.

use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::router::Message;
use broker_core::types::Millis;
use broker_core::validation::ValidationInput;
use broker_schema::OwnedMessage;
use broker_sql::Properties;

use crate::ValidatorContext;

/// Builds a transformation's input. `user` contains the User Properties.
pub(crate) fn to_sql_message<'a>(
    arrival: &ValidationInput<'a>,
    user: &'a [(&'a str, &'a str)],
    site: &'a ValidatorContext,
) -> broker_sql::Message<'a> {
    let Publish { topic, payload, qos, retain, properties, .. } = *arrival.publish;
    broker_sql::Message {
        // Message IDs are assigned only in feeds.
        id: 0,
        is_replay: false,
        topic,
        payload,
        qos: qos.as_u8(),
        retain,
        client_id: arrival.client_id,
        username: arrival.username,
        peer: arrival.address,
        received_ms: arrival.date.0.cast_signed(),
        node: &site.node,
        node_id: site.node_id,
        properties: Properties {
            user,
            content_type: properties.content_type,
            response_topic: properties.response_topic,
            correlation_data: properties.correlation_data,
            message_expiry: properties.message_expiry_seconds,
            payload_format: properties.payload_is_utf8.map(u8::from),
        },
    }
}

/// Converts a schema's output to an engine message; `None` if it cannot be encoded as a packet.
pub(crate) fn into_message(made: &OwnedMessage, arrival: &ValidationInput<'_>) -> Option<Message> {
    let user = made.user_pairs();
    let publish = Publish {
        retain: made.retain,
        topic: &made.topic,
        properties: PublishProperties {
            payload_is_utf8: made.payload_format.map(|format| format == 1),
            response_topic: made.response_topic.as_deref(),
            correlation_data: made.correlation_data.as_deref(),
            user_properties: UserProperties::from_pairs(&user),
            content_type: made.content_type.as_deref(),
            ..PublishProperties::default()
        },
        payload: &made.payload,
        ..*arrival.publish
    };
    let expires_at = made.message_expiry.map(|seconds| arrival.now.plus_seconds(seconds));
    Message::new(&publish, expires_at.unwrap_or(Millis::NEVER)).ok()
}
