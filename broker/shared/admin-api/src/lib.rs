//! Types of the broker's admin API: what the operator writes to a broker and reads from it.
//!
//! Layer: between the operator and the broker, which meet here, in `broker-config` and
//! in `broker-policy` only. Pure: serde types and constants, no HTTP.
//!
//! Conventions of the API:
//! - HTTPS on the admin listener; every path needs an [`AdminRole`], by a client certificate or a
//!   token, except [`path::HEALTHZ`], [`path::READYZ`] and [`path::METRICS`].
//! - JSON bodies in UTF-8 with `snake_case` keys. Unknown keys are ignored in answers (a broker may
//!   be newer than the operator) and refused in requests (a typo must not be silent).
//! - Every answer with a status of 400 or more holds an [`ErrorBody`].
//! - Points in time are Unix seconds; digests and fingerprints are lower-case hexadecimal.

mod access;
mod audit;
mod backup;
mod client_list;
mod clients;
mod cluster;
mod drain;
mod error;
mod moves;
mod node_id;
mod person;
mod policy;
mod revocation_checks;
mod roles;
mod rule_status;
mod status;
mod usage;
mod view;

pub mod path;

pub use access::{AccessAction, AccessDecision, AccessRequest, LoginDiagnosis, OutsideIdentity};
pub use audit::{AuditLine, AuditPage, AuditQuery};
pub use backup::{BackupHeader, Restored};
pub use client_list::{ClientList, ClientPage, ClientQuery};
pub use clients::{
    ClientDetail, ClientRequest, ClientSummary, ConnectionDetail, DisconnectRequest, Disconnected,
    QueuedMessage, SubscriptionDetail,
};
pub use cluster::{
    AddLearnerRequest, BootstrapRequest, DemoteRequest, MembershipChanged, PromoteRequest,
    RemoveRequest, TransferAccepted, TransferRequest,
};
pub use drain::{DrainRequest, DrainStatus};
pub use error::{ErrorBody, LeaderHint, Reason};
pub use moves::{MoveRequest, MoveStatus};
pub use node_id::{NodeId, NodeIdError};
pub use person::{
    Forgotten, MessagePlace, Person, PersonCursor, PersonMessage, PersonMessages, PersonRecord,
    PersonRequest, PersonStep,
};
pub use policy::PolicyChangeApplied;
pub use revocation_checks::RevocationCheck;
pub use roles::{
    AdminRole, COMMON_NAME_BYTES_MAX, CertificateBinding, NameRequest, OPERATOR_COMMON_NAME,
    RoleChanged, TokenCreated, TokenRequest, TokenSummary, WhoAmI, cluster_organisation,
    is_common_name, names_other_cluster,
};
pub use rule_status::{
    DeadLetter, DeadLetterList, DeadLetterRequest, DeadLettersTaken, IntegrationCounts,
    IntegrationError, IntegrationKind, IntegrationState, IntegrationStatus, QueueStatus,
};
pub use status::{
    BrokerState, BrokerStatus, CertificateStatus, Connects, EnrolmentCas, Member, PeerLink,
    PolicyCounts, PolicyStatus, RaftStatus, ReloadError, Role, ServedCertificate,
};
pub use usage::{Fill, Usage};
pub use view::{ClusterView, MemberView, ShardView, ShardsView};
