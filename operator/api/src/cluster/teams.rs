//! Sharing a cluster with other namespaces. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// A namespace whose MqttUsers and MqttAcls may refer to the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AllowedNamespace {
    /// The namespace. Usernames and client IDs that start with `<name>.` are reserved for it.
    #[schemars(schema_with = "schema::namespace")]
    pub name: String,
    /// The topics that its MqttAcls control: each of these, and all levels below it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::topic_prefixes")]
    pub topic_prefixes: Vec<String>,
    /// The percentage of each limit on queues, durable sessions, wills, and retained and delayed
    /// messages that its clients may use; default: no quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub quota_percent: Option<i32>,
}

/// Login with a projected ServiceAccount token as the password.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceAccounts {
    /// The audience that tokens must have; default: `mqtt.dunlin.io/<namespace>/<cluster>`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub audience: Option<String>,
}
