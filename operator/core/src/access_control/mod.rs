//! Reconciles a cluster's users and ACLs, on Kubernetes and in local mode. Pure.
//!
//! The [`Driver`] is the state machine. A platform stores objects, credentials and statuses, and
//! repeats these steps:
//!
//! 1. [`Driver::compile`], if an object or a credential has changed, and [`Driver::compile_integrations`].
//! 2. [`Driver::observe`], with the polled [`BrokerStatuses`].
//! 3. Unless [`Driver::delays_first_push`], [`Driver::records_to_push`] returns the records to send.
//!    [`Driver::on_pushed`] or [`Driver::on_push_failed`] records the result.
//! 4. [`Driver::report`] returns the statuses to write.

mod broker_statuses;
mod object_statuses;
mod retry;
mod revoked;
mod sync_state_machine;
#[cfg(test)]
mod sync_state_machine_test;

pub use broker_statuses::{BrokerStatuses, Coverage, SyncState, is_serving};
pub use object_statuses::Report;
pub use retry::{FailureKind, PushFailure, RetrySchedule};
pub use revoked::ListSource;
pub use sync_state_machine::Driver;
