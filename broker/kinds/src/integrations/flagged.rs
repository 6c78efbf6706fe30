//! The messages that a schema has flagged. They are kept like dead letters.

use broker_admin_api::{
    DeadLettersTaken, FlaggedList, FlaggedMessage, FlaggedRequest, IntegrationKind, Payload,
};
use broker_config::FailureAction;
use broker_core::feed::{FeedError, FeedSpec, Queued, WhenFull};
use broker_core::gate::REVIEW_FEED_PREFIX;
use broker_records::Opaque;
use broker_schema::SchemaRecord;

use super::plan::Key;
use super::{Disposal, Integrations};

/// The newest flagged messages of each schema are kept, within both limits.
const MESSAGES_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 16 << 20;
/// How much of a payload a list shows.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// The name of the queue of a schema's flagged messages.
pub fn review_feed(schema: &str) -> String {
    format!("{REVIEW_FEED_PREFIX}{schema}")
}

/// The queue of a schema that flags messages.
pub(super) fn feed_of(record: &Opaque) -> Option<FeedSpec> {
    let SchemaRecord(spec) = record.read()?;
    (spec.on_failure.action == FailureAction::Flag).then(|| FeedSpec {
        name: review_feed(&spec.name),
        messages_max: MESSAGES_MAX,
        bytes_max: BYTES_MAX,
        when_full: WhenFull::DropOldest,
        ..FeedSpec::default()
    })
}

impl Integrations {
    /// Lists the oldest messages that a schema has flagged.
    pub async fn flagged(&self, request: &FlaggedRequest) -> Result<FlaggedList, FeedError> {
        let (key, total) = self.find_flagged(request);
        let messages = self.oldest(&key, request.limit, describe).await?;
        Ok(FlaggedList { total, messages })
    }

    /// Deletes flagged messages.
    pub async fn discard_flagged(
        &self,
        request: &FlaggedRequest,
    ) -> Result<DeadLettersTaken, FeedError> {
        let (key, total) = self.find_flagged(request);
        self.take(&key, request.limit.unwrap_or(total).min(total), Disposal::Discard).await
    }

    fn find_flagged(&self, request: &FlaggedRequest) -> (Key, u64) {
        let key = Key::new(IntegrationKind::Schema, &request.name);
        let total = self.site.feeds.lag(&key.dead_feed()).map_or(0, |lag| lag.messages);
        (key, total)
    }
}

fn describe(Queued { stamp, message, .. }: &Queued) -> FlaggedMessage {
    let payload = message.publish().map(|publish| publish.payload).unwrap_or_default();
    FlaggedMessage {
        id: stamp.id,
        at_ms: stamp.received_at.0.cast_signed(),
        topic: message.topic().to_owned(),
        client_id: stamp.client_id.clone(),
        reason: stamp.note.clone().unwrap_or_default(),
        payload: Payload::of(payload, PAYLOAD_BYTES_MAX),
    }
}
