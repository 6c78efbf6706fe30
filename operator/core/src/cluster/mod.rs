//! Derives an `MqttCluster`'s objects, configuration and status from its spec and state. Pure.
//!
//! The order is `validate`, then [`configuration`] and [`build`], then [`status`]. Only `validate`
//! reads the raw spec.

pub mod accepted_spec;
pub(crate) mod authentication;
pub mod build;
pub mod ca_retention;
mod cluster_id;
mod conditions;
mod config_overlay;
pub mod configuration;
mod console;
mod enrolment;
pub mod failure_status;
mod feature_gates;
pub mod host_conditions;
#[cfg(test)]
mod http_test;
pub mod names;
mod problem;
mod revocation_checks;
pub(crate) mod secret_files;
mod server_certificates;
pub mod status;
pub mod transient;
pub mod validate;
pub mod volumes;
pub mod workload_faults;

#[cfg(test)]
mod authentication_test;
#[cfg(test)]
mod device_tls_test;
#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod revocation_checks_test;
#[cfg(test)]
mod status_test;
#[cfg(test)]
mod volumes_test;

pub use cluster_id::new_cluster_id;
pub(crate) use conditions::BROKER_CANNOT_START;
pub use console::has_console;
pub use enrolment::ENROLMENT;
pub(crate) use feature_gates::REMOVE_CAP;
pub use names::ClusterNames;
pub use problem::{Problem, ProblemReason};
pub use revocation_checks::RequiredCrl;
pub use secret_files::{PkiContent, PkiEntry, SecretFiles};
pub use server_certificates::ServerChain;
pub use validate::{ClusterFacts, Platform, ValidatedCluster, for_access_control, validate};
