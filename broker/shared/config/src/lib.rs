//! Parsing and validation of the broker's configuration file, `broker.toml`.
//!
//! Pure: text is parsed into a [`RawConfig`], which is validated into a [`Config`]. The operator
//! renders a `RawConfig` and runs the same validation before a rollout; the broker calls
//! [`Config::parse`].
//!
//! A table such as [`Mqtt`] is one type, shared by both forms and the engine. It has a `Raw` form
//! only if its meaning depends on other tables.

mod authentication;
mod certificate_identity;
mod config;
mod console;
mod console_oidc;
mod control;
mod devices;
mod discovery;
mod enrolment;
mod error;
mod extension;
mod file_paths;
mod file_version;
mod go_auth;
mod integrations;
mod key_path;
mod limits;
mod listener;
mod listener_error;
mod listener_options;
mod log;
mod mqtt;
mod name;
mod named_certificate;
mod outbound_connection;
mod parse;
mod payload_schema;
mod proxy;
mod raw;
mod raw_discovery;
mod raw_listener;
mod revocation_checks;
mod stream;
pub mod stream_address;
mod sys_redirect_delayed;
pub mod text_decoding;
mod topic_rules;
mod validate;
mod validate_cluster;
mod validate_discovery;
mod validate_helpers;
mod validate_listener;
mod validate_schema;

#[cfg(test)]
mod console_test;
#[cfg(test)]
mod standalone_test;
#[cfg(test)]
mod stream_address_test;
#[cfg(test)]
mod validate_discovery_test;
#[cfg(test)]
mod validate_listener_test;
#[cfg(test)]
mod validate_test;

pub use authentication::{
    ATTRIBUTE_PREFIX, CertificateSource, FileProvider, GroupNames, HttpAuthorization, HttpRequest,
    HttpResponse, HttpSource, HttpTemplate, JwtSource, LdapFlavor, LdapSource, ProviderConfig,
    ProviderKind, RawProvider, RedisLayout, RedisSource, SERVICE_ACCOUNT_PROVIDER, SOURCES_MAX,
    SaltEncoding, SqlSource, TemplateMethod, TemplatePurpose, TokenFrom, replace_placeholders,
};
pub use certificate_identity::{CertificateField, CertificateIdentity};
pub use config::{
    Cluster, ClusterTlsPaths, Config, Durability, PartitionPolicy, PeerTlsPaths, Peers,
};
pub use console::Console;
pub use console_oidc::{ConsoleOidc, OidcRoles};
pub use control::{Control, ControlError};
pub use devices::Devices;
pub use discovery::{Discovery, EtcdPeers, KubernetesPeers, Server};
pub use enrolment::{
    Enrolment, EnrolmentLimits, TokenFileError, TokenLine, TokenSecret, token_lines,
};
pub use error::{ConfigError, ParseError};
pub use extension::{
    ExtensionGrants, ExtensionLimits, ExtensionSpec, ModuleFile, OnHookFailure, parse_http_server,
};
pub use file_paths::{PolicyPaths, TlsPaths};
pub use file_version::FileVersion;
pub use go_auth::GoAuthPolicy;
pub use integrations::{
    ActionSpec, AwsLogin, AzureLogin, BatchSpec, BridgeAction, BridgeAddress, BridgeProfile,
    BridgeRemote, BridgeSpec, BridgeTopic, BridgeWill, Direction, HttpMethod, HttpSink,
    INTEGRATIONS_MAX, Integrations, KafkaCompression, KafkaSink, LineFormat, Notifications,
    QueueSpec, RedisSentinel, RedisSink, RepublishAction, RuleSpec, SaslMechanism, Setting,
    SinkAction, SinkKind, SinkSpec, SinkTarget, SqlSink, WhenFull,
};
pub use key_path::{KeyPath, Step};
pub use limits::{
    BUDGET_PERCENT, DURABLE_CACHE_BYTES, Limits, Retained, SessionWhenFull, Sessions,
};
pub use listener::{
    Authentication, Bind, CertificateUsername, ClientCertificates, Listener, ListenerPolicy,
    Protocol, ProtocolVersion,
};
pub use listener_error::ListenerError;
pub use listener_options::{ListenerHttp, ListenerLimits, ListenerMqtt};
pub use log::{Log, LogFormat, LogLevel};
pub use mqtt::{Mqtt, OnDenial, Profile, SharedSubscriptionStrategy};
pub use name::{ORDINAL_PLACEHOLDER, nearest, ordinal_of};
pub use named_certificate::{NamedCertificate, ServerNameError};
pub use outbound_connection::{RemoteTls, Secret, TlsMode, host_and_port};
pub use payload_schema::{
    Behaviour, Compatibility, FailureAction, JsonOptions, OnFailure, PayloadEncoding,
    ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion, SparkplugSchema,
};
pub use proxy::{ForwardedHeader, Proxy, TrustedProxies};
pub use raw::{RawAdmin, RawCluster, RawConfig, RawMetrics, RawPeers, RawTls, keys_of};
pub use raw_discovery::{
    RawDiscovery, RawDnsPeers, RawEtcdPeers, RawKubernetesPeers, SrvPeers, StaticPeer,
};
pub use raw_listener::RawListener;
pub use revocation_checks::{
    ClientOcsp, OcspStapling, RevocationChecks, WhenStale, is_revocation_url,
};
pub use stream::{RuleStream, StreamGroup, StreamRetention, StreamSpec, StreamWhenFull};
pub use sys_redirect_delayed::{Delayed, Redirect, Sys};
pub use topic_rules::{AutoSubscription, DurabilityRule, Rewrite, RewriteAction};
pub use validate_discovery::DiscoveryError;
pub use validate_helpers::{EntryError, KeyError, KeyErrorCause};
pub use validate_listener::is_origin;
