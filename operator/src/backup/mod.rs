//! Archives on their way between brokers and destinations. IO.
//!
//! `tasks` does the work. Kubernetes runs it in a Job ([`job`]), laptop mode in the operator's
//! process, and [`manual`] for a file. The state is streamed and never held in memory.

pub(crate) mod archive;
mod encryption;
mod folder;
mod https;
pub mod job;
pub mod keys;
pub mod manual;
mod role;
mod s3;
pub(crate) mod store;
pub(crate) mod tasks;

#[cfg(test)]
mod encryption_test;
#[cfg(test)]
mod role_test;

use bytes::Bytes;
use futures::stream::BoxStream;
use operator_core::backup::Failure;

/// The bytes of an archive. An error ends them.
type Pieces = BoxStream<'static, Result<Bytes, Failure>>;
