//! Manifest objects, their kinds and their identities. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use operator_api::{AccessObject as _, MqttAcl, MqttBackup, MqttCluster, MqttUser, kinds as api};
use operator_core::kinds::{ConfigMapData, DECLARED, Object};
use operator_core::user::SecretData;
use serde_json::{Value, from_value};

/// The kinds that local mode supports, in display order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    Cluster,
    User,
    Acl,
    Backup,
    /// An index into [`DECLARED`].
    Declared(usize),
    Secret,
    ConfigMap,
}

impl Kind {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let own = [Self::Cluster, Self::User, Self::Acl, Self::Backup];
        own.into_iter().chain(Self::declared()).chain([Self::Secret, Self::ConfigMap])
    }

    pub(crate) fn declared() -> impl Iterator<Item = Self> {
        (0..DECLARED.len()).map(Self::Declared)
    }

    pub(crate) fn of(object: &Object) -> Self {
        Self::Declared(DECLARED.iter().take_while(|kind| kind.name() != object.kind()).count())
    }

    /// Its entry in the table of kinds; `None` for a Secret or a ConfigMap.
    pub(crate) fn api(self) -> Option<&'static api::Kind> {
        api::Kind::named(self.as_str())
    }

    /// As a manifest's `kind`.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "MqttCluster",
            Self::User => "MqttUser",
            Self::Acl => "MqttAcl",
            Self::Backup => "MqttBackup",
            Self::Declared(at) => DECLARED[at].name(),
            Self::Secret => "Secret",
            Self::ConfigMap => "ConfigMap",
        }
    }

    /// The plural name, used in paths and by `local get`.
    pub(crate) fn plural(self) -> &'static str {
        let built_in = if self == Self::Secret { "secrets" } else { "configmaps" };
        self.api().map_or(built_in, |kind| &kind.resource.plural)
    }

    /// As a manifest's `apiVersion`.
    pub(crate) fn api_version(self) -> &'static str {
        self.api().map_or("v1", |kind| &kind.resource.api_version)
    }
}

/// The unique key of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Identity {
    pub(crate) kind: Kind,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Identity {
    /// Identifies the object within a cluster: `NAME`, or `NAMESPACE/NAME` in another namespace.
    pub(crate) fn key_in(&self, cluster: &Self) -> String {
        match self.namespace == cluster.namespace {
            true => self.name.clone(),
            false => format!("{}/{}", self.namespace, self.name),
        }
    }
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind.as_str(), scoped_name(&self.namespace, &self.name))
    }
}

/// A name for display and paths, prefixed with its namespace unless that is `default`.
pub(crate) fn scoped_name(namespace: &str, name: &str) -> String {
    if namespace == "default" { name.to_owned() } else { format!("{namespace}_{name}") }
}

/// An object of one of the kinds. `Debug` shows no Secret's content.
#[derive(Clone)]
pub(crate) enum ManifestObject {
    Cluster(Arc<MqttCluster>),
    User(Arc<MqttUser>),
    Acl(Arc<MqttAcl>),
    Backup(Arc<MqttBackup>),
    Declared(Object),
    Secret(Arc<(ObjectMeta, SecretData)>),
    ConfigMap(Arc<(ObjectMeta, ConfigMapData)>),
}

impl std::fmt::Debug for ManifestObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {:?}", self.kind().as_str(), self.metadata().name)
    }
}

impl ManifestObject {
    /// Reads a custom resource; `None` for a Secret or a ConfigMap.
    pub(crate) fn parse(kind: Kind, json: Value) -> Option<serde_json::Result<Self>> {
        Some(match kind {
            Kind::Cluster => from_value(json).map(Arc::new).map(Self::Cluster),
            Kind::User => from_value(json).map(Arc::new).map(Self::User),
            Kind::Acl => from_value(json).map(Arc::new).map(Self::Acl),
            Kind::Backup => from_value(json).map(Arc::new).map(Self::Backup),
            Kind::Declared(at) => (DECLARED[at].parse)(json).map(Self::Declared),
            Kind::Secret | Kind::ConfigMap => return None,
        })
    }

