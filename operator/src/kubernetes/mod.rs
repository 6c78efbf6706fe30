//! The Kubernetes platform: controllers, server-side apply, leader election. IO.

mod apply;
mod backoff;
mod cache;
mod cluster;
mod connect;
mod dirty;
mod ending;
mod entry;
mod error;
mod events;
pub mod lease;
mod rights;
mod run;
mod scope;
mod secrets;

pub use apply::APPLIED_ANNOTATION;
pub use connect::{Clients, clients};
pub use entry::main;
pub use error::Error;
pub use run::{Options, Process, run, run_scope};
pub use scope::{AdminFactory, Settings};
