//! Chooses edits from the CRDs' schemas.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::controllers::generated::{Field, GENERATORS, Generator, child};

static PORTS: LazyLock<u16> = LazyLock::new(|| test_kit::free_ports(8));

/// The deletion of one object, or a change to one of its fields.
pub(super) struct Edit {
    /// Such as `MqttUser/own spec.suspended;` or `MqttUser/own deleted;`.
    pub(super) name: String,
    /// The object's position in [`objects`].
    pub(super) index: usize,
    field: Option<(&'static Generator, &'static Field)>,
}

pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// The objects before any edit. The first is the MqttCluster.
pub(super) fn objects() -> Vec<Value> {
    let mut objects: Vec<Value> = serde_yaml::from_str(include_str!("objects.yaml")).unwrap();
    for object in objects.iter_mut().filter(|it| it["kind"] != "Secret") {
        object["apiVersion"] = json!("mqtt.dunlin.io/v1alpha1");
        if object["metadata"]["namespace"].is_string() {
            object["spec"]["clusterRef"] = json!({"name": "fleet", "namespace": "default"});
        } else if object["kind"] != "MqttCluster" {
            object["spec"]["clusterRef"] = json!({"name": "fleet"});
        }
    }
    objects
}

/// One edit for each object and for each field of its spec, in the seed's order.
pub(super) fn all(seed: u64) -> Vec<Edit> {
    let mut edits = Vec::new();
    for (index, object) in objects().iter().enumerate() {
        let id = format!("{}/{}", object["kind"], object["metadata"]["name"]).replace('"', "");
        edits.push(Edit { name: format!("{id} deleted;"), index, field: None });
        for generator in GENERATORS.iter().filter(|it| object["kind"] == it.kind.name()) {
            for field in generator.fields.iter().filter(|it| it.path[0] == "spec") {
                let name = format!("{id} {};", field.path.join("."));
                edits.push(Edit { name, index, field: Some((generator, field)) });
            }
        }
    }
    edits.sort_by_key(|edit| hash((seed, &edit.name)));
    edits
}

impl Edit {
    /// The edited object, which is null if deleted, and whether the API server would admit it.
    pub(super) fn apply(&self, object: &Value, seed: u64) -> (Value, bool) {
        let Some((generator, field)) = self.field else { return (Value::Null, true) };
        let admit = |new: &Value, old| generator.kind.admission.admit::<Value>(new, old);
        let old = admit(object, None).unwrap();
        let pointer = format!("/{}", field.path.join("/"));
        let current = old.pointer(&pointer);
        let mut values = field.values.clone();
        // Null removes the field.
        values.extend(object.pointer(&pointer).map(|_| Value::Null));
        values.extend(current.and_then(Value::as_str).map(|text| json!(format!("{text}x"))));
        values.retain(|value| Some(value) != current);
        // Consecutive seeds take different values.
        values.sort_by_cached_key(|value| hash((&self.name, value)));
        let first = seed as usize % values.len().max(1);
        values.rotate_left(first);
        let mut candidates = values.iter().map(|value| {
            let mut edited = generator.with(object, field, value);
            confine("spec", &mut edited["spec"], child(&generator.schema, "spec"), *PORTS);
            let is_admitted = admit(&edited, Some(&old)).is_ok();
            (edited, is_admitted)
        });
        let first = candidates.clone().next().unwrap_or((object.clone(), true));
        candidates.find(|(_, is_admitted)| *is_admitted).unwrap_or(first)
    }
}

/// Keeps the brokers, and all that they connect to, on the eight loopback ports from `port`.
fn confine(key: &str, value: &mut Value, schema: &Value, port: u16) {
    let is_url = key.to_lowercase().contains("url") || key == "issuer";
    match value {
        Value::String(text) if is_url => *text = format!("https://127.0.0.1:{port}"),
        Value::String(text) if key.starts_with("address") => *text = format!("127.0.0.1:{port}"),
        Value::Number(count) if key == "replicas" && count.as_u64() > Some(4) => *count = 4.into(),
        Value::Array(items) => {
            items.iter_mut().for_each(|item| confine(key, item, &schema["items"], port));
        }
        Value::Object(fields) => {
            // The fixture overrides the listener's port.
            if key != "listeners" && schema["properties"]["port"].is_object() {
                fields.insert("port".to_owned(), json!(port + 1));
            }
            fields.iter_mut().for_each(|(key, it)| confine(key, it, child(schema, key), port));
        }
        _ => {}
    }
}
