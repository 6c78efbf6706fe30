//! Reports the status of this broker's extensions.

use broker_admin_api::{ExtensionTally, IntegrationKind, IntegrationState, IntegrationStatus};
use broker_cluster::raft::RaftGroup;
use broker_core::feed::EXTENSION_DEAD_PREFIX;
use broker_extension::Hook;

use super::ActiveExtensions;
use super::loader::Entry;
use crate::queue_consumer::queue_status;

impl ActiveExtensions {
    /// Lists extensions in execution order. `only` selects one, and includes its log.
    pub(crate) fn status(&self, raft: &RaftGroup, only: Option<&str>) -> Vec<IntegrationStatus> {
        let loaded = self.current();
        let is_asked = |entry: &&Entry| only.is_none_or(|name| entry.name == name);
        let mut entries: Vec<_> = loaded.entries.iter().filter(is_asked).collect();
        entries.sort_by_key(|it| it.running.as_ref().map(|it| it.extension.setup.spec.order));
        entries
            .into_iter()
            .map(|entry| status(entry, raft.enforced_serial(), only.is_some()))
            .collect()
    }
}

fn status(entry: &Entry, enforced: Option<u64>, with_log: bool) -> IntegrationStatus {
    let extension = entry.running.as_ref().map(|running| &running.extension);
    let tally = ExtensionTally {
        digest: extension.and_then(|it| Some(it.program.as_ref()?.1.clone())).unwrap_or_default(),
        hooks: extension.map(|it| it.hooks.names()).unwrap_or_default(),
        ..entry.shared_state.stats(with_log)
    };
    let last_error = entry.shared_state.last_error();
    let pause = last_error.as_ref().filter(|_| tally.is_paused);
    let pause = pause.map(|error| format!("paused after repeated failures: {}", error.message));
    let problem = entry.problem.clone().or(pause);
    let queue = extension.and_then(|it| {
        let feeds = &it.platform.env.feeds;
        queue_status(feeds, &feeds.specs(), &it.provider_name())
    });
    let lacks_queue = queue.is_none() && extension.is_some_and(|it| it.has_hook(Hook::Event));
    let state = match (extension, &problem) {
        (Some(_), Some(_)) => IntegrationState::Failed,
        (Some(_), None) if enforced >= Some(entry.since) && !lacks_queue => {
            IntegrationState::Running
        }
        _ => IntegrationState::Starting,
    };
    let dead_letters = extension.and_then(|it| {
        let feeds = &it.platform.env.feeds;
        queue_status(feeds, &feeds.specs(), &format!("{EXTENSION_DEAD_PREFIX}{}", it.name()))
    });
    IntegrationStatus {
        dead_letters,
        kind: IntegrationKind::Extension,
        name: entry.name.clone(),
        version: entry.version.clone(),
        state,
        problem,
        last_error,
        queue,
        extension: Some(tally),
        ..IntegrationStatus::default()
    }
}
