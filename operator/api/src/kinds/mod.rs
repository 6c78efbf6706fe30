//! The registry of custom resource kinds. Pure.
//!
//! Each object of a *declared* kind maps to one broker record. Clusters, users, ACLs and backups
//! have dedicated code. `docs/develop/extending.md#add-a-custom-resource` shows how to add a kind.

pub mod extension;
pub mod schema;
pub mod stream;

use std::fmt::Debug;
use std::sync::LazyLock;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
pub use kube::CustomResourceExt;
use kube::Resource;
use kube::core::ApiResource;
pub use kube::core::object::HasStatus;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::admit::Admission;
use crate::{MqttAcl, MqttBackup, MqttCluster, MqttUser, crd};

/// Evaluates an expression for each declared kind and returns an array.
///
/// `each_declared!(K => crd::<K>())` returns their CRDs.
#[macro_export]
#[rustfmt::skip]
macro_rules! each_declared {
    ($K:ident => $value:expr) => {
        [
            { type $K = $crate::MqttSink; $value },
            { type $K = $crate::MqttRule; $value },
            { type $K = $crate::MqttBridge; $value },
            { type $K = $crate::MqttSchema; $value },
            { type $K = $crate::MqttExtension; $value },
            { type $K = $crate::MqttStream; $value },
        ]
    };
}

/// All kinds, in the order in which they are installed.
pub static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let own = [
        Kind::new::<MqttCluster>,
        Kind::new::<MqttUser>,
        Kind::new::<MqttAcl>,
        Kind::new::<MqttBackup>,
    ];
    own.map(|new| new()).into_iter().chain(each_declared!(K => Kind::new::<K>())).collect()
});

/// The names, definition and admission of one kind.
#[derive(Debug)]
pub struct Kind {
    /// Its group, version, name and plural.
    pub resource: ApiResource,
    /// The short name, such as `mqs`.
    pub short: &'static str,
    /// Builds the CustomResourceDefinition.
    pub crd: fn() -> CustomResourceDefinition,
    /// Validates manifests of this kind.
    pub admission: Admission,
}

impl Kind {
    fn new<K: CustomResourceExt>() -> Self {
        let short = K::shortnames().first().copied().unwrap_or_default();
        Self { resource: K::api_resource(), short, crd: crd::<K>, admission: Admission::of::<K>() }
    }

    /// Returns the kind of type `K`.
    ///
    /// # Panics
    /// If `K` is not registered.
    #[must_use]
    pub fn of<K: Namespaced + CustomResourceExt>() -> &'static Self {
        Self::named(&K::kind(&())).expect("each custom resource has a line in the table")
    }

    /// Looks up a kind by a manifest's `kind` value.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        KINDS.iter().find(|kind| kind.name() == name)
    }

    /// The name in manifests, such as `MqttSink`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.resource.kind
    }

    /// The name in plugin commands, such as `sink`.
    #[must_use]
    pub fn word(&self) -> String {
        self.name().trim_start_matches("Mqtt").to_lowercase()
    }

    /// Whether kubectl accepts this lower-case name for the kind.
    #[must_use]
    pub fn is_called(&self, word: &str) -> bool {
        [self.short, &self.resource.plural, &self.name().to_lowercase()].contains(&word)
    }
}

/// Returns all kind names, separated by commas.
#[must_use]
pub fn names() -> String {
    KINDS.iter().map(Kind::name).collect::<Vec<_>>().join(", ")
}

/// A namespaced resource type, custom or built-in, that can be cached and applied.
pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}
