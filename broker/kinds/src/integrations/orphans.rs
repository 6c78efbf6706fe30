//! Configures and logs orphans, the data whose definitions were removed.

use broker_admin_api::Orphan;
use broker_core::state::{Operation, OrphanOperation};

use super::Integrations;

impl Integrations {
    /// The cluster's orphans, sorted by name.
    pub fn orphans(&self) -> Vec<Orphan> {
        self.env.raft.state().orphans(self.env.raft.now())
    }

    /// Makes this broker's retention period the cluster's. Returns whether it is in effect.
    pub(super) async fn set_orphan_retention(&self) -> bool {
        let (state, seconds) = (self.env.raft.state(), self.env.orphan_retention_seconds);
        if state.orphan_retention().is_some_and(|active| active != seconds) {
            let operation = Operation::Orphan(OrphanOperation::SetRetention(seconds));
            // The supervisor retries.
            let _ = self.streams().propose(&operation).await;
        }
        state.orphan_retention() == Some(seconds)
    }

    /// Logs the changes since the last call.
    pub(super) fn log_orphans(&self) {
        let state = self.env.raft.state();
        let names = state.unmeasured_orphans(self.env.raft.now()).into_iter().map(|it| it.name);
        if names.eq(self.logged_orphans.borrow().iter().map(|it| it.name.as_str())) {
            return;
        }
        let current = self.orphans();
        let before = self.logged_orphans.send_replace(current.clone());
        let lacks = |all: &[Orphan], one: &Orphan| {
            all.binary_search_by(|it| it.name.cmp(&one.name)).is_err()
        };
        for Orphan { name, messages, expires_at, .. } in
            current.iter().filter(|it| lacks(&before, it))
        {
            let deadline = jiff::Timestamp::from_second(*expires_at).unwrap_or_default();
            tracing::warn!(name, messages, %deadline, "data is orphaned: restore its definition");
        }
        for Orphan { name, messages, .. } in before.iter().filter(|it| lacks(&current, it)) {
            match state.stored_size(name) {
                // These can also be a new user's sessions, after a purge.
                Some((messages, _)) if name.starts_with("user/") => {
                    tracing::info!(name, messages, "sessions are no longer orphaned")
                }
                Some(_) => tracing::info!(name, messages, "adopted an orphan"),
                None => tracing::warn!(name, messages, "deleted an orphan"),
            }
        }
    }
}
