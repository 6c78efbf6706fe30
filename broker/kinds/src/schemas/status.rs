//! Reports the status of this broker's schemas.

use broker_admin_api::{IntegrationKind, IntegrationState, IntegrationStatus, QueueStatus};
use broker_cluster::feeds::Feeds;
use broker_cluster::raft::RaftGroup;
use broker_config::FailureAction;

use super::compiled::Entry;
use super::{ActiveSchemas, flagged_feed};
use crate::queue_consumer::queue_status;

impl ActiveSchemas {
    /// Lists schemas by name, each with only its latest failure to keep the report small. `only`
    /// selects one schema, with all its recent failures.
    pub(crate) fn status(
        &self,
        raft: &RaftGroup,
        feeds: &Feeds,
        only: Option<&str>,
    ) -> Vec<IntegrationStatus> {
        let compiled = self.0.borrow().clone();
        if compiled.entries.is_empty() {
            return Vec::new();
        }
        let enforced = raft.enforced_serial();
        let declared = feeds.specs();
        let queue_of = |feed: &str| queue_status(feeds, &declared, feed);
        let status = |entry: &Entry| {
            let name = entry.schema.name();
            let (mut tally, queue) =
                (compiled.stats.counters(entry.schema.spec()), queue_of(&flagged_feed(name)));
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

/// A schema is running once all publish paths enforce it and its flagged queue exists.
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
