//! The table of kinds. Pure.
//!
//! A *declared* kind is one whose objects each become one record of the brokers. Clusters, users,
//! ACLs and backups have code of their own. `docs/develop/adding-a-kind.md` shows how to add a kind.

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
use crate::latest::MqttCluster;
use crate::{MqttAcl, MqttBackup, MqttUser, crd};

/// An array with the value of an expression for each declared kind, which has one line here.
///
/// `each_declared!(K => crd::<K>())` gives their CRDs.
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
    /// Its short name, as `mqs`.
    pub short: &'static str,
    /// Makes its CustomResourceDefinition.
    pub crd: fn() -> CustomResourceDefinition,
    /// Checks its manifests.
    pub admission: Admission,
}

impl Kind {
    fn new<K: CustomResourceExt>() -> Self {
        let short = K::shortnames().first().copied().unwrap_or_default();
        Self { resource: K::api_resource(), short, crd: crd::<K>, admission: Admission::of::<K>() }
    }

    /// The kind of the type `K`.
    ///
    /// # Panics
    /// The table lacks it.
    #[must_use]
    pub fn of<K: Namespaced + CustomResourceExt>() -> &'static Self {
        Self::named(&K::kind(&())).expect("each custom resource has a line in the table")
    }

    /// The kind that a manifest's `kind` names.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        KINDS.iter().find(|kind| kind.name() == name)
    }

    /// Its name in a manifest, as `MqttSink`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.resource.kind
    }

    /// Its name in the plugin's commands, as `sink`.
    #[must_use]
    pub fn word(&self) -> String {
        self.name().trim_start_matches("Mqtt").to_lowercase()
    }

    /// Whether kubectl takes this lower-case word for it.
    #[must_use]
    pub fn is_called(&self, word: &str) -> bool {
        [self.short, &self.resource.plural, &self.name().to_lowercase()].contains(&word)
    }
}

/// The names of all kinds, with commas between them.
#[must_use]
pub fn names() -> String {
    KINDS.iter().map(Kind::name).collect::<Vec<_>>().join(", ")
}

/// The type of a namespaced kind, ours or Kubernetes' own. It can be cached and applied.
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
