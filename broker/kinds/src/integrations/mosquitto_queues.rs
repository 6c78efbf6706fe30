//! Imports the queued messages of Mosquitto's bridges into this broker's bridge queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_admin_api::IntegrationKind;
use broker_config::BridgeSpec;
use broker_core::feed::{FeedError, Publication, PublishOutcome, Stamp};
use broker_core::router::Message;

use super::Integrations;
use super::plan::{Definition, Key, feed_of};

/// Messages that are proposed together.
const BATCH_MESSAGES: usize = 1_024;

impl Integrations {
    /// Creates the bridge queues with these messages. Call it before the configuration is first
    /// applied, so that no newer message overtakes them.
    pub async fn import_queues(
        &self,
        bridges: &[BridgeSpec],
        queues: BTreeMap<String, Vec<Message>>,
    ) -> Result<(), FeedError> {
        if queues.is_empty() {
            return Ok(());
        }
        let key = |name: &str| Key::new(IntegrationKind::Bridge, name);
        let feed = |spec: &BridgeSpec| {
            feed_of(&key(&spec.name), &Definition::Bridge(Arc::new(spec.clone())))
        };
        let feeds = &self.env.feeds;
        feeds.declare(0, bridges.iter().filter_map(feed).collect()).await?;
        for (bridge, messages) in queues {
            let publication = |message: &Message| Publication {
                feed: Some(key(&bridge).feed()),
                stamp: Stamp {
                    feed: Some(key(&bridge).feed()),
                    ..Stamp::of(self.env.raft.now(), &bridge, None)
                },
                message: message.clone(),
            };
            let mut taken = 0;
            for batch in messages.chunks(BATCH_MESSAGES) {
                let batch: Vec<_> = batch.iter().map(publication).collect();
                let answers = feeds.publish(&batch).await?;
                taken += answers.iter().filter(|answer| **answer == PublishOutcome::Yes).count();
            }
            tracing::info!(bridge, messages = taken, "imported a Mosquitto bridge queue");
            if taken < messages.len() {
                let messages = messages.len() - taken;
                tracing::warn!(bridge, messages, "skipped messages that exceed the queue limit");
            }
        }
        Ok(())
    }
}