    pub(crate) fn clear_status(&mut self) {
        match self {
            Self::Cluster(object) => Arc::make_mut(object).status = None,
            Self::User(object) => Arc::make_mut(object).status = None,
            Self::Acl(object) => Arc::make_mut(object).status = None,
            Self::Backup(object) => Arc::make_mut(object).status = None,
            Self::Declared(object) => object.set_status(None),
            Self::Secret(_) | Self::ConfigMap(_) => {}
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Cluster(_) => Kind::Cluster,
            Self::User(_) => Kind::User,
            Self::Acl(_) => Kind::Acl,
            Self::Backup(_) => Kind::Backup,
            Self::Declared(object) => Kind::of(object),
            Self::Secret(_) => Kind::Secret,
            Self::ConfigMap(_) => Kind::ConfigMap,
        }
    }

    pub(crate) fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::Cluster(object) => &object.metadata,
            Self::User(object) => &object.metadata,
            Self::Acl(object) => &object.metadata,
            Self::Backup(object) => &object.metadata,
            Self::Declared(object) => object.metadata(),
            Self::Secret(object) | Self::ConfigMap(object) => &object.0,
        }
    }

    pub(crate) fn metadata_mut(&mut self) -> &mut ObjectMeta {
        match self {
            Self::Cluster(object) => &mut Arc::make_mut(object).metadata,
            Self::User(object) => &mut Arc::make_mut(object).metadata,
            Self::Acl(object) => &mut Arc::make_mut(object).metadata,
            Self::Backup(object) => &mut Arc::make_mut(object).metadata,
            Self::Declared(object) => object.metadata_mut(),
            Self::Secret(object) | Self::ConfigMap(object) => &mut Arc::make_mut(object).0,
        }
    }

    fn has_same_spec(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Cluster(a), Self::Cluster(b)) => a.spec == b.spec,
            (Self::User(a), Self::User(b)) => a.spec == b.spec,
            (Self::Acl(a), Self::Acl(b)) => a.spec == b.spec,
            (Self::Backup(a), Self::Backup(b)) => a.spec == b.spec,
            (Self::Declared(a), Self::Declared(b)) => a.to_json()["spec"] == b.to_json()["spec"],
            (Self::Secret(a), Self::Secret(b)) | (Self::ConfigMap(a), Self::ConfigMap(b)) => {
                a.1 == b.1
            }
            _ => false,
        }
    }

    /// Inherits the creation time of `earlier`, and increments the generation if the spec changed.
    /// Returns `earlier` itself if nothing changed.
    pub(crate) fn inherit_from(mut self, earlier: Option<&Self>, now: jiff::Timestamp) -> Self {
        let Some(earlier) = earlier else {
            let metadata = self.metadata_mut();
            metadata.generation = Some(1);
            metadata.creation_timestamp = Some(Time(whole_seconds(now)));
            return self;
        };
        let before = earlier.metadata();
        let is_same_spec = self.has_same_spec(earlier);
        let generation = before.generation.unwrap_or(1) + i64::from(!is_same_spec);
        let metadata = self.metadata_mut();
        metadata.generation = Some(generation);
        metadata.creation_timestamp.clone_from(&before.creation_timestamp);
        if is_same_spec
            && metadata.labels == before.labels
            && metadata.annotations == before.annotations
        {
            return earlier.clone();
        }
        self
    }

    /// Compares by pointer, not by value.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.metadata(), other.metadata())
    }

    /// The cluster that it belongs to; `None` for a Secret or a ConfigMap.
    pub(crate) fn cluster(&self) -> Option<Identity> {
        let (name, namespace) = match self {
            Self::Cluster(object) => (object.metadata.name.as_deref()?, None),
            Self::User(object) => (&*object.spec.cluster_ref.name, object.cluster_namespace()),
            Self::Acl(object) => (&*object.spec.cluster_ref.name, object.cluster_namespace()),
            Self::Backup(object) => (&*object.spec.cluster_ref.name, None),
            Self::Declared(object) => (object.cluster(), None),
            Self::Secret(_) | Self::ConfigMap(_) => return None,
        };
        let namespace = namespace.or(self.metadata().namespace.as_deref())?.to_owned();
        Some(Identity { kind: Kind::Cluster, namespace, name: name.to_owned() })
    }
}

fn whole_seconds(now: jiff::Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_second(now.as_second()).unwrap_or(now)
}

/// An accepted object and where it came from.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub(crate) object: ManifestObject,
    /// The file.
    pub(crate) source: String,
}

/// All accepted objects.
pub(crate) type Objects = BTreeMap<Identity, Stored>;
