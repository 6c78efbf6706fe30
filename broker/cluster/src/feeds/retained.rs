//! Queues the retained messages that match a feed's filters.

use std::ops::ControlFlow;
use std::time::Duration;

use broker_core::engine::CommitLevel;
use broker_core::feed::{EVENTS_PREFIX, FeedError};
use broker_core::retained::{RetainedSearch, RetainedSource as _};
use broker_core::router::Message;
use broker_core::state::MessageForm;
use broker_core::state::feeds::FeedOperation;
use broker_core::topic::matches;
use openraft::AsyncRuntime;

use super::{BATCH_BYTES, Feeds};
use crate::Environment;

/// Topics scanned per batch while holding the retained store's lock.
const STEP_TOPICS: usize = 1_024;

/// Interval between checks for free disk space.
const DISK_PAUSE: Duration = Duration::from_millis(500);

impl<E: Environment> Feeds<E> {
    /// Queues the retained messages of each new filter. An interrupted filter starts again.
    pub(super) async fn queue_newly_retained(&self, feed: &str) -> Result<(), FeedError> {
        let filters = self.store.feeds().new_filters(feed);
        for (position, filter) in filters.iter().enumerate() {
            self.queue_matches(feed, filter, &filters[..position]).await?;
            let done = FeedOperation::RetainedDone { feed, filter };
            self.propose(vec![done], CommitLevel::AppliedHere).await?;
        }
        Ok(())
    }

    /// Queues the retained messages of all filters.
    pub(super) async fn queue_retained(&self, feed: &str) -> Result<(), FeedError> {
        let spec = self.specs().into_iter().find(|spec| spec.name == feed);
        let filters = spec.ok_or(FeedError::Lost)?.filters;
        for (position, filter) in filters.iter().enumerate() {
            self.queue_matches(feed, filter, &filters[..position]).await?;
        }
        Ok(())
    }

    /// Queues the retained messages that match `filter` and none of the `earlier` ones.
    async fn queue_matches(
        &self,
        feed: &str,
        filter: &str,
        earlier: &[String],
    ) -> Result<(), FeedError> {
        let (mut search, mut bytes) = (RetainedSearch::Stopped { after: None }, 0);
        while let RetainedSearch::Stopped { after } = search {
            // One batch is allowed under disk pressure, so that most feeds can start draining.
            while bytes >= BATCH_BYTES && self.store.is_disk_low() {
                E::Runtime::sleep(DISK_PAUSE).await;
            }
            let mut found = Vec::new();
            search = self.find_retained(filter, after.as_deref(), &mut found);
            if self.checks_retained_source {
                let policy = self.raft.policy().borrow().policy.clone();
                found.retain(|message| !message.has_lost_permission(&policy));
            }
            found.retain(|message| {
                let topic = message.topic();
                !topic.starts_with(EVENTS_PREFIX)
                    && !earlier.iter().any(|filter| matches(filter, topic))
            });
            bytes += found.iter().map(Message::bytes).sum::<usize>();
            let forms = found.iter().map(MessageForm::of);
            let operations = forms.map(|message| FeedOperation::Retained { feed, message });
            let proposed = self.propose(operations.collect(), CommitLevel::AppliedHere);
            proposed.await?;
        }
        Ok(())
    }

    fn find_retained(
        &self,
        filter: &str,
        after: Option<&str>,
        into: &mut Vec<Message>,
    ) -> RetainedSearch {
        let (mut budget, mut bytes, now) = (STEP_TOPICS, 0, self.raft.now());
        self.raft.retained().for_each_match(filter, after, now, &mut budget, &mut |message| {
            if bytes >= BATCH_BYTES {
                return ControlFlow::Break(());
            }
            bytes += message.bytes();
            into.push(message.clone());
            ControlFlow::Continue(())
        })
    }
}
