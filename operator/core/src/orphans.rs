//! Decides when to report data whose definition was removed. Pure.

use std::collections::BTreeSet;

use broker_admin_api::{Orphan, Role};
use jiff::Timestamp;

use crate::rollout::Observed;

/// The orphans of one cluster that this process has reported.
#[derive(Debug, Default)]
pub struct ReportedOrphans(BTreeSet<String>);

impl ReportedOrphans {
    /// Returns a message for each new orphan. Only the leader counts, because followers may lag.
    pub fn update(&mut self, brokers: &[Observed]) -> Vec<String> {
        let mut statuses = brokers.iter().flat_map(|broker| &broker.status);
        let Some(leader) = statuses.find(|it| it.raft.role == Role::Leader) else {
            return Vec::new();
        };
        let names = leader.orphans.iter().map(|orphan| orphan.name.clone()).collect();
        let before = std::mem::replace(&mut self.0, names);
        leader.orphans.iter().filter(|it| !before.contains(&it.name)).map(message).collect()
    }
}

fn message(Orphan { name, messages, expires_at, .. }: &Orphan) -> String {
    let deadline = Timestamp::from_second(*expires_at).unwrap_or(Timestamp::MAX);
    format!(
        "{name} is orphaned (messages: {messages}) and will be deleted at {deadline}: restore its \
         definition to keep it"
    )
}
