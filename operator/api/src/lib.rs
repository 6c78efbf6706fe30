//! The custom resources of the `mqtt.dunlin.io` API group, listed in [`kinds`].
//!
//! This crate contains their types, their schemas with CEL rules, and offline validation equivalent
//! to the API server's ([`admit`]). It is pure and depends on neither a Kubernetes client nor the
//! broker.

pub mod acl;
pub mod admit;
pub mod backup;
pub mod cluster;
mod crds;
pub mod integration;
pub mod kinds;
pub mod measure;
mod meta_schema;
mod reference;
pub mod remote;
mod schema;
#[cfg(test)]
mod schema_test;
pub mod user;

pub use acl::{MqttAcl, MqttAclSpec, MqttAclStatus};
pub use backup::{MqttBackup, MqttBackupSpec, MqttBackupStatus};
pub use cluster::{MqttCluster, MqttClusterSpec, MqttClusterStatus};
pub use crds::{crd, crds};
pub use integration::IntegrationStatus;
pub use integration::bridge::{MqttBridge, MqttBridgeSpec};
pub use integration::rule::{MqttRule, MqttRuleSpec};
pub use integration::sink::{MqttSink, MqttSinkSpec};
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
pub use kinds::extension::{MqttExtension, MqttExtensionSpec, MqttExtensionStatus};
pub use kinds::schema::{MqttSchema, MqttSchemaSpec, MqttSchemaStatus};
pub use kinds::stream::{MqttStream, MqttStreamSpec, MqttStreamStatus};
pub use reference::{
    AccessObject, ClusterRef, ConfigMapKeyRef, IssuerRef, KeyAlgorithm, LocalClusterRef,
    SecretKeyRef, SecretName,
};
pub use user::{MqttUser, MqttUserSpec, MqttUserStatus};

/// The API group of all kinds.
pub const GROUP: &str = "mqtt.dunlin.io";
/// The version that is served and stored.
pub const VERSION: &str = "v1alpha1";
