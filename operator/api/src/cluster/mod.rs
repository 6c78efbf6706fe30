//! The `MqttCluster` resource: a cluster of brokers. Pure.

pub mod authentication;
mod bootstrap;
mod console;
mod discovery;
mod durability;
mod enrolment;
mod exposure;
mod limits;
mod listener;
mod monitoring;
mod policy;
mod revocation;
mod revocation_checks;
mod rollout;
mod rotation;
mod server_certificate;
mod spec;
mod status;
mod teams;
mod tls;
mod workload;

pub use bootstrap::{BackupSource, FoundedFrom};
pub use console::{Console, ConsoleOidc, ConsoleProtocol, ConsoleRoles};
pub use discovery::Discovery;
pub use durability::{Durability, DurabilityRule};
pub use enrolment::{Enrolment, EnrolmentLimits};
pub use exposure::{
    ForwardedHeader, GatewayRef, IpFamily, IpFamilyPolicy, ListenerService, Proxy, TrafficPolicy,
};
pub use limits::{PartitionPolicy, Retained, SessionWhenFull, Sessions};
pub use listener::{
    AuthenticationMethod, ClientCertificates, Listener, ListenerLimits, Protocol, ServiceType,
};
pub use monitoring::{Monitoring, Presence};
pub use policy::{Access, Administrator, DefaultAccess, PolicySettings};
pub use revocation::{Crl, Revocation, RevocationReason, RevokedCertificate};
pub use revocation_checks::{ClientOcsp, OcspStapling, WhenStale};
pub use rollout::{MaintenanceWindow, OnFailure, Rollout};
pub use rotation::{AuthorityReport, CaReport, Rotation};
pub use server_certificate::ServerCertificate;
pub use spec::{JobMetadata, MqttCluster, MqttClusterSpec};
pub use status::{
    BrokerReport, Endpoint, MqttClusterStatus, OperatorDownBudget, PlannedStep, PolicyReport,
};
pub use teams::{AllowedNamespace, ServiceAccounts};
pub use tls::{Authority, Tls};
pub use workload::{DEFAULT_IMAGE_REPOSITORY, Image, PullPolicy, Resources, Storage, WhenDeleted};

/// The default number of voters, given enough replicas.
pub const VOTERS_DEFAULT: i32 = 3;
