//! The audit trail: record changes, administrative actions and rejected attempts. Pure.
//!
//! A broker proposes a [`PendingAuditEntry`]. The [`Trail`] numbers it and stores it until newer entries evict
//! it. The trail is replicated state, so its limits and erasure logic may change only with a
//! feature level.

mod note;
#[cfg(test)]
mod tests;
mod trail;

pub use note::{ERASED, Event, PendingAuditEntry, truncate};
pub use trail::{AuditEntry, Erasure, Trail, TrailChange};
