//! The operator library: runs the logic of `operator-core` on Kubernetes or in local mode.

pub mod args;
pub mod backup;
mod beside;
pub mod broker_admin;
pub mod ctl;
mod error_chain;
pub mod health;
mod http_client;
pub mod kubernetes;
pub mod local;
mod manifest_files;
pub mod metrics;
pub mod migrate;
mod ordered_certificate;
mod pass;
pub mod plan;
pub mod policy_sync;
mod random;
mod shell;
pub mod telemetry;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
