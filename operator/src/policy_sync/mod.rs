//! Syncs the [access control driver](operator_core::access_control)'s policy to brokers, on both platforms.
//!
//! [`PolicySync`] compares digests and sends only changed records. It caches the brokers' last
//! policy, so a typical edit is one request. After a restart it reads the digests again.
//! `status_poll` polls the brokers' enforcement status.

mod owners;
mod push;
#[cfg(test)]
mod push_test;
mod status_poll;

pub use push::{PolicySync, Pushed, SyncError, fetch_access_records};
pub use status_poll::{poll_statuses, wait_until_enforced};

/// The time for the access control driver, from the runtime's clock, which tests can pause.
pub(crate) fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}
