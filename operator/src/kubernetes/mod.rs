//! The Kubernetes platform: controllers, server-side apply, leader election. IO.

mod apply;
mod backoff;
pub(crate) mod backup;
mod cache;
mod cert_manager;
mod clock;
mod cluster;
mod connect;
mod dirty;
mod ending;
mod entry;
mod error;
mod events;
mod fleet;
mod kind_caches;
pub mod lease;
mod monitoring;
mod rights;
mod run;
mod scope;
mod secrets;
mod signer;
mod status_writer;
mod watch;

pub use apply::APPLIED_ANNOTATION;
pub use clock::Clock;
pub(crate) use cluster::data_of;
pub(crate) use cluster::observe::failure as pod_failure;
pub use connect::{Clients, clients};
pub use entry::main;
pub use error::Error;
pub use fleet::Fleet;
pub use run::{Options, Process, run, run_scope};
pub use scope::{AdminFactory, Settings};
pub use status_writer::StatusWriter;
