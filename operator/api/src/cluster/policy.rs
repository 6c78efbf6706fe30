//! `spec.policy`: cluster-wide access control settings. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::acl::{Subject, UserSelector};
use crate::reference::SecretKeyRef;
use crate::schema;

/// Whether an operation is allowed.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Allowed.
    Allow,
    /// Denied.
    Deny,
}

/// Permissions that apply when no ACL rule matches.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct DefaultAccess {
    /// Whether a client may publish to a topic.
    pub publish: Access,
    /// Whether a client may receive messages on its subscriptions.
    pub receive: Access,
    /// Whether a client may subscribe to a filter.
    pub subscribe: Access,
    /// Whether a client may unsubscribe from a filter.
    pub unsubscribe: Access,
}

impl Default for DefaultAccess {
    fn default() -> Self {
        Self {
            publish: Access::Deny,
            receive: Access::Allow,
            subscribe: Access::Deny,
            unsubscribe: Access::Allow,
        }
    }
}

/// Cluster-wide access control settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicySettings {
    /// Permissions that apply when no ACL rule matches.
    pub default_access: DefaultAccess,
    /// `Deny`, or the group whose permissions anonymous clients get.
    #[schemars(schema_with = "schema::group")]
    pub anonymous: String,
    /// Enables `$CONTROL/dynamic-security/v1` for entries not managed by the operator. Also
    /// requires `dynamicSecurityAdministrators` or `dynamicSecuritySecretRef`.
    pub dynamic_security_api: bool,
    /// Subjects, as in an MqttAcl, that may use the dynamic security API. They can grant any
    /// permission.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.all(s, !has(s.anonymous))",
     "message": "anonymous clients can't be administrators: specify a user or a group"},
]))]
    pub dynamic_security_administrators: Vec<Administrator>,
    /// A Mosquitto dynamic security file, as from `mosquitto_ctrl dynsec init`; default key:
    /// `dynamic-security.json`. Its clients, groups and roles are imported once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dynamic_security_secret_ref: Option<SecretKeyRef>,
}

impl PolicySettings {
    /// Whether the brokers serve `$CONTROL`.
    #[must_use]
    pub fn has_dynamic_security(&self) -> bool {
        self.dynamic_security_api
            && (!self.dynamic_security_administrators.is_empty()
                || self.dynamic_security_secret_ref.is_some())
    }
}

impl Default for PolicySettings {
    fn default() -> Self {
        Self {
            default_access: DefaultAccess::default(),
            anonymous: "Deny".into(),
            dynamic_security_api: true,
            dynamic_security_administrators: Vec::new(),
            dynamic_security_secret_ref: None,
        }
    }
}

/// A user or group in the cluster's namespace. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.users) ? 1 : 0) + (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) + \
         (has(self.anonymous) ? 1 : 0) == 1",
     "message": "a subject requires exactly one of users, user, group and anonymous: use a separate entry for each"},
    {"rule": "!has(self.anonymous) || self.anonymous",
     "message": "anonymous must be true: remove the entry to exclude anonymous clients"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct Administrator {
    /// Selects MqttUsers by label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<UserSelector>,
    /// The name of an MqttUser object.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub user: Option<String>,
    /// A group name. Members can be MqttUsers, external users or dynamic security clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::outside_group")]
    pub group: Option<String>,
    /// Clients without credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
}

impl From<Administrator> for Subject {
    fn from(Administrator { users, user, group, anonymous }: Administrator) -> Self {
        Self { users, user, group, anonymous, ..Self::default() }
    }
}
