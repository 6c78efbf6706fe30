//! The lease, renewed by the hub, under which a worker processes client packets.
//!
//! After a process freeze, all threads resume together. A worker checks the lease itself, so that
//! it does not use a stale access policy before the hub notices.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::types::Millis;

/// Set by the hub and read by a worker. Initially it never expires.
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
    pub fn is_expired(&self, now: Millis) -> bool {
        now.0 >= self.0.load(Ordering::Acquire)
    }
}
