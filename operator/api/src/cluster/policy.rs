//! Rights of the whole cluster. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::acl::Subject;
use crate::reference::SecretKeyRef;
use crate::schema;

/// Whether something is allowed.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It is.
    Allow,
    /// It isn't.
    Deny,
}

/// Rights that hold where no rule matches.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct DefaultAccess {
    /// Whether a client may publish to a topic.
    pub publish: Access,
    /// Whether a client receives a message of a subscription that it has.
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

/// Rights of the whole cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicySettings {
    /// Rights that hold where no rule matches.
    pub default_access: DefaultAccess,
    /// `Deny`, or the group whose rights a client without credentials gets.
    #[schemars(schema_with = "schema::group")]
    pub anonymous: String,
    /// Whether `$CONTROL/dynamic-security/v1` edits what the operator doesn't own. The API is on
    /// only together with `dynamicSecurityAdministrators` or `dynamicSecuritySecretRef`.
    pub dynamic_security_api: bool,
    /// Who may use that API, written as the subjects of an MqttAcl. They can create clients with
    /// any right.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.all(s, !has(s.anonymous))",
     "message": "anonymous clients can't be administrators: name a user or a group"},
]))]
    pub dynamic_security_administrators: Vec<Subject>,
    /// A file of Mosquitto's dynamic security, such as `mosquitto_ctrl dynsec init` writes; default
    /// key: `dynamic-security.json`. The cluster imports its clients, groups and roles once.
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
