//! References to other objects. Pure.

use std::borrow::Cow;

use kube::Resource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::{bounded, name, namespace};

/// The cluster that an object belongs to, in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LocalClusterRef {
    /// The name of the MqttCluster.
    #[schemars(schema_with = "name")]
    pub name: String,
}

/// The cluster that a user or an ACL belongs to.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterRef {
    /// The name of the MqttCluster.
    #[schemars(schema_with = "name")]
    pub name: String,
    /// Its namespace; default: this object's. The cluster must list this object's namespace in
    /// `spec.allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "namespace")]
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

/// The name of a Secret in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SecretName {
    /// The name of the Secret.
    #[schemars(schema_with = "name")]
    pub name: String,
}

/// One key of a Secret in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SecretKeyRef {
    /// The name of the Secret.
    #[schemars(schema_with = "name")]
    pub name: String,
    /// The key within the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounded::<253>")]
    pub key: Option<String>,
}

/// One key of a ConfigMap in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigMapKeyRef {
    /// The name of the ConfigMap.
    #[schemars(schema_with = "name")]
    pub name: String,
    /// The key in its `data` or `binaryData`; default: the only key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounded::<253>")]
    pub key: Option<String>,
}

/// A certificate's key algorithm and size.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyAlgorithm {
    /// ECDSA on the curve P-256.
    #[default]
    EcdsaP256,
    /// ECDSA on the curve P-384.
    EcdsaP384,
    /// Ed25519.
    Ed25519,
    /// RSA with 2048 bits.
    Rsa2048,
    /// RSA with 3072 bits.
    Rsa3072,
    /// RSA with 4096 bits.
    Rsa4096,
}

/// A reference to an external certificate issuer.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// The name of the issuer.
    #[schemars(schema_with = "name")]
    pub name: String,
    /// The kind of the issuer; default: Issuer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounded::<63>")]
    pub kind: Option<String>,
    /// The API group of the issuer; default: cert-manager.io.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounded::<253>")]
    pub group: Option<String>,
}

impl IssuerRef {
    /// The API group of cert-manager's own issuers.
    pub const GROUP: &'static str = "cert-manager.io";

    /// Returns the configured or default kind.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.kind.as_deref().filter(|kind| !kind.is_empty()).unwrap_or("Issuer")
    }

    /// Returns the configured or default API group.
    #[must_use]
    pub fn group(&self) -> &str {
        self.group.as_deref().filter(|group| !group.is_empty()).unwrap_or(Self::GROUP)
    }

    /// Whether both refer to the same issuer.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.name, self.kind(), self.group()) == (&other.name, other.kind(), other.group())
    }
}

/// Formats as `ClusterIssuer "company"`, with the group unless it is cert-manager's.
impl std::fmt::Display for IssuerRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.group() {
            Self::GROUP => write!(f, "{} {:?}", self.kind(), self.name),
            group => write!(f, "{}.{group} {:?}", self.kind(), self.name),
        }
    }
}
