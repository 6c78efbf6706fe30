//! Users, groups and roles as people read and edit them. No hash leaves a broker here.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The three kinds of records that give rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RightsKind {
    /// A name that clients connect with.
    User,
    /// A set of roles that users share.
    Group,
    /// A list of ACLs.
    Role,
}

/// The writer of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordOwner {
    /// The operator, from objects such as `MqttUser`.
    Operator,
    /// Dynamic security: a cluster's records, or a stand-alone broker's document.
    Dynsec,
    /// The other files of a stand-alone broker.
    File,
    /// The console and the admin API.
    Console,
}

/// Where a record comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordSource {
    /// Its writer.
    pub owner: RecordOwner,
    /// Its object or files, such as `MqttAcl iot/pumps`; empty if none is known.
    pub origin: String,
    /// Whether an administrator can change it here.
    pub editable: bool,
}

/// Asks for a page of records, in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RightsQuery {
    /// Their kind.
    pub kind: RightsKind,
    /// Only names that contain this.
    #[serde(default)]
    pub search: String,
    /// The last name of the page before.
    #[serde(default)]
    pub after: Option<String>,
    /// From 1 to 1,000; 100 if absent.
    #[serde(default)]
    pub limit: Option<u32>,
}

/// A page of records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsList {
    /// By name.
    pub rows: Vec<RightsRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// All records of this kind, whatever the search.
    pub total: u64,
    /// Why no record can be created here; `None` if an administrator can.
    pub cannot_create: Option<String>,
}

/// One record in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsRow {
    /// Its name.
    pub name: String,
    /// Its title for people.
    pub title: String,
    /// Where it comes from.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Whether it is a suspended user.
    pub disabled: bool,
    /// How a user can log in.
    pub logins: Vec<UserCredential>,
    /// The first 10 groups of a user.
    pub groups: Vec<String>,
    /// The first 10 roles of a user or a group.
    pub roles: Vec<String>,
    /// The number of a role's ACLs.
    pub acls: u64,
}

/// A way for a user to prove its name.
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

/// Names one record.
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
    /// Where it comes from.
    #[serde(flatten)]
    pub source: RecordSource,
    /// Why it is not editable, with the place to change it.
    pub cannot_edit: Option<String>,
    /// Changes with the record. An edit that names it overwrites nobody's change.
    pub version: String,
    /// The user.
    pub user: Option<UserSpec>,
    /// How the user can log in.
    pub logins: Vec<UserCredential>,
    /// The group.
    pub group: Option<GroupSpec>,
    /// The role.
    pub role: Option<RoleSpec>,
    /// The first 100 users that are members of the group, or hold the role themselves.
    pub users: Vec<String>,
    /// The first 100 groups that hold the role.
    pub groups: Vec<String>,
    /// Whether one of those two lists is cut.
    pub more: bool,
    /// YAML of an `MqttUser` or `MqttAcl` for it. Comments say what a manifest can't express.
    pub manifest: String,
}

/// A user without its credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserSpec {
    /// The name that it connects with.
    pub name: String,
    /// A title for people.
    #[serde(default)]
    pub title: String,
    /// A description for people.
    #[serde(default)]
    pub description: String,
    /// A suspended user is disconnected and refused.
    #[serde(default)]
    pub disabled: bool,
    /// The client identifiers that it may take, as `pump-17` or `pump-*`; empty: any.
    #[serde(default)]
    pub client_ids: Vec<String>,
    /// Its own roles. They are asked before those of its groups.
    #[serde(default)]
    pub roles: Vec<RankedName>,
    /// Its groups.
    #[serde(default)]
    pub groups: Vec<RankedName>,
}

/// A role or a group, as a record holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RankedName {
    /// Its name.
    pub name: String,
    /// A higher one is asked first. From -100,000 to 100,000; -1 if absent.
    #[serde(default)]
    pub priority: Option<i32>,
}

/// A group. Its members name it in their own records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// Its name.
    pub name: String,
    /// A title for people.
    #[serde(default)]
    pub title: String,
    /// A description for people.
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
    /// A title for people.
    #[serde(default)]
    pub title: String,
    /// A description for people.
    #[serde(default)]
    pub description: String,
    /// Whether it denies every subscription with `+` or `#`.
    #[serde(default)]
    pub denies_wildcards: bool,
    /// Among equal priorities, an earlier one is asked first.
    #[serde(default)]
    pub acls: Vec<AclSpec>,
}

/// One rule of a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AclSpec {
    /// What it is about.
    pub action: AclAction,
    /// A topic filter. A level `%u` stands for the username, and `%c` for the client identifier.
    pub topic: String,
    /// Whether it allows or denies.
    pub allow: bool,
    /// A higher one is asked first. From -100,000 to 100,000.
    #[serde(default)]
    pub priority: i32,
}

/// What an ACL is about.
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
    /// A client reads the past of these topics from a stream.
    Replay,
}

/// Creates or changes a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserEdit {
    /// The user as it shall be.
    pub user: UserSpec,
    /// `"keep"` if absent.
    #[serde(default)]
    pub password: PasswordEdit,
    /// The version that was read, or `""` for a record that must be new. If absent, any will do.
    #[serde(default)]
    pub version: Option<String>,
}

/// What becomes of a user's password.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PasswordEdit {
    /// It stays. A new user has none.
    #[default]
    Keep,
    /// The user has none afterwards.
    Remove,
    /// It becomes this one. The user's clients are disconnected.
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

/// Creates or changes a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupEdit {
    /// The group as it shall be.
    pub group: GroupSpec,
    /// The version that was read, or `""` for a record that must be new. If absent, any will do.
    #[serde(default)]
    pub version: Option<String>,
}

/// Creates or changes a role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleEdit {
    /// The role as it shall be.
    pub role: RoleSpec,
    /// The version that was read, or `""` for a record that must be new. If absent, any will do.
    #[serde(default)]
    pub version: Option<String>,
}

/// An edit is stored and in force.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightsChanged {
    /// The brokers that have not confirmed that they enforce it.
    pub unconfirmed_brokers: Vec<String>,
}

/// Asks for all rights of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EffectiveRequest {
    /// The user; `None` for an anonymous client.
    #[serde(default)]
    pub username: Option<String>,
    /// The client identifier.
    pub client_id: String,
}

/// The rights of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EffectiveRights {
    /// Why it can't connect at all.
    pub refusal: Option<String>,
    /// The source of identity that knows the user, with its groups there.
    pub identity: Option<crate::OutsideIdentity>,
    /// Its roles, in the order in which they are asked. The first ACL that matches decides.
    pub roles: Vec<EffectiveRole>,
    /// Whether ACLs are left out, because there are more than 1,000.
    pub more: bool,
    /// The actions that are allowed where no ACL matches.
    pub allowed_by_default: Vec<crate::AccessAction>,
}

/// One role of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EffectiveRole {
    /// Its name.
    pub name: String,
    /// Where it comes from; `None` if a source of identity grants it.
    pub source: Option<RecordSource>,
    /// Whether it denies every subscription with `+` or `#`.
    pub denies_wildcards: bool,
    /// Its ACLs. Those of one action are in the order in which they are asked.
    pub acls: Vec<AclSpec>,
}
