//! Lists and discards messages flagged by a schema, which are stored like dead letters.

use broker_admin_api::{
    DeadLettersTaken, FlaggedList, FlaggedMessage, FlaggedRequest, IntegrationKind, Payload,
};
use broker_core::feed::{FeedError, Queued};
use broker_process::wall_clock;

use super::plan::Key;
use super::{Disposal, Integrations};

/// Maximum payload bytes shown in a list.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

impl Integrations {
    /// Lists the oldest messages that a schema has flagged.
    pub async fn list_flagged(&self, request: &FlaggedRequest) -> Result<FlaggedList, FeedError> {
        let (key, total) = self.find_flagged(request);
        let messages = self.read_oldest(&key, request.limit, describe).await?;
        Ok(FlaggedList { total, messages })
    }

    /// Deletes flagged messages.
    pub async fn discard_flagged(
        &self,
        request: &FlaggedRequest,
    ) -> Result<DeadLettersTaken, FeedError> {
        let (key, total) = self.find_flagged(request);
        self.consume_oldest(&key, request.limit.unwrap_or(total).min(total), Disposal::Discard)
            .await
    }

    fn find_flagged(&self, request: &FlaggedRequest) -> (Key, u64) {
        let key = Key::new(IntegrationKind::Schema, &request.name);
        let total = self.env.feeds.lag(&key.dead_letter_feed()).map_or(0, |lag| lag.messages);
        (key, total)
    }
}

fn describe(Queued { stamp, message, .. }: &Queued) -> FlaggedMessage {
    let payload = message.as_publish().map(|publish| publish.payload).unwrap_or_default();
    FlaggedMessage {
        id: stamp.id,
        at_ms: wall_clock::to_unix_ms(stamp.received_at.0).cast_signed(),
        topic: message.topic().to_owned(),
        client_id: stamp.client_id.clone(),
        reason: stamp.note.clone().unwrap_or_default(),
        payload: Payload::of(payload, PAYLOAD_BYTES_MAX),
    }
}
