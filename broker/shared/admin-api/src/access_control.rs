//! Types for reading and editing users, groups and roles. They never expose password hashes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kinds of access control record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RightsKind {
    /// An MQTT user.
    User,
    /// A set of roles that users share.
    Group,
    /// A list of ACLs.
    Role,
}

/// The component that manages a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordOwner {
    /// The operator, from resources such as `MqttUser`.
    Operator,
    /// Dynamic security: a cluster's records, or a stand-alone broker's document.
    Dynsec,
    /// The other files of a stand-alone broker.
    File,
    /// The console and the admin API.
    Console,
}

/// Where a record is defined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordSource {
    /// The component that manages the record.
    pub owner: RecordOwner,
    /// The defining resource or files, such as `MqttAcl iot/pumps`; empty if unknown.
    pub origin: String,
    /// Whether an administrator can edit the record through this API.
    pub editable: bool,
}

/// Requests a page of records, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RightsQuery {
    /// The kind of record to list.
    pub kind: RightsKind,
    /// A substring of the name.
    #[serde(default)]
    pub search: String,
    /// The last name on the previous page.
    #[serde(default)]
    pub after: Option<String>,
    /// Maximum number of rows: 1 to 1,000, default 100.
    #[serde(default)]
    pub limit: Option<u32>,
}

/// A page of records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsList {
    /// The records, sorted by name.
    pub rows: Vec<RightsRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// The number of records of this kind, ignoring `search`.
    pub total: u64,
    /// Why records cannot be created through this API; `null` if an administrator can create them.
    pub cannot_create: Option<String>,
}

/// One record in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsRow {
    /// Its name.
    pub name: String,
    /// The display name.
    pub title: String,
    /// Where the record is defined.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Whether it is a suspended user.
    pub disabled: bool,
    /// A user's authentication methods.
    pub logins: Vec<UserCredential>,
    /// The first 10 groups of a user.
    pub groups: Vec<String>,
    /// The first 10 roles of a user or a group.
    pub roles: Vec<String>,
    /// The number of a role's ACLs.
    pub acls: u64,
}

/// An authentication method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UserCredential {
    /// A password in CONNECT.
    Password,
    /// SCRAM-SHA-256.
    Scram,
    /// A client certificate.
    Certificate,
}

/// Identifies a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RightsName {
    /// Its kind.
    pub kind: RightsKind,
    /// Its name.
    pub name: String,
}

/// One record. Exactly one of `user`, `group` and `role` is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsRecord {
    /// Where the record is defined.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Why the record is read-only, and where to change it instead.
    pub cannot_edit: Option<String>,
    /// The record's version. Include it in an edit to avoid overwriting concurrent changes.
    pub version: String,
    /// The user.
    pub user: Option<UserSpec>,
    /// The user's authentication methods.
    pub logins: Vec<UserCredential>,
    /// The group.
    pub group: Option<GroupSpec>,
    /// The role.
    pub role: Option<RoleSpec>,
    /// The first 100 users that are in the group, or are assigned the role directly.
    pub users: Vec<String>,
    /// The first 100 groups that are assigned the role.
    pub groups: Vec<String>,
    /// Whether `users` or `groups` is truncated.
    pub more: bool,
    /// The equivalent `MqttUser` or `MqttAcl` in YAML. Comments note unsupported settings.
    pub manifest: String,
}

/// A user without its credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserSpec {
    /// The username.
    pub name: String,
    /// The display name.
    #[serde(default)]
    pub title: String,
    /// A free-text description.
    #[serde(default)]
    pub description: String,
    /// Suspends the user: clients are disconnected and logins are rejected.
    #[serde(default)]
    pub disabled: bool,
    /// The allowed client IDs, such as `pump-17` or `pump-*`. Empty allows any.
    #[serde(default)]
    pub client_ids: Vec<String>,
    /// Directly assigned roles. They are evaluated before group roles.
    #[serde(default)]
    pub roles: Vec<RankedName>,
    /// Its groups.
    #[serde(default)]
    pub groups: Vec<RankedName>,
}

/// A reference to a role or group, with a priority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RankedName {
    /// Its name.
    pub name: String,
    /// Higher priorities are evaluated first. From -100,000 to 100,000, default -1.
    #[serde(default)]
    pub priority: Option<i32>,
}

