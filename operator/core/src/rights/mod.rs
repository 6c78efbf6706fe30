//! Takes a cluster's users and rules from an edit to `Ready`, on Kubernetes and on the local platform. Pure.
//!
//! The [`Driver`] holds the state and decides. A platform stores objects, credentials and statuses, and repeats these steps:
//!
//! 1. [`Driver::compile`], if an object or a credential has changed, and [`Driver::integrate`].
//! 2. [`Driver::observe`], with a [`Survey`] of the brokers.
//! 3. [`Driver::due`] gives the records to send; [`Driver::pushed`] or [`Driver::push_failed`] takes the result.
//! 4. [`Driver::report`] gives the statuses to write.

mod driver;
#[cfg(test)]
mod driver_test;
mod report;
mod retry;
mod revoked;
mod survey;

pub use driver::{Driver, Obstacle, Standing};
pub use report::Report;
pub use retry::{FailureKind, PushFailure, RetrySchedule};
pub use revoked::ListSource;
pub use survey::{Coverage, Survey, is_serving};
