//! Gives outside users a share of the password threads.

use std::sync::Arc;

use broker_policy::{PasswordHash, VerificationCost};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::PasswordPool;

/// Outside users wait here, so that the pool's queue stays short for the broker's own users. Each
/// waiter is a connection, and leaves at the connect time-out.
pub(super) struct Hashes {
    pool: Arc<PasswordPool>,
    turns: Semaphore,
}

impl Hashes {
    pub(super) fn new(pool: Arc<PasswordPool>) -> Self {
        Self { turns: Semaphore::new(2 * pool.threads()), pool }
    }

    /// Whether the password fits; `None`: the pool is full. `is_wrong` says whether it has failed lately.
    pub(super) async fn verify(
        &self,
        hash: &PasswordHash,
        password: &[u8],
        is_wrong: impl Fn() -> bool,
    ) -> Option<bool> {
        if hash.cost() == VerificationCost::Inline {
            return Some(hash.verify(password));
        }
        let known = || match self.pool.remembers(hash, password) {
            true => Some(true),
            false => is_wrong().then_some(false),
        };
        if let Some(fits) = known() {
            return Some(fits);
        }
        let _turn = self.turns.acquire().await.ok()?;
        // Another client of the same user may have had its turn meanwhile.
        if let Some(fits) = known() {
            return Some(fits);
        }
        self.pool.verify(hash.clone(), Zeroizing::new(password.to_vec())).ok()?.await.ok()
    }
}
