//! The trait for declared kinds, and their type-erased registry. Pure.

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use broker_admin_api::IntegrationStatus as Reported;
use broker_policy::{Record, RecordKey, records};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::each_declared;
use operator_api::kinds::{self as api, CustomResourceExt, HasStatus, Namespaced};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::compile::OtherObjects;
use super::credentials::FindSecret;
use super::{FindConfigMap, FindModule, Placeholder, Status, StorageDemand};
use crate::cluster::SecretFiles;
use crate::condition::Finding;
use crate::policy::{Problem, ProblemReason};

/// Finds the objects that a spec refers to, by their names.
#[derive(Clone, Copy)]
pub struct Find<'a> {
    /// Finds a Secret.
    pub secret: FindSecret<'a>,
    /// Finds a ConfigMap.
    pub config_map: FindConfigMap<'a>,
    /// Finds an extension's module.
    pub module: FindModule<'a>,
}

impl Debug for Find<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Find")
    }
}

/// The objects that a platform must watch for a declared object. It watches Secrets by label.
#[derive(Debug, Default)]
pub struct Inputs<'a> {
    /// The name of the MqttCluster.
    pub cluster: &'a str,
    /// The names of ConfigMaps.
    pub config_maps: BTreeSet<&'a str>,
}

/// A kind whose objects each become one record of the brokers. Its status has the fields of [`Status`].
pub trait Declared:
    Namespaced + CustomResourceExt + HasStatus<Status: Default + Serialize + DeserializeOwned>
{
    /// The record.
    type Record: records::Kind + Debug + PartialEq + Send + Sync;
    /// The kind's static properties.
    const TRAITS: Traits;

    /// The objects that it refers to.
    fn inputs(&self) -> Inputs<'_>;

    /// Builds the object's record, and registers its Secret entries in `files`.
    ///
    /// This runs on every reconcile, so expensive work belongs in [`Self::check`].
    ///
    /// # Errors
    /// A reference cannot be resolved.
    fn compile(&self, files: &mut SecretFiles, find: Find<'_>) -> Result<Self::Record, Problem>;

    /// Validates a record after it, or one of the `others` it reads, changes. Returns warnings.
    ///
    /// # Errors
    /// The field that must change.
    fn check(record: &Self::Record, others: &OtherObjects<'_>) -> Result<Vec<String>, Problem>;

    /// Writes the counters of the `whole` cluster into a status.
    fn count(status: &mut Self::Status, whole: &Reported);

    /// The record that protects its topics until it has a valid one.
    fn placeholder(&self) -> Option<Placeholder> {
        None
    }

    /// The record's maximum storage, for a kind that stores messages.
    fn room(_: &Self::Record) -> StorageDemand {
        StorageDemand::default()
    }
}

/// The static properties of a kind.
#[derive(Clone, Copy, Debug)]
pub struct Traits {
    /// The maximum number of objects per cluster.
    pub objects_max: usize,
    /// Whether it refers to objects of other kinds, and so is validated after them.
    pub has_references: bool,
    /// Whether it stores messages, which are lost on deletion.
    pub has_queue: bool,
    /// Whether it has a target, and so the condition `Connected`.
    pub has_target: bool,
    /// Whether validation compares with the active record, which must then be read before a push.
    pub needs_active_record: bool,
    /// Derives a condition of its own from the brokers' merged reports.
    pub condition: fn(&Reported) -> Option<Finding>,
}

impl Traits {
    /// The defaults.
    pub(super) const DEFAULT: Self = Self {
        objects_max: broker_config::INTEGRATIONS_MAX,
        has_references: false,
        has_queue: false,
        has_target: false,
        needs_active_record: false,
        condition: |_| None,
    };
}

/// The declared kinds. Kinds that refer to others come last.
pub static DECLARED: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let mut kinds = Vec::from(each_declared!(K => Kind::of::<K>()));
    kinds.sort_by_key(|kind| kind.traits.has_references);
    kinds
});

/// One declared kind.
#[derive(Debug)]
pub struct Kind {
    api: &'static api::Kind,
    /// The kind of its records.
    pub(super) record: &'static str,
    /// Its traits.
    pub traits: Traits,
    /// Reads an object.
    pub parse: fn(Value) -> serde_json::Result<Object>,
}

impl Kind {
    fn of<K: Declared>() -> Self {
        Self {
            api: api::Kind::of::<K>(),
            record: <K::Record as records::Kind>::KIND,
            traits: K::TRAITS,
            parse: |json| Ok(Box::new(Arc::new(K::deserialize(&json)?))),
        }
    }

    /// The declared kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        DECLARED.iter().find(|kind| kind.name() == name)
    }

    /// The declared kind that produces this record.
    #[must_use]
    pub fn of_record(key: &RecordKey) -> Option<&'static Self> {
        DECLARED.iter().find(|kind| kind.record == key.kind_name())
    }
}

impl Deref for Kind {
    type Target = api::Kind;

    fn deref(&self) -> &api::Kind {
        self.api
    }
}

