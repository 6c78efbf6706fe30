//! Backup and restore logic, shared by Kubernetes and local mode. Pure.
//!
//! [`status`] schedules backups. [`Series`] names, selects and expires archives. [`restore`] plans
//! the restore of a new cluster, and [`Identities`] keeps its devices' credentials valid. [`job`]
//! builds the Kubernetes objects that do the work. [`pack_retention`] tracks the packs that archives share.

mod archive_retention;
mod ca_and_credentials;
mod failure;
mod identity_import;
pub mod job;
pub mod pack_retention;
pub mod restore;
pub mod status;

#[cfg(test)]
mod backup_test;

pub use archive_retention::{ArchiveSelector, ENCRYPTED_SUFFIX, Series};
pub use ca_and_credentials::Identities;
pub use failure::{Failure, Reason};
pub(crate) use identity_import::CLAIM_WITHIN;
pub use identity_import::{Claims, ExpectedUser, IdentityImport, placeholder_users};
