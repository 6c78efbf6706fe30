//! Limits external users to a share of the password hashing threads.

use std::sync::Arc;

use broker_policy::{PasswordHash, VerificationCost};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::PasswordPool;

/// External users wait here, which keeps the pool's queue short for built-in users. Each waiter is
/// a connection, bounded by the connect timeout.
pub(super) struct HashLimiter {
    pool: Arc<PasswordPool>,
    permits: Semaphore,
}

impl HashLimiter {
    pub(super) fn new(pool: Arc<PasswordPool>) -> Self {
        Self { permits: Semaphore::new(2 * pool.threads()), pool }
    }

    /// Whether the password matches; `None` if the pool is full. `is_wrong` reports a recent
    /// failure.
    pub(super) async fn verify(
        &self,
        hash: &PasswordHash,
        password: &[u8],
        is_wrong: impl Fn() -> bool,
    ) -> Option<bool> {
        if hash.cost() == VerificationCost::Inline {
            return Some(hash.verify(password));
        }
        let known = || match self.pool.is_cached_match(hash, password) {
            true => Some(true),
            false => is_wrong().then_some(false),
        };
        if let Some(fits) = known() {
            return Some(fits);
        }
        let _turn = self.permits.acquire().await.ok()?;
        // Another client of the same user may have verified it meanwhile.
        if let Some(fits) = known() {
            return Some(fits);
        }
        self.pool.verify(hash.clone(), Zeroizing::new(password.to_vec())).ok()?.await.ok()
    }
}
