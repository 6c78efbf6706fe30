//! The broker's configuration file, `broker.toml`.
//!
//! Pure: text in, [`Config`] or an error out. What is written is a [`RawConfig`]; what it means,
//! checked as a whole, is a [`Config`]. The operator renders a `RawConfig` and runs the same
//! checks before it rolls a change out; the broker reads the file with [`Config::parse`].

mod authentication;
mod config;
mod control;
mod discovery;
mod enrolment;
mod error;
mod features;
mod go_auth;
mod limits;
mod listener;
mod name;
mod named_certificate;
mod parse;
mod pipeline;
mod raw;
mod raw_discovery;
mod raw_features;
mod raw_listener;
mod remote;
mod revocation_checks;
mod table;
pub mod text;
mod validate;
mod validate_cluster;
mod validate_discovery;
mod validate_features;
mod validate_listener;
mod validate_topics;

#[cfg(test)]
mod alone_test;
#[cfg(test)]
mod validate_discovery_test;
#[cfg(test)]
mod validate_listener_test;
#[cfg(test)]
mod validate_test;

pub use authentication::{
    CertificateSource, FileSource, GroupNames, HttpRequest, HttpResponse, HttpSource, JwtSource,
    LdapFlavor, LdapSource, RawSource, RedisLayout, RedisSource, SOURCES_MAX, SaltEncoding, Source,
    SourceError, SourceKind, SqlSource, TokenFrom,
};
pub use config::{
    Cluster, ClusterTlsPaths, Config, Durability, Log, LogFormat, LogLevel, LogTime, Mqtt,
    PartitionPolicy, PeerTlsPaths, Peers, PolicyPaths, Profile, SharedSubscriptionStrategy,
    TlsPaths,
};
pub use control::{Control, ControlError};
pub use discovery::{Discovery, EtcdPeers, KubernetesPeers, Server, StaticPeer};
pub use enrolment::{
    Enrolment, EnrolmentLimits, TokenFileError, TokenLine, TokenSecret, token_lines,
};
pub use error::{ConfigError, ParseError};
pub use features::{AutoSubscription, Delayed, DurabilityRule, Redirect, Rewrite, RewriteAction};
pub use go_auth::GoAuthPolicy;
pub use limits::{BUDGET_PERCENT, DURABLE_CACHE_BYTES, Limits, Retained, Sessions};
pub use listener::{
    Authentication, Bind, CertificateUsername, ClientCertificates, Listener, ListenerLimits,
    ListenerMqtt, ListenerPolicy, Protocol, ProtocolVersion,
};
pub use name::{ORDINAL_PLACEHOLDER, nearest, ordinal_of};
pub use named_certificate::{NamedCertificate, ServerNameError};
pub use pipeline::{
    ActionSpec, AwsLogin, AzureLogin, BatchSpec, BridgeAction, BridgeAddress, BridgeProfile,
    BridgeRemote, BridgeSpec, BridgeTopic, BridgeWill, Direction, HttpMethod, HttpSink,
    INTEGRATIONS_MAX, IntegrationError, Integrations, KafkaCompression, KafkaSink, Notifications,
    QueueSpec, RedisSentinel, RedisSink, RepublishAction, RuleSpec, SaslMechanism, Setting,
    SinkAction, SinkKind, SinkSpec, SinkTarget, SqlSink, WhenFull,
};
pub use raw::{
    RawAdmin, RawCluster, RawConfig, RawLimits, RawMqtt, RawPeers, RawPolicy, RawRetained,
    RawSessions, RawTls,
};
pub use raw_discovery::{
    RawDiscovery, RawDnsPeers, RawEtcdPeers, RawKubernetesPeers, RawStaticPeer,
};
pub use raw_features::{
    RawAutoSubscription, RawDelayed, RawDurabilityRule, RawLog, RawMetrics, RawRedirect,
    RawRewrite, RawSys,
};
pub use raw_listener::{RawListener, RawListenerLimits, RawListenerMqtt, RawListenerTls};
pub use remote::{RemoteTls, Secret, TlsMode, host_and_port};
pub use revocation_checks::{
    ClientOcsp, OcspStapling, RevocationChecks, RevocationChecksError, WhenStale, is_revocation_url,
};
pub use validate_discovery::DiscoveryError;
pub use validate_features::FeatureError;
pub use validate_listener::{ListenerError, is_origin};
