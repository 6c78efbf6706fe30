//! How long a worker may take clients' packets without a word from the hub.
//!
//! After a freeze of the process all threads wake at once. A worker would act on old rights before the
//! hub has noticed, so it looks at the time itself.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::types::Millis;

/// Set by the hub and read by a worker. It starts without an end.
#[derive(Debug)]
pub struct Lease(AtomicU64);

impl Default for Lease {
    fn default() -> Self {
        Self(AtomicU64::new(Millis::NEVER.0))
    }
}

impl Lease {
    /// Lets the worker serve until this time.
    pub fn set_end(&self, end: Millis) {
        self.0.store(end.0, Ordering::Release);
    }

    /// Whether the worker must stop serving.
    pub fn is_over(&self, now: Millis) -> bool {
        now.0 >= self.0.load(Ordering::Acquire)
    }
}
