//! Converts an MqttSchema and its ConfigMaps to the broker's configuration type. Pure.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::{self as config, text_decoding};
use broker_schema::{SchemaFiles, bundle};
use k8s_openapi::api::core::v1::ConfigMap;
use operator_api::kinds::schema::{PayloadEncoding, Protobuf, Version};
use operator_api::{ConfigMapKeyRef, MqttSchema};
use serde::Deserialize as _;
use serde_json::Value;

use crate::enum_conversion::ToConfig;
use crate::policy::{Problem, ProblemReason};

/// The entries of a ConfigMap, from `data` and `binaryData`.
pub type ConfigMapData = BTreeMap<String, Vec<u8>>;

/// Finds a ConfigMap of the object's namespace by its name.
pub type FindConfigMap<'a> = &'a dyn Fn(&str) -> Option<ConfigMapData>;

/// The entries of a ConfigMap.
#[must_use]
pub fn config_map_data(map: ConfigMap) -> ConfigMapData {
    let texts = map.data.into_iter().flatten().map(|(key, text)| (key, text.into_bytes()));
    texts.chain(map.binary_data.into_iter().flatten().map(|(key, bytes)| (key, bytes.0))).collect()
}

/// A schema as the brokers get it. An inline definition becomes indented JSON with sorted keys.
///
/// # Errors
/// A ConfigMap or its key is missing, or a reference is malformed.
pub fn schema_spec(
    object: &MqttSchema,
    find: FindConfigMap<'_>,
) -> Result<config::SchemaSpec, Problem> {
    let spec = &object.spec;
    let versions = spec.versions.iter().enumerate().map(|(at, one)| version(at, one, find));
    let (behaviour, json) = (spec.behaviour.unwrap_or_default(), spec.json.unwrap_or_default());
    Ok(config::SchemaSpec {
        name: object.metadata.name.clone().unwrap_or_default(),
        topics: spec.topics.clone(),
        versions: versions.collect::<Result<_, _>>()?,
        compatibility: spec.compatibility.to_config(),
        on_failure: config::OnFailure {
            action: spec.on_failure.action.to_config(),
            topic: spec.on_failure.topic.clone(),
        },
        transform: spec.transform.clone(),
        json: config::JsonOptions {
            encoding: match json.encoding {
                PayloadEncoding::Cbor => config::PayloadEncoding::Cbor,
                PayloadEncoding::Text => config::PayloadEncoding::Text,
                _ => config::PayloadEncoding::Json,
            },
            ignore_formats: json.ignore_formats,
        },
        behaviour: config::Behaviour {
            forbid_repeats: behaviour.forbid_repeats,
            messages_min: behaviour.messages_min,
            messages_max: behaviour.messages_max,
        },
    })
}

fn version(
    at: usize,
    spec: &Version,
    find: FindConfigMap<'_>,
) -> Result<config::SchemaVersion, Problem> {
    let within = |field: &'static str| {
        move |Problem { reason, message }| {
            Problem::new(reason, format!("spec.versions[{at}].{field}: {message}"))
        }
    };
    let text = |value: Option<&Value>| value.map(|value| definition(value, find)).transpose();
    let protobuf = spec.protobuf.as_ref().map(|spec| protobuf(spec, find)).transpose();
    Ok(config::SchemaVersion {
        version: spec.version,
        retired: spec.retired,
        json_schema: text(spec.json_schema.as_ref()).map_err(within("jsonSchema"))?,
        protobuf: protobuf.map_err(within("protobuf"))?,
        avro: text(spec.avro.as_ref()).map_err(within("avro"))?,
        sparkplug_b: spec.sparkplug_b.as_ref().map(|_| config::SparkplugSchema {}),
    })
}

fn invalid(message: impl Into<String>) -> Problem {
    Problem::new(ProblemReason::InvalidSpec, message)
}

/// JSON Schema ignores unknown keywords, so a mistyped reference would let every payload pass.
fn definition(value: &Value, find: FindConfigMap<'_>) -> Result<config::SchemaText, Problem> {
    let fields = Vec::from_iter(value.as_object().into_iter().flatten());
    let is_reference =
        |key: &str| key == "file" || key.to_lowercase().replace('_', "").starts_with("configmap");
    let source = match (value, fields.as_slice()) {
        (Value::String(text), _) => text.clone(),
        (_, [(key, Value::String(text))]) if *key == "source" => text.clone(),
        (_, [(key, at)]) if *key == "configMapRef" => {
            let at = ConfigMapKeyRef::deserialize(*at)
                .map_err(|_| invalid("write the reference as configMapRef: {name, key}"))?;
            let data = config_map(&at, find)?;
            let source = text_decoding::decode(entry(&at, &data)?);
            let name = at.key.or_else(|| data.keys().next().cloned()).unwrap_or_default();
            bundle(&name, source, &mut Entries(data)).map_err(invalid)?
        }
        _ if fields.iter().any(|(key, _)| is_reference(key)) => {
            return Err(invalid("write the definition itself, or only configMapRef: {name, key}"));
        }
        _ => {
            let mut sorted = value.clone();
            sorted.sort_all_objects();
            format!("{sorted:#}")
        }
    };
    Ok(config::SchemaText { source, file: None })
}

