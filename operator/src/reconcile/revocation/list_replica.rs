//! The operator's in-memory replica of the brokers' revocation list. IO.

use std::sync::Arc;

use broker_revocation::{EXPIRY_GRACE_SECONDS, List, RevokeRequest, SHARD_COUNT};
use jiff::Timestamp;

use crate::broker_admin::{AdminError, BrokerAdmin, BrokerEndpoint};

/// The retry delay after a read that did not catch up with the leader.
const RETRY_SECONDS: i64 = 1;
/// The minimum interval between requests to prune expired entries.
const PRUNE_EVERY_SECONDS: i64 = 3_600;

/// Follows the list by the mark in the leader's status. An unchanged list costs no request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Follower {
    list: Arc<List>,
    /// Whether `list` has been synced at least once.
    is_synced: bool,
    /// Unix seconds, as are the others.
    retry_at: i64,
    /// When the earliest entry expires.
    prune_at: Option<i64>,
    pruned_at: i64,
}

impl Follower {
    /// The list; empty until it is read.
    pub(crate) const fn list(&self) -> &Arc<List> {
        &self.list
    }

    /// Whether the list is complete, so that it may be signed.
    pub(crate) const fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// Notes the leader's mark. Returns whether to [`sync`](Self::sync) now.
    pub(crate) fn is_due(&mut self, mark: u64, now: Timestamp) -> bool {
        let is_same = self.list.fingerprint() == mark;
        self.is_synced |= is_same;
        now.as_second() >= self.retry_at && (!is_same || self.must_prune(now.as_second()))
    }

    fn must_prune(&self, now: i64) -> bool {
        self.prune_at.is_some_and(|at| now > at.max(self.pruned_at + PRUNE_EVERY_SECONDS))
    }

    /// Prunes expired entries and fetches changes. On failure the old copy is kept.
    pub(crate) async fn sync(
        &mut self,
        admin: &dyn BrokerAdmin,
        broker: &BrokerEndpoint,
        mark: u64,
        now: Timestamp,
    ) {
        if let Err(error) = self.prune_and_fetch(admin, broker, now.as_second()).await {
            tracing::warn!(error = error.with_causes(), "cannot read the revocation list");
        }
        if self.list.fingerprint() != mark {
            self.retry_at = now.as_second() + RETRY_SECONDS;
        }
    }

    async fn prune_and_fetch(
        &mut self,
        admin: &dyn BrokerAdmin,
        broker: &BrokerEndpoint,
        now: i64,
    ) -> Result<(), AdminError> {
        if self.must_prune(now) {
            self.pruned_at = now;
            admin
                .revoke(broker, &RevokeRequest { certificates: Vec::new(), no_wait: true })
                .await?;
        }
        if let Some(list) = fetch_current_list(&self.list, admin, broker).await? {
            let first_end = list.entries().filter_map(|entry| entry.expires_at).min();
            self.prune_at = first_end.map(|end| end.saturating_add(EXPIRY_GRACE_SECONDS));
            (self.list, self.is_synced) = (Arc::new(list), true);
        }
        Ok(())
    }
}

/// Fetches the brokers' current list as a delta from `known`. `None` if it keeps changing.
///
/// # Errors
/// The broker is unreachable, or has no quorum.
pub(crate) async fn fetch_current_list(
    known: &List,
    admin: &dyn BrokerAdmin,
    broker: &BrokerEndpoint,
) -> Result<Option<List>, AdminError> {
    let mut list = known.clone();
    // Each response contains at least one shard.
    for _ in 0..=SHARD_COUNT {
        let changes = admin.revocations(broker, &list.query()).await?;
        if list.apply(changes) {
            return Ok(Some(list));
        }
    }
    Ok(None)
}
