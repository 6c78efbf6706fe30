//! The current definitions of the types that have gained fields since 0.2.0. Pure.
//!
//! They are `#[non_exhaustive]`, so later versions can add fields. To build one, start from its
//! `Default` or constructor, or deserialize it. The types with the same names outside this module
//! keep their released fields and ignore newer ones.

mod acl;
mod authentication;
mod cluster;
mod console;
mod enrolment;
mod exposure;
mod extension;
mod http_template;
mod integration;
mod listener;
mod schema;
mod sessions;
mod sink;
mod stream;
mod teams;
mod user;

pub use acl::{AclConditions, MqttAcl, MqttAclSpec, Subject};
pub use authentication::{
    CertificateField, CertificateIdentity, CertificateSource, IdentitySource,
};
pub use cluster::{JobMetadata, MqttCluster, MqttClusterSpec};
pub use console::{Console, ConsoleOidc};
pub use enrolment::Enrolment;
pub use exposure::{
    ForwardedHeader, GatewayRef, IpFamily, IpFamilyPolicy, ListenerService, Proxy, TrafficPolicy,
};
pub use extension::{MqttExtension, MqttExtensionSpec};
pub use http_template::{HttpAuthorization, HttpTemplate, TemplateMethod};
pub use integration::{MqttBridge, MqttBridgeSpec, MqttRule, MqttRuleSpec, WhenFull};
pub use listener::Listener;
pub use schema::{JsonOptions, MqttSchema, MqttSchemaSpec, PayloadEncoding};
pub use sessions::{SessionWhenFull, Sessions};
pub use sink::{HttpSink, LineFormat, MqttSink, MqttSinkSpec};
pub use stream::{Group, MqttStream, MqttStreamSpec};
pub use teams::{AccessObject, AllowedNamespace, ClusterRef, ServiceAccounts};
pub use user::{MqttUser, MqttUserSpec, PasswordRotation};
