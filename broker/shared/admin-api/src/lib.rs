//! Request and response types of the broker's admin API.
//!
//! The operator and the broker share this crate, like `broker-config` and `broker-policy`. Pure:
//! serde types and constants, no HTTP.
//!
//! API conventions:
//! - HTTPS on the admin listener. Every path except [`path::HEALTHZ`], [`path::READYZ`] and
//!   [`path::METRICS`] requires an [`AdminRole`], from a client certificate or a token.
//! - Bodies are UTF-8 JSON with `snake_case` keys. Unknown keys are ignored in responses (a broker
//!   may be newer than the operator) and rejected in requests (to catch typos).
//! - Every response with status 400 or higher contains an [`ErrorBody`].
//! - Timestamps are Unix seconds; digests and fingerprints are lower-case hexadecimal.

mod access_check;
mod access_control;
mod aggregated;
mod audit;
mod backup;
mod broker_health;
mod bulk_deletion;
mod certificates;
mod client_events;
mod client_list;
mod clients;
mod cluster;
mod cluster_view;
mod dead_letters;
mod devices;
mod drain;
mod error;
mod extensions;
mod integration_status;
mod listed_client;
mod listeners;
mod login;
mod message_route;
mod metrics_history;
mod node_id;
mod orphans;
mod overview;
mod payload;
mod personal_data;
mod policy;
mod rebalance;
mod recovery;
mod revocation_checks;
mod roles;
mod rule_dry_run;
mod schemas;
mod search;
mod status;
mod stored_messages;
mod stream_search;
mod streams;
mod subscriptions;
mod topic_tree;
mod trace;
mod traffic;
mod usage;

pub mod path;

