//! The operator's two platforms, Kubernetes and `local`, around the decisions of `operator-core`.

pub mod args;
pub mod backup;
pub mod broker_admin;
pub mod ctl;
mod error_chain;
mod given_certificates;
pub mod health;
mod inventory;
pub mod kubernetes;
pub mod local;
mod membership_change;
pub mod metrics;
pub mod migrate;
mod ordered_certificate;
pub mod plan;
pub mod policy_sync;
mod random;
mod revocation;
mod rotation;
mod shell;
pub mod telemetry;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
mod user_credentials;
