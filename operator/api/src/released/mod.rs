//! Frozen definitions of the types that have a successor in [`crate::latest`]. Pure.
//!
//! They are exported under their original paths, so struct literals and patterns written for 0.2.0
//! still compile. Do not edit them. Each takes its schema from its successor, so a CRD generated
//! from a frozen type prunes no newer field.
#![allow(missing_docs, reason = "the successors document the fields")]

mod acl;
mod authentication;
mod cluster;
mod console;
mod enrolment;
mod extension;
mod integration;
mod listener;
mod schema;
mod sessions;
mod sink;
mod stream;
mod user;

pub use acl::{MqttAcl, MqttAclSpec};
pub use authentication::{CertificateSource, IdentitySource};
pub use cluster::{MqttCluster, MqttClusterSpec};
pub use console::{Console, ConsoleOidc};
pub use enrolment::Enrolment;
pub use extension::{MqttExtension, MqttExtensionSpec};
pub use integration::{MqttBridge, MqttBridgeSpec, MqttRule, MqttRuleSpec};
pub use listener::{Listener, ListenerService};
pub use schema::{MqttSchema, MqttSchemaSpec};
pub use sessions::Sessions;
pub use sink::{HttpSink, MqttSink, MqttSinkSpec};
pub use stream::{Group, MqttStream, MqttStreamSpec};
pub use user::{MqttUser, MqttUserSpec};

/// Superseded by [`crate::each_declared_latest`].
#[macro_export]
#[rustfmt::skip]
macro_rules! each_declared {
    ($K:ident => $value:expr) => {
        [
            { type $K = $crate::MqttSink; $value },
            { type $K = $crate::MqttRule; $value },
            { type $K = $crate::MqttBridge; $value },
            { type $K = $crate::MqttSchema; $value },
            { type $K = $crate::MqttExtension; $value },
            { type $K = $crate::MqttStream; $value },
        ]
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_released_types_generate_the_current_crds() {
        assert!(
            crate::crd::<super::MqttExtension>() == crate::crd::<crate::latest::MqttExtension>()
        );
        assert!(crate::crd::<super::MqttSchema>() == crate::crd::<crate::latest::MqttSchema>());
        assert!(crate::crd::<super::MqttSink>() == crate::crd::<crate::latest::MqttSink>());
        assert!(crate::crd::<super::MqttRule>() == crate::crd::<crate::latest::MqttRule>());
        assert!(crate::crd::<super::MqttBridge>() == crate::crd::<crate::latest::MqttBridge>());
        assert!(crate::crd::<super::MqttStream>() == crate::crd::<crate::latest::MqttStream>());
        assert!(crate::crd::<super::MqttCluster>() == crate::crd::<crate::latest::MqttCluster>());
    }
}
