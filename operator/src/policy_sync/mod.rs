//! The IO between the [rights driver](operator_core::rights) and the brokers, for both platforms.
//!
//! [`PolicySync`] compares digests and sends only the records that differ. It remembers the brokers' last policy, so the usual
//! edit is one request. After a restart it reads the digests again. [`survey()`] asks the brokers how far they are.

mod owners;
mod push;
#[cfg(test)]
mod push_test;
mod survey;

pub use push::{PolicySync, Pushed, SyncError, recall_access};
pub use survey::{survey, wait_until_enforced};

/// The time for the rights driver. It comes from the runtime's clock, which tests can pause.
pub(crate) fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}
