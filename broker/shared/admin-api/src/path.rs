//! Paths of the admin API, with method and meaning.

/// `GET`: 200 while the process's threads answer. No certificate needed. Text.
pub const HEALTHZ: &str = "/healthz";
/// `GET`: 200 when the broker may be given clients, else 503 with the reason. No certificate
/// needed. Text.
pub const READYZ: &str = "/readyz";
/// `GET`: metrics in the Prometheus text format. Open, unless `admin.metrics_need_viewer` is set.
pub const METRICS: &str = "/metrics";
/// `GET`: [`crate::BrokerStatus`].
pub const STATUS: &str = "/v1/status";
/// `GET`: `broker_policy::PolicyDigests`.
pub const POLICY_DIGESTS: &str = "/v1/policy/digests";
/// `GET`, with a bucket's number of 0 to 255 behind it: `broker_policy::BucketKeys`.
pub const POLICY_BUCKETS: &str = "/v1/policy/buckets";
/// `POST` a `broker_policy` change: [`crate::PolicyChangeApplied`]. On any broker; it is handed to
/// the leader.
pub const POLICY_CHANGES: &str = "/v1/policy/changes";
/// `POST` a list of record keys: owner and origin of those that others than the operator own.
pub const POLICY_OWNERS: &str = "/v1/policy/owners";
/// `POST` a list of record keys: the records of those that name a rule, a sink or a bridge.
pub const POLICY_RECORDS: &str = "/v1/policy/records";
/// `POST` [`crate::BootstrapRequest`]: [`crate::MembershipChanged`]. On the one broker that founds
/// the cluster.
pub const BOOTSTRAP: &str = "/v1/cluster/bootstrap";
/// `POST` [`crate::AddLearnerRequest`]: [`crate::MembershipChanged`]. On the leader.
pub const LEARNERS: &str = "/v1/cluster/learners";
/// `POST` [`crate::PromoteRequest`]: [`crate::MembershipChanged`]. On the leader.
pub const VOTERS: &str = "/v1/cluster/voters";
/// `POST` [`crate::DemoteRequest`]: [`crate::MembershipChanged`]. On the leader.
pub const DEMOTE: &str = "/v1/cluster/demote";
/// `POST` [`crate::RemoveRequest`]: [`crate::MembershipChanged`]. On the leader.
pub const REMOVE: &str = "/v1/cluster/remove";
/// `POST` [`crate::TransferRequest`]: [`crate::TransferAccepted`]. On the leader.
pub const TRANSFER: &str = "/v1/cluster/transfer";
/// `POST` [`crate::DrainRequest`], `GET`: [`crate::DrainStatus`]. On the broker to be drained.
pub const DRAIN: &str = "/v1/drain";
/// `GET`: [`crate::ClusterView`]. On any broker; how far members' logs are, on the leader.
pub const CLUSTER: &str = "/v1/cluster";
/// `GET`: [`crate::ShardsView`]. On any broker.
pub const SHARDS: &str = "/v1/shards";
/// `GET`: the state of the cluster as of one log entry, in the format of `broker/shared/backup`. On any
/// broker that has caught up. It holds secrets.
pub const BACKUP: &str = "/v1/backup";
/// `POST` a backup: [`crate::Restored`]. On an empty broker, which founds the cluster from it. With
/// `?allow_foreign=true` also from the backup of another cluster.
pub const RESTORE: &str = "/v1/cluster/restore";
/// `POST` [`crate::AccessRequest`]: [`crate::AccessDecision`]. On any broker.
pub const POLICY_EXPLAIN: &str = "/v1/policy/explain";
/// `POST` [`crate::ClientQuery`]: [`crate::ClientList`]. Each broker lists its own clients.
pub const CLIENTS_LIST: &str = "/v1/clients/list";
/// `POST` [`crate::ClientRequest`]: [`crate::ClientDetail`], or `null` if this broker knows no such
/// session.
pub const CLIENTS_DESCRIBE: &str = "/v1/clients/describe";
/// `POST` [`crate::DisconnectRequest`]: [`crate::Disconnected`]. On the client's broker.
pub const CLIENTS_DISCONNECT: &str = "/v1/clients/disconnect";
/// `POST` [`crate::MoveRequest`]: [`crate::MoveStatus`]. On the broker that has too many clients.
pub const CLIENTS_MOVE: &str = "/v1/clients/move";
/// `GET`: [`crate::WhoAmI`].
pub const WHOAMI: &str = "/v1/whoami";
/// `GET`: a list of [`crate::TokenSummary`]. `POST` [`crate::TokenRequest`]: [`crate::TokenCreated`].
pub const TOKENS: &str = "/v1/tokens";
/// `POST` [`crate::NameRequest`]: [`crate::RoleChanged`].
pub const TOKENS_REVOKE: &str = "/v1/tokens/revoke";
/// `GET`: a list of [`crate::CertificateBinding`]. `POST` one: [`crate::RoleChanged`].
pub const BINDINGS: &str = "/v1/bindings";
/// `POST` [`crate::NameRequest`]: [`crate::RoleChanged`].
pub const BINDINGS_REMOVE: &str = "/v1/bindings/remove";
/// `POST` `broker_revocation::RevokeRequest`: `broker_revocation::Revoked`. On any broker.
pub const REVOCATIONS: &str = "/v1/revocations";
/// `POST` `broker_revocation::ListQuery`: `broker_revocation::ListChanges`. On any broker.
pub const REVOCATIONS_LIST: &str = "/v1/revocations/list";
/// `GET` with the query [`crate::AuditQuery`]: [`crate::AuditPage`]. On any broker.
pub const AUDIT: &str = "/v1/audit";
/// `POST` [`crate::PersonRequest`]: [`crate::Person`]. On every broker.
pub const PERSON_DESCRIBE: &str = "/v1/person/describe";
/// `POST` [`crate::PersonRequest`]: [`crate::PersonMessages`]. On every broker.
pub const PERSON_EXPORT: &str = "/v1/person/export";
/// `POST` [`crate::PersonRequest`]: [`crate::Forgotten`]. On every broker.
pub const PERSON_FORGET: &str = "/v1/person/forget";
/// `GET`: a list of [`crate::IntegrationStatus`], as in [`STATUS`].
pub const INTEGRATIONS: &str = "/v1/integrations";
/// `POST` [`crate::DeadLetterRequest`]: [`crate::DeadLetterList`]. On any broker.
pub const DEAD_LETTERS_LIST: &str = "/v1/dead-letters/list";
/// `POST` [`crate::DeadLetterRequest`]: [`crate::DeadLettersTaken`]. On any broker.
pub const DEAD_LETTERS_REPLAY: &str = "/v1/dead-letters/replay";
/// `POST` [`crate::DeadLetterRequest`]: [`crate::DeadLettersTaken`]. On any broker.
pub const DEAD_LETTERS_DISCARD: &str = "/v1/dead-letters/discard";
