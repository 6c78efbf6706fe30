//! The operator library: runs the logic of `operator-core` on Kubernetes or in local mode.

pub mod args;
mod background;
pub mod backup;
pub mod broker_admin;
pub mod capacity_plan;
mod cert_manager_user;
pub mod crd_upgrade;
pub mod ctl;
mod error_chain;
pub mod health;
mod http_client;
pub mod kubernetes;
pub mod local;
pub mod logging;
mod manifest_files;
pub mod metrics;
pub mod migrate;
mod os;
pub mod policy_sync;
mod random;
mod reconcile;
mod shell_quoting;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
