//! Backup and restore: transfers archives between brokers and storage. IO.
//!
//! `tasks` does the work: in a Job on Kubernetes ([`job`]), in-process in local mode, and through
//! [`manual`] for a file. The state is streamed and never held in memory.

pub(crate) mod archive;
mod directory;
mod encryption;
mod iam_role;
mod incremental;
pub mod job;
pub mod keys;
pub mod manual;
mod packs;
mod s3;
mod s3_http_retry;
mod s3_transport;
pub(crate) mod store;
pub(crate) mod tasks;

#[cfg(test)]
mod encryption_test;
#[cfg(test)]
mod iam_role_test;
#[cfg(test)]
mod incremental_test;
#[cfg(test)]
mod memory_store;
#[cfg(test)]
mod s3_test;

use bytes::Bytes;
use futures::stream::BoxStream;
use operator_core::backup::Failure;

/// An archive as a byte stream, which ends at the first error.
type ByteStream = BoxStream<'static, Result<Bytes, Failure>>;
