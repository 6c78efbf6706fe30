//! Backup and restore logic, shared by Kubernetes and local mode. Pure.
//!
//! [`status`] schedules backups. [`Series`] names, selects and expires archives. [`founding`] plans
//! the restore of a new cluster, and [`Identities`] keeps its devices' credentials valid. [`job`]
//! builds the Kubernetes objects that do the work.

mod failure;
pub mod founding;
mod handover;
mod identities;
pub mod job;
mod series;
pub mod status;

#[cfg(test)]
mod backup_test;

pub use failure::{Failure, Reason};
pub(crate) use handover::CLAIM_WITHIN;
pub use handover::{Claims, Handover};
pub use identities::Identities;
pub use series::{At, ENCRYPTED_SUFFIX, Series};
