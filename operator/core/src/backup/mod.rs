//! Backup and restore logic, shared by Kubernetes and local mode. Pure.
//!
//! [`status`] schedules backups. [`Series`] names, selects and expires archives. [`restore`] plans
//! the restore of a new cluster, and [`Identities`] keeps its devices' credentials valid. [`job`]
//! builds the Kubernetes objects that do the work. [`catalogue`] tracks the packs that archives share.

mod archives;
pub mod catalogue;
mod failure;
mod identities;
mod identity_import;
pub mod job;
pub mod restore;
pub mod status;

#[cfg(test)]
mod backup_test;

pub use archives::{ArchiveSelector, ENCRYPTED_SUFFIX, Series};
pub use failure::{Failure, Reason};
pub use identities::Identities;
pub(crate) use identity_import::CLAIM_WITHIN;
pub use identity_import::{Claims, IdentityImport};