/// A ConfigMap as the files of a JSON Schema. Its keys are paths with `_` for `/`.
struct Entries(ConfigMapData);

impl SchemaFiles for Entries {
    /// Tries the directory of `from`, then its ancestors, then ever shorter ends of the path.
    fn find(&mut self, from: &str, path: &str) -> Option<String> {
        let key = |path: &str| path.trim_start_matches(['.', '/']).replace('/', "_");
        let whole = key(path);
        let dirs = from.rmatch_indices('_').skip(path.matches("../").count());
        let near = dirs.map(|(at, _)| format!("{}{whole}", &from[..=at]));
        let ends = path.match_indices('/').map(|(at, _)| key(&path[at..]));
        let mut keys = near.chain([whole.clone()]).chain(ends);
        // `b.json` in `a_b.json` rarely means that file itself.
        keys.find(|key| self.0.contains_key(key) && (key != from || *key == whole))
    }

    fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    fn read(&mut self, name: &str) -> Result<String, String> {
        Ok(text_decoding::decode(self.0.get(name).cloned().unwrap_or_default()))
    }
}

fn protobuf(spec: &Protobuf, find: FindConfigMap<'_>) -> Result<config::ProtobufSchema, Problem> {
    let mut made = config::ProtobufSchema {
        message: spec.message.clone().unwrap_or_default(),
        source: spec.source.clone().unwrap_or_default(),
        imports: spec.imports.clone(),
        descriptor_set: spec.descriptor_set.iter().flat_map(|it| it.split_whitespace()).collect(),
        file: None,
        allow_unknown_fields: spec.allow_unknown_fields,
    };
    let Some(at) = &spec.config_map_ref else { return Ok(made) };
    if spec.descriptor_set.is_some() || spec.source.is_some() && at.key.is_some() {
        return Err(invalid("set only one of source, descriptorSet and configMapRef.key"));
    }
    let data = config_map(at, find)?;
    if spec.source.is_none() {
        let content = entry(at, &data)?;
        let source = text_decoding::decode(content.clone());
        // The tags of a descriptor set are control characters.
        if source.contains(|it: char| it.is_ascii_control() && !it.is_whitespace()) {
            made.descriptor_set = STANDARD.encode(content);
            return Ok(made);
        }
        made.source = source;
    }
    add_imports(&mut made, &data);
    Ok(made)
}

/// Adds the imported entries. A key cannot contain `/`, so `a/b.proto` maps to the key `a_b.proto`,
/// or else `b.proto`.
fn add_imports(schema: &mut config::ProtobufSchema, data: &ConfigMapData) {
    /// Bounds the copies of one entry under many paths.
    const IMPORTS_MAX: usize = 256;
    let mut unread = Vec::from_iter(schema.imports.values().chain([&schema.source]).cloned());
    while let Some(source) = unread.pop() {
        for path in source.split(['"', '\'']).filter(|part| part.ends_with(".proto")) {
            let file = path.rsplit('/').next().filter(|_| !path.starts_with("google/protobuf/"));
            let found = data.get(&path.replace('/', "_")).or_else(|| data.get(file?));
            if let Some(content) = found
                && !schema.imports.contains_key(path)
                && schema.imports.len() < IMPORTS_MAX
            {
                let text = text_decoding::decode(content.clone());
                schema.imports.insert(path.to_owned(), text.clone());
                unread.push(text);
            }
        }
    }
}

pub(super) fn config_map(
    at: &ConfigMapKeyRef,
    find: FindConfigMap<'_>,
) -> Result<ConfigMapData, Problem> {
    find(&at.name).ok_or_else(|| {
        let message = format!("this namespace has no ConfigMap {:?}: create it", at.name);
        Problem::new(ProblemReason::ConfigMapMissing, message)
    })
}

/// The named entry, or else the only one.
pub(super) fn entry(at: &ConfigMapKeyRef, data: &ConfigMapData) -> Result<Vec<u8>, Problem> {
    let found = match &at.key {
        Some(key) => data.get(key),
        None => data.values().next().filter(|_| data.len() == 1),
    };
    found.cloned().ok_or_else(|| {
        let keys = Vec::from_iter(data.keys().take(16));
        let message =
            format!("set configMapRef.key to a key of ConfigMap {:?}, which has {keys:?}", at.name);
        Problem::new(ProblemReason::ConfigMapIncomplete, message)
    })
}
