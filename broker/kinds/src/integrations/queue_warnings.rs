//! Logs warnings for queues that are nearly full or drop messages.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker_admin_api::QueueStatus;
use broker_core::validation::REVIEW_FEED_PREFIX;

use super::Integrations;

/// The minimum interval between drop warnings for one queue.
const INTERVAL: Duration = Duration::from_secs(30);

/// The warnings already logged for each feed.
#[derive(Default)]
pub(super) struct Warnings(BTreeMap<String, Logged>);

#[derive(Default)]
struct Logged {
    is_filling: bool,
    dropped: u64,
    dropped_at: Option<Instant>,
}

impl Warnings {
    pub(super) fn log(&mut self, integrations: &Integrations) {
        let (declared, mut before) = (integrations.env.feeds.specs(), std::mem::take(&mut self.0));
        // A schema keeps only its newest flagged messages, and they were delivered.
        let names = declared.iter().map(|feed| &feed.name);
        for queue in names.filter(|name| !name.starts_with(REVIEW_FEED_PREFIX)) {
            let QueueStatus { messages, bytes, messages_max, bytes_max, dropped, .. } =
                super::queue_status(&integrations.env.feeds, &declared, queue).unwrap_or_default();
            let mut told = before.remove(queue).unwrap_or(Logged { dropped, ..Logged::default() });
            let percent =
                (messages * 100 / messages_max.max(1)).max(bytes * 100 / bytes_max.max(1));
            if percent >= 80 && !told.is_filling {
                tracing::warn!(queue, percent, "a queue is nearly full");
            }
            told.is_filling = percent >= if told.is_filling { 50 } else { 80 };
            if dropped > told.dropped && told.dropped_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
                tracing::warn!(
                    queue,
                    dropped = dropped - told.dropped,
                    "a full queue has dropped messages"
                );
                (told.dropped, told.dropped_at) = (dropped, Some(Instant::now()));
            }
            self.0.insert(queue.clone(), told);
        }
    }
}