/// An object of any declared kind. It holds an `Arc` of its type, so a clone is cheap.
pub type Object = Box<dyn AnyObject>;

/// The methods of an [`Object`].
pub trait AnyObject: Any + Debug + Send + Sync {
    /// Its kind, as in a manifest.
    fn kind(&self) -> &'static str;
    /// The traits of its kind.
    fn traits(&self) -> Traits;
    /// The key of its record.
    fn key(&self) -> RecordKey;
    /// The name of its cluster.
    fn cluster(&self) -> &str;
    /// Its metadata.
    fn metadata(&self) -> &ObjectMeta;
    /// Its mutable metadata.
    fn metadata_mut(&mut self) -> &mut ObjectMeta;
    /// Its status.
    fn status(&self) -> Option<Status>;
    /// Replaces its status.
    fn set_status(&mut self, status: Option<&Status>);
    /// See [`Declared::count`].
    fn count(&self, status: &mut Status, whole: &Reported);
    /// See [`Inputs::config_maps`].
    fn config_maps(&self) -> BTreeSet<&str>;
    /// The whole object.
    fn to_json(&self) -> Value;
    /// See [`Declared::compile`].
    ///
    /// # Errors
    /// A reference can't be followed.
    fn compile(
        &self,
        files: &mut SecretFiles,
        find: Find<'_>,
    ) -> Result<Box<dyn Unchecked>, Problem>;
    /// See [`Declared::placeholder`].
    fn placeholder(&self) -> Option<Placeholder>;
    /// A cheap clone.
    fn share(&self) -> Object;

    /// Its name.
    fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }
}

impl<K: Declared> AnyObject for Arc<K> {
    fn kind(&self) -> &'static str {
        api::Kind::of::<K>().name()
    }
    fn traits(&self) -> Traits {
        K::TRAITS
    }
    fn key(&self) -> RecordKey {
        RecordKey::of::<K::Record>(self.name())
    }
    fn cluster(&self) -> &str {
        K::inputs(self).cluster
    }
    fn metadata(&self) -> &ObjectMeta {
        K::meta(self)
    }
    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        K::meta_mut(Arc::make_mut(self))
    }
    fn status(&self) -> Option<Status> {
        K::status(self).map(convert_status)
    }
    fn set_status(&mut self, status: Option<&Status>) {
        *K::status_mut(Arc::make_mut(self)) = status.map(convert_status);
    }
    fn count(&self, status: &mut Status, whole: &Reported) {
        let mut typed: K::Status = convert_status(status);
        K::count(&mut typed, whole);
        status.own = convert_status::<Status>(&typed).own;
    }
    fn config_maps(&self) -> BTreeSet<&str> {
        K::inputs(self).config_maps
    }
    fn to_json(&self) -> Value {
        json!(**self)
    }
    fn compile(
        &self,
        files: &mut SecretFiles,
        find: Find<'_>,
    ) -> Result<Box<dyn Unchecked>, Problem> {
        Ok(Box::new(RecordOf::<K>(K::compile(self, files, find)?)))
    }
    fn placeholder(&self) -> Option<Placeholder> {
        K::placeholder(self)
    }

    fn share(&self) -> Object {
        Box::new(Arc::clone(self))
    }
}

/// A kind's own status as a [`Status`], or the reverse.
fn convert_status<T: Default + DeserializeOwned>(status: &impl Serialize) -> T {
    T::deserialize(&json!(status)).unwrap_or_default()
}

impl dyn AnyObject {
    /// The object, if it is a `K`.
    #[must_use]
    pub fn downcast<K: Declared>(&self) -> Option<&Arc<K>> {
        (self as &dyn Any).downcast_ref()
    }
}

impl Clone for Object {
    fn clone(&self) -> Self {
        self.share()
    }
}

/// An unvalidated record of any declared kind.
pub trait Unchecked: Any + Debug + Send + Sync {
    /// The record as the brokers store it, and warnings.
    ///
    /// # Errors
    /// The field that must change.
    fn check(&self, others: &OtherObjects<'_>) -> Result<(Record, Vec<String>), Problem>;
    /// See [`Declared::room`].
    fn room(&self) -> StorageDemand;
    /// Whether `other` is an equal record.
    fn equals(&self, other: &dyn Any) -> bool;
}

#[derive(Debug)]
struct RecordOf<K: Declared>(K::Record);

impl<K: Declared> Unchecked for RecordOf<K> {
    fn check(&self, others: &OtherObjects<'_>) -> Result<(Record, Vec<String>), Problem> {
        let warnings = K::check(&self.0, others)?;
        let record = Record::of(&self.0)
            .map_err(|why| Problem::new(ProblemReason::InvalidSpec, why.to_string()))?;
        Ok((record, warnings))
    }
    fn room(&self) -> StorageDemand {
        K::room(&self.0)
    }
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<Self>().is_some_and(|other| self.0 == other.0)
    }
}

impl PartialEq for dyn Unchecked {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}
