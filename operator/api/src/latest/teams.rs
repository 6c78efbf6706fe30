//! Sharing a cluster with other namespaces. Pure.

use std::borrow::Cow;

use kube::Resource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// The cluster that a user or an ACL belongs to.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterRef {
    /// The name of the MqttCluster.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// Its namespace; default: this object's. The cluster must list this object's namespace in
    /// `spec.allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::namespace")]
    pub namespace: Option<String>,
}

impl ClusterRef {
    /// A reference to a cluster in the object's own namespace.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), namespace: None }
    }
}

/// An `MqttUser` or `MqttAcl`, which may be in another namespace than its cluster.
pub trait AccessObject: Resource {
    /// Its `spec.clusterRef`.
    fn cluster_ref(&self) -> &ClusterRef;

    /// The namespace of its cluster; `None` for a manifest without any namespace.
    fn cluster_namespace(&self) -> Option<&str> {
        self.cluster_ref().namespace.as_deref().or(self.meta().namespace.as_deref())
    }

    /// Whether it refers to this cluster.
    fn refers_to(&self, namespace: &str, cluster: &str) -> bool {
        self.cluster_ref().name == cluster
            && self.cluster_namespace().is_none_or(|it| it == namespace)
    }

    /// Its namespace, unless that is the cluster's.
    fn team(&self) -> Option<&str> {
        let of_cluster = self.cluster_ref().namespace.as_deref()?;
        self.meta().namespace.as_deref().filter(|own| *own != of_cluster)
    }

    /// Identifies it within its cluster: `NAME`, or `NAMESPACE/NAME` for a team's object.
    fn key(&self) -> Cow<'_, str> {
        let name = self.meta().name.as_deref().unwrap_or_default();
        self.team().map_or(name.into(), |namespace| format!("{namespace}/{name}").into())
    }
}

/// A namespace whose MqttUsers and MqttAcls may refer to the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct ServiceAccounts {
    /// The audience that tokens must have; default: `mqtt.dunlin.io/<namespace>/<cluster>`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub audience: Option<String>,
}
