//! Frozen definitions of the types that have a successor in [`crate::latest`]. Pure.
//!
//! They are exported under their original paths, so struct literals and patterns written for 0.2.0
//! still compile. Do not edit them. Each takes its schema from its successor, so a CRD generated
//! from a frozen type prunes no newer field.
#![allow(missing_docs, reason = "the successors document the fields")]

mod authentication;
mod cluster;
mod console;
mod listener;

pub use authentication::{CertificateSource, IdentitySource};
pub use cluster::{MqttCluster, MqttClusterSpec};
pub use console::{Console, ConsoleOidc};
pub use listener::Listener;

#[cfg(test)]
mod tests {
    #[test]
    fn the_released_cluster_type_generates_the_current_crd() {
        assert!(crate::crd::<super::MqttCluster>() == crate::crd::<crate::latest::MqttCluster>());
    }
}
