//! Derives an `MqttCluster`'s objects, configuration and status from its spec and state. Pure.
//!
//! The order is `validate`, then [`configuration`] and [`build`], then [`status`]. Only `validate`
//! reads the raw spec.

pub mod accepted_spec;
pub mod adoption;
pub(crate) mod authentication;
pub mod build;
pub mod ca_retention;
mod cluster_id;
mod conditions;
mod config_overlay;
pub mod configuration;
mod console;
pub mod default_image;
pub mod disk_clock_conditions;
mod enrolment;
pub mod failure_status;
#[cfg(test)]
mod http_test;
pub mod installed_crds;
pub mod load_balancers;
pub mod names;
mod proxies;
pub mod pvc_ownership;
mod revocation_checks;
pub mod routes;
pub(crate) mod secret_files;
mod server_certificates;
pub mod service_accounts;
mod spec_error;
pub mod status;
pub mod storage_class;
pub mod supported_versions;
pub mod transient_conditions;
pub mod validate;
pub mod workload_faults;

#[cfg(test)]
mod authentication_test;
#[cfg(test)]
mod device_tls_test;
#[cfg(test)]
mod exposure_test;
#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod pvc_ownership_test;
#[cfg(test)]
mod revocation_checks_test;
#[cfg(test)]
mod status_test;
#[cfg(test)]
mod validate_test;

pub use cluster_id::new_cluster_id;
pub(crate) use conditions::{BROKER_CANNOT_START, FENCED, HIBERNATED};
pub use enrolment::ENROLMENT;
pub use names::ClusterNames;
pub use revocation_checks::RequiredCrl;
pub use secret_files::{PkiContent, PkiEntry, SecretFiles};
pub use server_certificates::ServerChain;
pub use spec_error::{Problem, ProblemReason};
pub use validate::{ClusterFacts, Platform, ValidatedCluster, for_access_control, validate};
