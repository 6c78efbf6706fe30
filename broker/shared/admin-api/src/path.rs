//! Admin API paths, with their methods and request and response types.

/// `GET`: 200 while the broker's threads are responsive. Plain text, unauthenticated.
pub const HEALTHZ: &str = "/healthz";
/// `GET`: 200 if the broker can accept clients, else 503 with the reason. Plain text,
/// unauthenticated.
pub const READYZ: &str = "/readyz";
/// `GET`: Prometheus text metrics. Unauthenticated unless `admin.metrics_need_viewer` is set.
pub const METRICS: &str = "/metrics";
/// `GET`: [`crate::BrokerStatus`].
pub const STATUS: &str = "/v1/status";
/// `GET`: `broker_policy::PolicyDigests`.
pub const POLICY_DIGESTS: &str = "/v1/policy/digests";
/// `GET`, followed by a bucket index from 0 to 255: `broker_policy::BucketKeys`.
pub const POLICY_BUCKETS: &str = "/v1/policy/buckets";
/// `POST` a `broker_policy` change: [`crate::PolicyChangeApplied`]. Any broker forwards it to the
/// leader.
pub const POLICY_CHANGES: &str = "/v1/policy/changes";
/// `POST` a list of record keys: the owner and origin of each that the operator does not own.
pub const POLICY_OWNERS: &str = "/v1/policy/owners";
/// `POST` a change of records: its effects on this broker's sessions. Nothing is applied.
pub const POLICY_PREVIEW: &str = "/v1/policy/preview";
/// `POST` a list of record keys: the matching rule, sink, bridge, schema, extension and module
/// chunk records.
pub const POLICY_RECORDS: &str = "/v1/policy/records";
/// `POST` [`crate::BootstrapRequest`]: [`crate::MembershipChanged`]. On the broker that bootstraps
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
/// `GET`: [`crate::ClusterView`]. On any broker; only the leader reports replication progress.
pub const CLUSTER: &str = "/v1/cluster";
/// `GET`: [`crate::ShardsView`]. On any broker.
pub const SHARDS: &str = "/v1/shards";
/// `GET`: the replicated state at one Raft log index, in the format of `broker/shared/backup`. On
/// any broker that has caught up. Contains secrets.
pub const BACKUP: &str = "/v1/backup";
/// `POST` a list of stored packs: like [`BACKUP`], but without the stream data in those packs.
pub const BACKUP_INCREMENTAL: &str = "/v1/backup/incremental";
/// `POST` a backup: [`crate::Restored`]. On an empty broker, which bootstraps the cluster from it.
/// `?allow_foreign=true` permits a backup of another cluster.
pub const RESTORE: &str = "/v1/cluster/restore";
/// A header for [`RESTORE`]: logins wait until the operator has sent its policy.
pub const AWAIT_POLICY_HEADER: &str = "dunlin-await-policy";
/// `POST` [`crate::RecoverRequest`]: [`crate::Recovery`]. On a broker without a quorum.
pub const RECOVER: &str = "/v1/cluster/recover";
/// `POST` [`crate::AccessRequest`]: [`crate::AccessDecision`]. On any broker.
pub const POLICY_EXPLAIN: &str = "/v1/policy/explain";
/// `POST` [`crate::ClientQuery`]: [`crate::ClientList`]. Each broker lists its own clients.
pub const CLIENTS_LIST: &str = "/v1/clients/list";
/// `POST` [`crate::ClientRequest`]: [`crate::ClientDetail`], or `null` if this broker has no such
/// session.
pub const CLIENTS_DESCRIBE: &str = "/v1/clients/describe";
/// `POST` [`crate::DisconnectRequest`]: [`crate::Disconnected`]. On the client's broker.
pub const CLIENTS_DISCONNECT: &str = "/v1/clients/disconnect";
/// `POST` [`crate::ClientRequest`]: a gathered [`crate::SessionDeleted`]. On any broker.
pub const CLIENTS_DELETE: &str = "/v1/clients/delete";
/// `POST` [`crate::ClientQuery`]: a gathered [`crate::ClientList`]. On any broker.
pub const ALL_CLIENTS_LIST: &str = "/v1/all/clients/list";
/// `POST` [`crate::ClientRequest`]: a gathered [`crate::FoundClient`]. On any broker.
pub const ALL_CLIENTS_DESCRIBE: &str = "/v1/all/clients/describe";
/// `POST` [`crate::DisconnectRequest`]: a gathered [`crate::Disconnected`]. On any broker.
pub const ALL_CLIENTS_DISCONNECT: &str = "/v1/all/clients/disconnect";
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
/// `GET`: the OpenAPI document of all routes.
pub const OPENAPI: &str = "/v1/openapi.json";
/// `GET`: [`crate::IntegrationList`], gathered from all brokers.
pub const ALL_INTEGRATIONS: &str = "/v1/all/integrations";
/// `GET`: [`crate::LoginMethods`]. Unauthenticated.
pub const LOGIN_METHODS: &str = "/v1/login/methods";
/// `POST` [`crate::LoginRequest`]: [`crate::WhoAmI`] and a cookie. Needs no other credential.
pub const LOGIN: &str = "/v1/login";
/// `POST`: [`crate::LoggedOut`].
pub const LOGOUT: &str = "/v1/logout";
/// `POST` [`crate::LinkRequest`]: [`crate::LoginLink`].
pub const LOGIN_LINKS: &str = "/v1/login/links";
/// `GET`: redirects to the OpenID Connect provider.
pub const OIDC_START: &str = "/v1/oidc/start";
/// `GET` with the query [`crate::OidcCallback`]: redirects to the console.
pub const OIDC_CALLBACK: &str = "/v1/oidc/callback";
/// `GET`: a list of [`crate::AccountSummary`]. `POST` [`crate::AccountRequest`]: [`crate::RoleChanged`].
pub const ACCOUNTS: &str = "/v1/accounts";
/// `POST` [`crate::NameRequest`]: [`crate::RoleChanged`].
pub const ACCOUNTS_REMOVE: &str = "/v1/accounts/remove";
/// `POST` [`crate::PasswordRequest`]: [`crate::RoleChanged`] and a new cookie.
pub const PASSWORD: &str = "/v1/password";
/// `POST` [`crate::TraceRequest`]: [`crate::TracePage`], gathered from all brokers.
pub const TRACES_POLL: &str = "/v1/traces/poll";
/// `POST` [`crate::WatchRequest`]: [`crate::WatchPage`], gathered from all brokers.
pub const MESSAGES_WATCH: &str = "/v1/messages/watch";
/// `POST` [`crate::TreeRequest`]: [`crate::TopicTree`], gathered from all brokers.
pub const TOPICS_TREE: &str = "/v1/topics/tree";
/// `POST` [`crate::ClientEventQuery`]: [`crate::ClientEventPage`], gathered from all brokers.
pub const CLIENTS_EVENTS: &str = "/v1/clients/events";
/// `GET`: [`crate::FlappingList`], gathered from all brokers.
pub const CLIENTS_FLAPPING: &str = "/v1/clients/flapping";
/// `GET`: [`crate::BanList`]. `POST` [`crate::BanRequest`]: [`crate::BanChanged`].
pub const BANS: &str = "/v1/bans";
/// `POST` [`crate::UnbanRequest`]: [`crate::BanChanged`].
pub const BANS_REMOVE: &str = "/v1/bans/remove";
/// `POST` [`crate::CertificateQuery`]: [`crate::CertificateList`], gathered from all brokers.
pub const CERTIFICATES_LIST: &str = "/v1/certificates/list";
/// `POST` [`crate::RevocationQuery`]: [`crate::RevocationPage`]. On any broker.
pub const REVOCATIONS_SEARCH: &str = "/v1/revocations/search";
/// `GET`: [`crate::Overview`], gathered from all brokers.
pub const OVERVIEW: &str = "/v1/overview";
/// `POST` [`crate::HistoryRequest`]: [`crate::MetricsHistory`], gathered from all brokers.
pub const METRICS_HISTORY: &str = "/v1/metrics/history";
/// `POST` [`crate::DiagnosisReport`]: [`crate::ReceivedDiagnosis`]. On any broker.
pub const DIAGNOSIS: &str = "/v1/diagnosis";
/// `POST` [`crate::RightsQuery`]: [`crate::RightsList`].
pub const RIGHTS_LIST: &str = "/v1/rights/list";
/// `POST` [`crate::RightsName`]: [`crate::RightsRecord`].
pub const RIGHTS_READ: &str = "/v1/rights/read";
/// `POST` [`crate::UserEdit`]: [`crate::RightsChanged`].
pub const RIGHTS_USERS: &str = "/v1/rights/users";
/// `POST` [`crate::GroupEdit`]: [`crate::RightsChanged`].
pub const RIGHTS_GROUPS: &str = "/v1/rights/groups";
/// `POST` [`crate::RoleEdit`]: [`crate::RightsChanged`].
pub const RIGHTS_ROLES: &str = "/v1/rights/roles";
/// `POST` [`crate::RightsName`]: [`crate::RightsChanged`].
pub const RIGHTS_REMOVE: &str = "/v1/rights/remove";
/// `POST` [`crate::EffectiveRequest`]: [`crate::EffectiveRights`].
pub const RIGHTS_EFFECTIVE: &str = "/v1/rights/effective";
/// `POST` [`crate::IntegrationName`]: [`crate::IntegrationDefinition`].
pub const INTEGRATIONS_READ: &str = "/v1/integrations/read";
/// `POST` [`crate::RuleTestRequest`]: [`crate::RuleTestResult`].
pub const RULES_TEST: &str = "/v1/rules/test";
/// `POST` [`crate::RetainedQuery`]: a [`crate::Listing`] of [`crate::MessageSummary`].
pub const RETAINED_LIST: &str = "/v1/retained/list";
/// `POST` [`crate::RetainedRequest`]: [`crate::MessageContent`], or `null`.
pub const RETAINED_READ: &str = "/v1/retained/read";
/// `POST` [`crate::RetainedRequest`]: [`crate::EntryDeleted`].
pub const RETAINED_DELETE: &str = "/v1/retained/delete";
/// `POST` [`crate::DelayedQuery`]: a gathered [`crate::Listing`] of [`crate::DelayedSummary`].
pub const DELAYED_LIST: &str = "/v1/delayed/list";
/// `POST` [`crate::DelayedRequest`]: [`crate::MessageContent`], or `null`.
pub const DELAYED_READ: &str = "/v1/delayed/read";
/// `POST` [`crate::DelayedRequest`]: [`crate::EntryDeleted`].
pub const DELAYED_DELETE: &str = "/v1/delayed/delete";
/// `POST` [`crate::SubscriptionQuery`]: a gathered [`crate::Listing`] of
/// [`crate::SubscriptionSummary`].
pub const SUBSCRIPTIONS_LIST: &str = "/v1/subscriptions/list";
/// `POST` [`crate::SubscriptionKey`]: [`crate::EntryDeleted`].
pub const SUBSCRIPTIONS_DELETE: &str = "/v1/subscriptions/delete";
/// `POST` [`crate::SharedGroupQuery`]: a gathered [`crate::Listing`] of [`crate::SharedGroup`].
pub const GROUPS_LIST: &str = "/v1/groups/list";
/// `POST` [`crate::PublishRequest`]: [`crate::PublishAnswer`].
pub const MESSAGES_PUBLISH: &str = "/v1/messages/publish";
/// `POST` [`crate::WayRequest`]: a gathered [`crate::MessageWay`].
pub const MESSAGES_EXPLAIN: &str = "/v1/messages/explain";
/// `GET`: a gathered [`crate::SchemaList`].
pub const SCHEMAS: &str = "/v1/schemas";
/// `POST` [`crate::NameRequest`]: a gathered [`crate::SchemaDetail`].
pub const SCHEMAS_READ: &str = "/v1/schemas/read";
/// `POST` [`crate::SchemaTestRequest`]: [`crate::SchemaTestResult`].
pub const SCHEMAS_TEST: &str = "/v1/schemas/test";
/// `POST` [`crate::InferRequest`]: [`crate::Inferred`].
pub const SCHEMAS_INFER: &str = "/v1/schemas/infer";
/// `POST` [`crate::DecodeRequest`]: [`crate::Decoded`], or `null` if it cannot be decoded.
pub const SCHEMAS_DECODE: &str = "/v1/schemas/decode";
/// `GET`: an AsyncAPI 3 document of the topics that have schemas.
pub const SCHEMAS_ASYNCAPI: &str = "/v1/schemas/asyncapi";
/// `POST` [`crate::FlaggedRequest`]: [`crate::FlaggedList`].
pub const FLAGGED_LIST: &str = "/v1/schemas/flagged/list";
/// `POST` [`crate::FlaggedRequest`]: [`crate::DeadLettersTaken`].
pub const FLAGGED_DISCARD: &str = "/v1/schemas/flagged/discard";
/// `GET`: a gathered [`crate::ExtensionList`].
pub const EXTENSIONS: &str = "/v1/extensions";
/// `POST` [`crate::ExtensionRequest`]: a gathered [`crate::ExtensionDetail`].
pub const EXTENSION: &str = "/v1/extensions/read";
/// `GET`: [`crate::StreamList`]. On any broker.
pub const STREAMS: &str = "/v1/streams";
/// `POST` [`crate::StreamQuery`]: [`crate::StreamPage`]. On any broker.
pub const STREAMS_READ: &str = "/v1/streams/read";
/// `POST` [`crate::StreamSeriesQuery`]: [`crate::StreamSeries`]. On any broker.
pub const STREAMS_SERIES: &str = "/v1/streams/series";
/// `POST` [`crate::StreamRewindRequest`]: [`crate::StreamGroupStatus`]. On any broker.
pub const STREAM_GROUPS_REWIND: &str = "/v1/streams/groups/rewind";
/// `POST` [`crate::StreamGroupRequest`]: [`crate::EntryDeleted`]. On any broker.
pub const STREAM_GROUPS_DELETE: &str = "/v1/streams/groups/delete";
/// `GET`: [`crate::OrphanList`].
pub const ORPHANS: &str = "/v1/orphans";
/// `POST` [`crate::NameRequest`]: [`crate::EntryDeleted`].
pub const ORPHANS_PURGE: &str = "/v1/orphans/purge";
/// `POST` [`crate::DeviceQuery`]: [`crate::DevicePage`].
pub const DEVICES_LIST: &str = "/v1/devices/list";
/// `POST` [`crate::ClientRequest`]: [`crate::DeviceDiagnosis`].
pub const DEVICES_DESCRIBE: &str = "/v1/devices/describe";
/// `POST` [`crate::SenderQuery`]: a gathered [`crate::SenderList`].
pub const CLIENTS_SENDERS: &str = "/v1/clients/senders";
/// `POST` [`crate::SessionDeletion`]: a gathered [`crate::BulkDeleted`].
pub const CLIENTS_DELETE_OFFLINE: &str = "/v1/clients/delete-offline";
/// `POST` [`crate::RetainedDeletion`]: [`crate::BulkDeleted`].
pub const RETAINED_DELETE_MATCHING: &str = "/v1/retained/delete-matching";
/// `POST` [`crate::DeadLetterQuery`]: a [`crate::Listing`] of [`crate::NumberedDeadLetter`].
pub const DEAD_LETTERS_PAGE: &str = "/v1/dead-letters/page";
/// `POST` [`crate::DeadLetterName`]: [`crate::MessageContent`], or `null`.
pub const DEAD_LETTERS_READ: &str = "/v1/dead-letters/read";
/// `POST` [`crate::DeadLetterName`]: [`crate::DeadLettersTaken`].
pub const DEAD_LETTERS_REPLAY_ONE: &str = "/v1/dead-letters/replay-one";
/// `POST` [`crate::DeadLetterName`]: [`crate::DeadLettersTaken`].
pub const DEAD_LETTERS_DISCARD_ONE: &str = "/v1/dead-letters/discard-one";
/// `POST` [`crate::StreamSearch`]: [`crate::StreamMatches`]. On any broker.
pub const STREAMS_SEARCH: &str = "/v1/streams/search";
/// `GET`: [`crate::ListenerList`].
pub const LISTENERS: &str = "/v1/listeners";
