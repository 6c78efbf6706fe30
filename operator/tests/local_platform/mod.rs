//! End-to-end tests of `mqtt-operator local`, with real brokers if they are built, and scripts as
//! faulty brokers.

pub(crate) mod support;

mod aws_iot;
mod capacity;
mod ctl_failures;
#[path = "../../emqx/tests/import/archive.rs"]
mod emqx_archive;
mod enrolment;
mod expiry;
mod extensions;
mod external_certificates;
mod external_users;
mod faulty_binaries;
mod imported_clusters;
mod inputs;
mod inspection;
mod integrations;
mod lifecycle;
mod lost_secrets;
mod manifests;
mod migration;
mod orphaned_credentials;
mod password_leaks;
mod read_back;
mod rollout;
mod rotation;
mod schemas;
mod teams;
mod undo;
