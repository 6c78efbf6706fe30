//! An untyped API object whose content can never fail the decoding of a response. Pure.

use std::borrow::Cow;
use std::fmt;

use kube::api::{ApiResource, ObjectMeta};
use kube::core::DynamicResourceScope;
use kube::{Api, Client, Resource};
use operator_core::lenient_decode::DEPTH_MAX;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// Unlike kube's `DynamicObject`, it tolerates any nesting, and any time in `managedFields`.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct RawObject {
    /// The input of [`operator_core::lenient_decode`].
    pub(crate) json: Value,
    /// Only the name, namespace and resource version.
    #[serde(skip)]
    metadata: ObjectMeta,
}

impl RawObject {
    pub(crate) fn new(json: Value) -> Self {
        let [name, namespace, resource_version] = ["name", "namespace", "resourceVersion"]
            .map(|field| json["metadata"][field].as_str().map(str::to_owned));
        Self {
            json,
            metadata: ObjectMeta { name, namespace, resource_version, ..ObjectMeta::default() },
        }
    }

    /// The API of the kind `K`, in one namespace or in all.
    pub(crate) fn api<K: Resource<DynamicType = ()>>(
        client: &Client,
        namespace: Option<&str>,
    ) -> Api<Self> {
        let kind = ApiResource::erase::<K>(&());
        match namespace {
            Some(namespace) => Api::namespaced_with(client.clone(), namespace, &kind),
            None => Api::all_with(client.clone(), &kind),
        }
    }
}

impl Resource for RawObject {
    type DynamicType = ApiResource;
    type Scope = DynamicResourceScope;

    fn kind(of: &ApiResource) -> Cow<'_, str> {
        of.kind.as_str().into()
    }
    fn group(of: &ApiResource) -> Cow<'_, str> {
        of.group.as_str().into()
    }
    fn version(of: &ApiResource) -> Cow<'_, str> {
        of.version.as_str().into()
    }
    fn plural(of: &ApiResource) -> Cow<'_, str> {
        of.plural.as_str().into()
    }
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl<'de> Deserialize<'de> for RawObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // An object that was cut is still too deep to decode, even as an item of a list.
        Levels(DEPTH_MAX + 2).deserialize(deserializer).map(Self::new)
    }
}

/// Reads JSON to this depth. Deeper values become `null`: skipping has no recursion limit.
struct Levels(usize);

impl<'de> DeserializeSeed<'de> for Levels {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.0.checked_sub(1) {
            Some(below) => deserializer.deserialize_any(Self(below)),
            None => IgnoredAny::deserialize(deserializer).map(|_| Value::Null),
        }
    }
}

impl<'de> Visitor<'de> for Levels {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }
    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }
    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(Self(self.0)).transpose()).collect()
    }
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(key) = entries.next_key()? {
            map.insert(key, entries.next_value_seed(Self(self.0))?);
        }
        Ok(map.into())
    }
}
