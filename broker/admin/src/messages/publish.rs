//! Publishes a message from the admin API through the Raft log, as rules do.

use axum::Json;
use broker_admin_api::{PublishAnswer, PublishRequest, Reason};
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::engine::AdmissionError;
use broker_core::feed::{FeedError, Publication, PublishOutcome, Stamp};
use broker_core::router::Message;
use broker_records::audit::truncate;

use super::convert::{check_topic, decode_payload, parse_qos, plain_publish};
use super::{AdminContext, ApiError, audit, invalid};
use crate::route_definition::{Answer, Call};
use crate::worker_queries::{any_worker, command};

/// The Client Identifier that rules see.
const PUBLISHER: &str = "$console";

pub(super) async fn publish(
    Call(context, actor, request): Call<PublishRequest>,
) -> Answer<PublishAnswer> {
    let message = admit(&context, request).await?;
    // Rules may use the reserved disk space, because they drain their queues.
    let is_deletion =
        message.retain() && message.as_publish().is_some_and(|it| it.payload.is_empty());
    if context.raft.state().is_disk_low() && !is_deletion {
        return Err(to_api_error(FeedError::DiskFull));
    }
    let kind = if message.retain() { "retained message" } else { "message" };
    audit(&actor, format!("published a {kind} to {}", truncate(message.topic())));
    let stamp = Stamp::of(context.raft.now(), PUBLISHER, None);
    let publication = Publication { feed: None, stamp, message };
    match &context.kinds.integrations.publish(publication).await.map_err(to_api_error)?[..] {
        [PublishOutcome::Yes] => Ok(Json(PublishAnswer { warning: None })),
        [PublishOutcome::Marked(reason)] => {
            let warning = format!("the message is diverted or flagged by the {}", reason.reveal());
            Ok(Json(PublishAnswer { warning: Some(warning) }))
        }
        [PublishOutcome::Refused(reason)] => {
            Err(invalid(format!("the message is refused by the {}", reason.reveal())))
        }
        [PublishOutcome::StreamFull] => {
            Err(invalid(format!("the message is refused by the {}", PublishOutcome::STREAM_FULL)))
        }
        [PublishOutcome::Full] => {
            let warning = "the retained message limit is reached, or the queues of all matching \
                durable sessions are full";
            Ok(Json(PublishAnswer { warning: Some(warning.to_owned()) }))
        }
        [PublishOutcome::Retry(reason)] => {
            Err(ApiError::new(Reason::Unavailable, format!("{reason}: try again")))
        }
        [PublishOutcome::QueueFull] => Err(to_api_error(FeedError::QueueFull)),
        _ => Err(ApiError::new(Reason::PayloadTooLarge, "the message is too large: send less")),
    }
}

async fn admit(context: &AdminContext, request: PublishRequest) -> Result<Message, ApiError> {
    let (qos, payload) = (parse_qos(request.qos)?, decode_payload(&request.payload_base64)?);
    check_topic("response topic", request.response_topic.as_deref())?;
    let texts = request.user_properties.iter().flat_map(|pair| [&pair.name, &pair.value]);
    if texts.chain(&request.content_type).any(|text| text.contains('\0')) {
        return Err(invalid("a property must not contain NUL"));
    }
    let admitted = command(any_worker(context)?, move |engine, now, _| {
        let pairs = request.user_properties.iter().map(|pair| (&*pair.name, &*pair.value));
        let pairs: Vec<_> = pairs.collect();
        let properties = PublishProperties {
            user_properties: UserProperties::from_pairs(&pairs),
            content_type: request.content_type.as_deref(),
            response_topic: request.response_topic.as_deref(),
            message_expiry_seconds: request.expiry_seconds,
            ..PublishProperties::default()
        };
        let publish = plain_publish(&request.topic, qos, request.retain, &payload);
        engine.admit_admin_publish(now, &Publish { properties, ..publish })
    });
    admitted.await?.map_err(|obstacle| match obstacle {
        AdmissionError::PacketTooLarge { .. } | AdmissionError::PayloadTooLarge => {
            ApiError::new(Reason::PayloadTooLarge, obstacle.to_string())
        }
        _ => invalid(obstacle.to_string()),
    })
}

fn to_api_error(error: FeedError) -> ApiError {
    match error {
        FeedError::Unavailable => ApiError::new(
            Reason::Unavailable,
            format!("{error}; the message may still be published"),
        ),
        _ => ApiError::new(Reason::Unavailable, error.to_string()),
    }
}
