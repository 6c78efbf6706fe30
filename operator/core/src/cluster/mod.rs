//! Derives an `MqttCluster`'s objects, configuration and status from its spec and state. Pure.
//!
//! The order is `validate`, then [`configuration`] and [`build`], then [`status`]. Only `validate`
//! reads the raw spec.

pub mod accepted;
pub(crate) mod authentication;
pub mod build;
mod cluster_id;
pub mod configuration;
mod console;
mod enrolment;
mod findings;
mod held_back;
pub mod hindrance;
#[cfg(test)]
mod http_test;
pub mod names;
mod overlay;
pub mod passing;
mod problem;
pub mod refused;
pub mod retention;
mod revocation_checks;
pub(crate) mod secret_files;
mod server_certificates;
pub mod status;
pub mod validate;
pub mod volumes;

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
pub use console::has_console;
pub use enrolment::ENROLMENT;
pub(crate) use findings::BROKER_CANNOT_START;
pub(crate) use held_back::REMOVE_CAP;
pub use names::ClusterNames;
pub use problem::{Problem, ProblemReason};
pub use revocation_checks::NeededList;
pub use secret_files::{PkiContent, PkiEntry, SecretFiles};
pub use server_certificates::ServerChain;
pub use validate::{ClusterFacts, Platform, ValidatedCluster, for_access_control, validate};
