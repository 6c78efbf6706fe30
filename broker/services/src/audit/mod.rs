//! Audit logging: aggregates rejected attempts, and appends entries to the audit trail.
//!
//! The trail itself is replicated state ([`broker_records::audit`]). `aggregate` is pure.

mod aggregate;
mod task;

pub use aggregate::{Attempt, Refused};
pub use task::{erase, log_unstored, record_action, record_read, record_rejection, run};