/// A group. Membership is stored in the user records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// Its name.
    pub name: String,
    /// The display name.
    #[serde(default)]
    pub title: String,
    /// A free-text description.
    #[serde(default)]
    pub description: String,
    /// The roles of every member.
    #[serde(default)]
    pub roles: Vec<RankedName>,
}

/// A role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleSpec {
    /// Its name.
    pub name: String,
    /// The display name.
    #[serde(default)]
    pub title: String,
    /// A free-text description.
    #[serde(default)]
    pub description: String,
    /// Whether it denies every subscription with `+` or `#`.
    #[serde(default)]
    pub denies_wildcards: bool,
    /// The ACLs. Equal priorities are evaluated in list order.
    #[serde(default)]
    pub acls: Vec<AclSpec>,
}

/// One ACL of a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AclSpec {
    /// The action that the ACL applies to.
    pub action: AclAction,
    /// A topic filter. A `%u` level is replaced by the username, and `%c` by the client ID.
    pub topic: String,
    /// Whether it allows or denies.
    pub allow: bool,
    /// Higher priorities are evaluated first. From -100,000 to 100,000.
    #[serde(default)]
    pub priority: i32,
}

/// The action that an ACL applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AclAction {
    /// A client publishes.
    Publish,
    /// The broker delivers to a client.
    Receive,
    /// A client subscribes to a filter that the topic covers.
    Subscribe,
    /// A client subscribes to exactly this filter.
    SubscribeLiteral,
    /// A client unsubscribes from a filter that the topic covers.
    Unsubscribe,
    /// A client unsubscribes from exactly this filter.
    UnsubscribeLiteral,
    /// A client replays these topics from a stream.
    Replay,
}

/// Creates or updates a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserEdit {
    /// The desired state of the user.
    pub user: UserSpec,
    /// The password change. Defaults to `"keep"`.
    #[serde(default)]
    pub password: PasswordEdit,
    /// The expected version, or `""` if the record must not exist. If omitted, it is not checked.
    #[serde(default)]
    pub version: Option<String>,
}

/// A change to a user's password.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PasswordEdit {
    /// Keeps the password. A new user has none.
    #[default]
    Keep,
    /// Removes the password.
    Remove,
    /// Sets the password and disconnects the user's clients.
    Set(String),
}

impl std::fmt::Debug for PasswordEdit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Keep => "Keep",
            Self::Remove => "Remove",
            Self::Set(_) => "Set",
        })
    }
}

/// Creates or updates a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupEdit {
    /// The desired state of the group.
    pub group: GroupSpec,
    /// The expected version, or `""` if the record must not exist. If omitted, it is not checked.
    #[serde(default)]
    pub version: Option<String>,
}

/// Creates or updates a role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleEdit {
    /// The desired state of the role.
    pub role: RoleSpec,
    /// The expected version, or `""` if the record must not exist. If omitted, it is not checked.
    #[serde(default)]
    pub version: Option<String>,
}

/// An edit was stored and applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsChanged {
    /// The brokers that have not confirmed that they enforce it.
    pub unconfirmed_brokers: Vec<String>,
}

/// Requests a client's effective permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EffectiveRequest {
    /// The user; `null` for an anonymous client.
    #[serde(default)]
    pub username: Option<String>,
    /// The client ID.
    pub client_id: String,
}

/// A client's effective permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EffectiveRights {
    /// Why the client cannot connect, if it cannot.
    pub refusal: Option<String>,
    /// The identity provider and groups of an external user.
    pub identity: Option<crate::OutsideIdentity>,
    /// The client's roles, in evaluation order. The first matching ACL decides.
    pub roles: Vec<EffectiveRole>,
    /// Whether the ACLs were truncated to 1,000.
    pub more: bool,
    /// The actions that are allowed where no ACL matches.
    pub allowed_by_default: Vec<crate::AccessAction>,
}

/// One role of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EffectiveRole {
    /// Its name.
    pub name: String,
    /// Where the role is defined; `null` if an identity provider grants it.
    pub source: Option<RecordSource>,
    /// Whether it denies every subscription with `+` or `#`.
    pub denies_wildcards: bool,
    /// The role's ACLs, in evaluation order for each action.
    pub acls: Vec<AclSpec>,
}