pub use access_check::{
    AccessAction, AccessDecision, AccessRequest, LoginDiagnosis, OutsideIdentity,
};
pub use access_control::{
    AclAction, AclSpec, EffectiveRequest, EffectiveRights, EffectiveRole, GroupEdit, GroupSpec,
    PasswordEdit, RankedName, RecordOwner, RecordSource, RightsChanged, RightsKind, RightsList,
    RightsName, RightsQuery, RightsRecord, RightsRow, RoleEdit, RoleSpec, UserCredential, UserEdit,
    UserSpec,
};
pub use aggregated::{Gathered, SilentBroker};
pub use audit::{AuditLine, AuditPage, AuditQuery};
pub use backup::{BackupHeader, Restored};
pub use broker_health::{BrokerHealth, Repair, RepairState};
pub use bulk_deletion::{BulkDeleted, RetainedDeletion, SessionDeletion};
pub use certificates::{
    CertificateList, CertificateQuery, CertificateRole, CertificateRow, CertificateSummary,
    RevocationPage, RevocationQuery, RevocationRow,
};
pub use client_events::{
    BanChanged, BanKind, BanList, BanRequest, BanSummary, ClientEvent, ClientEventKind,
    ClientEventPage, ClientEventQuery, FlappingClient, FlappingList, Successor, UnbanRequest,
};
pub use client_list::{ClientList, ClientOrder, ClientPage, ClientQuery};
pub use clients::{
    ClientCounters, ClientDetail, ClientDrops, ClientRequest, ClientSummary, ConnectionDetail,
    DisconnectRequest, Disconnected, FoundClient, QueuedMessage, SessionDeleted,
    SubscriptionDetail,
};
pub use cluster::{
    AddLearnerRequest, BootstrapRequest, DemoteRequest, MembershipChanged, PromoteRequest,
    RemoveRequest, TransferAccepted, TransferRequest,
};
pub use cluster_view::{ClusterView, MemberView, ShardView, ShardsView};
pub use dead_letters::{DeadLetterName, DeadLetterQuery, NumberedDeadLetter};
pub use devices::{
    Device, DeviceDiagnosis, DevicePage, DeviceQuery, DeviceRefusal, DeviceVerdict,
    PLUGIN_CLIENT_ID, RefusalKind,
};
pub use drain::{DrainRequest, DrainStatus};
pub use error::{ErrorBody, LeaderHint, Reason};
pub use extensions::{
    ExtensionBounds, ExtensionDetail, ExtensionLevel, ExtensionLine, ExtensionList,
    ExtensionOnBroker, ExtensionRequest, ExtensionSummary, ExtensionTally,
};
pub use integration_status::{
    DeadLetter, DeadLetterList, DeadLetterRequest, DeadLettersTaken, IntegrationCounts,
    IntegrationError, IntegrationKind, IntegrationList, IntegrationState, IntegrationStatus,
    QueueStatus,
};
pub use listed_client::ListedClient;
pub use listeners::{ListenerList, ListenerSummary};
pub use login::{
    AccountRequest, AccountSummary, CONSOLE_HEADER, LinkRequest, LoggedOut, LoginLink,
    LoginMethods, LoginRequest, OidcCallback, PasswordRequest,
};
pub use message_route::{
    MessageWay, WayCounts, WayExtension, WayIntegration, WayIntegrationOutcome, WayOutcome,
    WayReceiver, WayRequest, WayRetained, WayRight,
};
pub use metrics_history::{HistoryRequest, HistorySeries, MetricsHistory};
pub use node_id::{NodeId, NodeIdError};
pub use orphans::{Orphan, OrphanList};
pub use overview::{
    BrokerLoad, DiagnosisReport, Health, OperatorFinding, Overview, OverviewTotals, Problem,
    ProblemSeverity, ProblemSubject, ReceivedDiagnosis, TrafficRates,
};
pub use payload::Payload;
pub use personal_data::{
    Forgotten, MessagePlace, Person, PersonCursor, PersonMessage, PersonMessages, PersonRecord,
    PersonRequest, PersonStep,
};
pub use policy::PolicyChangeApplied;
pub use rebalance::{MoveRequest, MoveStatus};
pub use recovery::{RecoverRequest, Recovery, Replica};
pub use revocation_checks::RevocationCheck;
pub use roles::{
    AdminRole, COMMON_NAME_BYTES_MAX, CertificateBinding, NameRequest, OPERATOR_COMMON_NAME,
    RoleChanged, TokenCreated, TokenRequest, TokenSummary, WhoAmI, cluster_organisation,
    is_common_name, names_other_cluster,
};
pub use rule_dry_run::{
    DefinedAction, IntegrationDefinition, IntegrationName, RuleSample, RuleTestRequest,
    RuleTestResult, SampleResult, SqlMistake,
};
pub use schemas::{
    DecodeRequest, Decoded, FlaggedList, FlaggedMessage, FlaggedRequest, InferRequest, Inferred,
    SchemaDefinition, SchemaDetail, SchemaFailure, SchemaFormat, SchemaList, SchemaMistake,
    SchemaOutcome, SchemaSummary, SchemaTally, SchemaTestRequest, SchemaTestResult, VersionDetail,
    VersionTally,
};
pub use search::contains_term;
pub use status::{
    BrokerState, BrokerStatus, CertificateStatus, Connects, EnrolmentCas, Member, PeerLink,
    PolicyCounts, PolicyStatus, RaftStatus, ReloadError, Role, ServedCertificate,
};
pub use stored_messages::{
    DelayedId, DelayedQuery, DelayedRequest, DelayedSummary, EntryDeleted, Listing, MessageContent,
    MessageProperty, MessageSummary, PublishAnswer, PublishRequest, RetainedQuery, RetainedRequest,
};
pub use stream_search::{StreamMatches, StreamSearch};
pub use streams::{
    StreamBacklog, StreamGroupRequest, StreamGroupStatus, StreamList, StreamMessage, StreamPage,
    StreamPoint, StreamQuery, StreamRewindRequest, StreamSeries, StreamSeriesQuery, StreamStatus,
};
pub use subscriptions::{
    SharedGroup, SharedGroupMember, SharedGroupQuery, SubscriberSummary, SubscriptionKey,
    SubscriptionQuery, SubscriptionSummary,
};
pub use topic_tree::{LastMessage, TopicNode, TopicTree, TreeCut, TreeRequest};
pub use trace::{
    TraceDirection, TraceEvent, TracePacket, TracePage, TraceRequest, TraceVerdict, WatchPage,
    WatchRequest, WatchedMessage, WatchedProperties,
};
pub use traffic::{Sender, SenderList, SenderQuery};
pub use usage::{Fill, LimitUser, NearLimit, Usage};
