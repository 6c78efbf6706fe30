//! What this broker tells of its schemas.

use broker_admin_api::{IntegrationKind, IntegrationState, IntegrationStatus, QueueStatus};
use broker_cluster::feeds::Feeds;
use broker_cluster::meta::MetaGroup;
use broker_config::FailureAction;
use broker_core::cluster_state::Feature;

use super::compiled::Entry;
use super::{InForce, review_feed};
use crate::queues::queue_status;

impl InForce {
    /// Ordered by name. With `only`, it is that schema with all its last failures. Otherwise each
    /// has only the newest one, so that the report stays small.
    pub(crate) fn status(
        &self,
        meta: &MetaGroup,
        feeds: &Feeds,
        only: Option<&str>,
    ) -> Vec<IntegrationStatus> {
        let compiled = self.0.borrow().clone();
        if compiled.entries.is_empty() {
            return Vec::new();
        }
        // Below that level the replicated state publishes its wills and delayed messages unchecked.
        let has_verdicts = meta.state().has_feature(Feature::Verdicts);
        let enforced = meta.enforced_serial().filter(|_| has_verdicts);
        let declared = feeds.specs();
        let queue_of = |feed: &str| queue_status(feeds, &declared, feed);
        let status = |entry: &Entry| {
            let name = entry.schema.name();
            let (mut tally, queue) =
                (compiled.tallies.of(entry.schema.spec()), queue_of(&review_feed(name)));
            if only.is_none() {
                tally.last_failures.truncate(1);
            }
            IntegrationStatus {
                kind: IntegrationKind::Schema,
                name: name.to_owned(),
                version: entry.version.clone(),
                state: state(entry, enforced, queue),
                problem: entry.problem.clone(),
                queue,
                schema: Some(tally),
                ..IntegrationStatus::default()
            }
        };
        let is_asked = |entry: &&Entry| only.is_none_or(|name| entry.schema.name() == name);
        compiled.entries.iter().filter(is_asked).map(status).collect()
    }
}

/// A schema runs once every entry checks it, and flagged messages have their queue.
fn state(entry: &Entry, enforced: Option<u64>, queue: Option<QueueStatus>) -> IntegrationState {
    let flags = entry.schema.spec().on_failure.action == FailureAction::Flag;
    match entry.problem {
        Some(_) => IntegrationState::Failed,
        None if enforced < Some(entry.since) || flags && queue.is_none() => {
            IntegrationState::Starting
        }
        None => IntegrationState::Running,
    }
}
