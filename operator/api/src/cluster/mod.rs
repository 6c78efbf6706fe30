//! Field types of an [`MqttCluster`](crate::latest::MqttCluster). Pure.

pub mod authentication;
mod bootstrap;
mod console;
mod discovery;
mod durability;
mod enrolment;
mod limits;
mod listener;
mod monitoring;
mod policy;
mod revocation;
mod revocation_checks;
mod rollout;
mod rotation;
mod server_certificate;
mod status;
mod tls;
mod workload;

pub use bootstrap::{BackupSource, FoundedFrom};
pub use console::{ConsoleProtocol, ConsoleRoles};
pub use discovery::Discovery;
pub use durability::{Durability, DurabilityRule};
pub use enrolment::EnrolmentLimits;
pub use limits::{PartitionPolicy, Retained, Sessions};
pub use listener::{
    AuthenticationMethod, ClientCertificates, ListenerLimits, Protocol, ServiceType,
};
pub use monitoring::{Monitoring, Presence};
pub use policy::{Access, DefaultAccess, PolicySettings};
pub use revocation::{Crl, Revocation, RevocationReason, RevokedCertificate};
pub use revocation_checks::{ClientOcsp, OcspStapling, WhenStale};
pub use rollout::{MaintenanceWindow, OnFailure, Rollout};
pub use rotation::{AuthorityReport, CaReport, Rotation};
pub use server_certificate::ServerCertificate;
pub use status::{
    BrokerReport, Endpoint, MqttClusterStatus, OperatorDownBudget, PlannedStep, PolicyReport,
};
pub use tls::{Authority, Tls};
pub use workload::{DEFAULT_IMAGE_REPOSITORY, Image, PullPolicy, Resources, Storage, WhenDeleted};

pub use crate::released::{
    Console, ConsoleOidc, Enrolment, Listener, ListenerService, MqttCluster, MqttClusterSpec,
};

/// The default number of voters, given enough replicas.
pub const VOTERS_DEFAULT: i32 = 3;
