//! Admission of manifests without an API server: the same schema, defaults and CEL rules. Pure.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use kube::CustomResourceExt;
use kube::core::cel::{CompiledSchema, apply_defaults, compile_schema, validate_compiled};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

use crate::crd;

mod structure;

/// An admission error: the invalid field and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
#[error("{path}: {message}")]
pub struct Refusal {
    /// The field path, such as `spec.listeners[0].port`.
    pub path: String,
    /// How to fix the error.
    pub message: String,
}

/// Whether a name is a DNS subdomain, as the API server requires. Local mode uses it in paths.
#[must_use]
pub fn is_object_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.len() <= 253
        && name.split('.').all(|label| {
            let bytes = label.as_bytes();
            bytes.first().copied().is_some_and(is_plain)
                && bytes.last().copied().is_some_and(is_plain)
                && bytes.iter().all(|byte| is_plain(*byte) || *byte == b'-')
        })
}

/// Validates manifests of one kind. Its rules are compiled once, on first use.
#[derive(Debug)]
pub struct Admission(Arc<LazyLock<Rules>>);

#[derive(Debug)]
struct Rules {
    schema: Value,
    compiled: CompiledSchema,
}

impl Rules {
    fn of<K: CustomResourceExt>() -> Self {
        let mut crd = serde_json::to_value(crd::<K>()).unwrap_or_default();
        let mut schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
        // The API server applies the status default on read, not on admission.
        if let Some(status) = schema["properties"]["status"].as_object_mut() {
            status.remove("default");
        }
        let compiled = compile_schema(&schema);
        Self { schema, compiled }
    }
}

impl Admission {
    /// Returns the validator for kind `K`.
    #[must_use]
    pub fn of<K: CustomResourceExt>() -> Self {
        static KINDS: Mutex<BTreeMap<&str, Arc<LazyLock<Rules>>>> = Mutex::new(BTreeMap::new());
        let mut kinds = KINDS.lock().unwrap_or_else(PoisonError::into_inner);
        let rules = kinds.entry(K::crd_name());
        Self(Arc::clone(rules.or_insert_with(|| Arc::new(LazyLock::new(Rules::of::<K>)))))
    }

    /// Validates and parses a manifest, given the previous object for an update.
    ///
    /// Like the API server, it treats `null` as unset and applies defaults.
    ///
    /// # Errors
    /// Every error that the API server would report, sorted by path.
    pub fn admit<K: DeserializeOwned>(
        &self,
        manifest: &Value,
        old: Option<&Value>,
    ) -> Result<K, Vec<Refusal>> {
        let mut manifest = manifest.clone();
        prune_nulls(&self.0.schema, &mut manifest);
        let manifest = apply_defaults(&self.0.schema, &manifest);
        let mut refusals = structure::refusals(&self.0.schema, &manifest);
        if refusals.is_empty()
            && let Err(errors) = validate_compiled(&self.0.compiled, &manifest, old)
        {
            refusals.extend(errors.into_iter().map(|error| Refusal {
                path: error.field_path.trim_start_matches('.').to_owned(),
                message: error.message,
            }));
        }
        if !refusals.is_empty() {
            refusals.sort();
            refusals.dedup();
            return Err(refusals);
        }
        K::deserialize(&manifest)
            .map_err(|error| vec![Refusal { path: String::new(), message: error.to_string() }])
    }
}

/// A field without a type keeps the `null`s within it, such as the defaults of an Avro schema.
fn prune_nulls(schema: &Value, value: &mut Value) {
    let is_open = schema["x-kubernetes-preserve-unknown-fields"] == true;
    match value {
        _ if is_open && schema["type"].is_null() && schema["properties"].is_null() => {}
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            for (name, value) in fields {
                prune_nulls(&schema["properties"][name], value);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|it| prune_nulls(&schema["items"], it)),
        _ => {}
    }
}
