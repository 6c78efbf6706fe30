//! Parses and validates one YAML document as an object. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_api::admit::{Refusal, is_object_name};
use operator_api::kinds;
use operator_core::policy::SOURCE_ANNOTATION;
use operator_core::user::SecretData;
use serde_json::Value;

use super::object::{Identity, Kind, ManifestObject};
use super::{ignored_fields, line_numbers};

/// Strict YAML options for manifests: duplicate keys are errors.
pub(super) fn options() -> serde_saphyr::Options {
    serde_saphyr::options! { with_snippet: false, legacy_octal_numbers: false }
}

/// The result of parsing one document.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    /// An object, and notes about it.
    Accepted { identity: Identity, object: ManifestObject, notes: Vec<(Option<usize>, String)> },
    /// Errors with their lines within the document, and the object's identity if known.
    Refused { identity: Option<Identity>, problems: Vec<(Option<usize>, String)> },
    /// A kind that local mode does not support.
    Skipped { message: String },
}

/// Reads one document of `source`; `before` finds the object that it replaces.
pub(crate) fn read(
    text: &str,
    source: &str,
    before: impl Fn(&Identity) -> Option<ManifestObject>,
) -> Outcome {
    let value = match serde_saphyr::from_str_with_options::<Value>(text, options()) {
        Ok(value) => value,
        Err(error) => return yaml_error_outcome(&error),
    };
    let identity = match identity(&value, text) {
        Ok(identity) => identity,
        Err(outcome) => return *outcome,
    };
    if let Some(refused) = wrong_api_version(&identity, &value, text) {
        return refused;
    }
    let old = before(&identity).as_ref().and_then(json_of);
    match validate_object(&identity, &value, old.as_ref(), source) {
        Ok(object) => {
            let notes = notes(&identity, &value, text);
            Outcome::Accepted { identity, object, notes }
        }
        Err(refusals) => {
            let lines = line_numbers::Lines::of(text);
            let problems = refusals.iter().map(|refusal| locate_error(&lines, refusal)).collect();
            Outcome::Refused { identity: Some(identity), problems }
        }
    }
}

fn validate_object(
    identity: &Identity,
    value: &Value,
    old: Option<&Value>,
    source: &str,
) -> Result<ManifestObject, Vec<Refusal>> {
    let admitted = identity.kind.api().map(|kind| kind.admission.admit(value, old)).transpose()?;
    let mut object = match admitted.and_then(|json| ManifestObject::parse(identity.kind, json)) {
        Some(parsed) => parsed
            .map_err(|error| vec![Refusal { path: String::new(), message: error.to_string() }])?,
        None if identity.kind == Kind::ConfigMap => {
            ManifestObject::ConfigMap(Arc::new(entries(value, "binaryData", "data")?))
        }
        None => ManifestObject::Secret(Arc::new(entries(value, "data", "stringData")?)),
    };
    fill_metadata(object.metadata_mut(), identity, source);
    object.clear_status();
    Ok(object)
}

fn yaml_error_outcome(error: &serde_saphyr::Error) -> Outcome {
    let line = error.location().and_then(|location| usize::try_from(location.line()).ok());
    Outcome::Refused { identity: None, problems: vec![(line, reason(error))] }
}

pub(super) fn reason(error: &serde_saphyr::Error) -> String {
    let text = error.without_snippet().render_with_formatter(&serde_saphyr::UserMessageFormatter);
    let text = broker_redact::parser_message(&text);
    format!("invalid YAML: {}", text.lines().next().unwrap_or_default())
}

/// Extracts the kind, namespace and name.
fn identity(value: &Value, text: &str) -> Result<Identity, Box<Outcome>> {
    let refuse = |path: &str, message: String| {
        let problems = vec![(line_numbers::line_of(text, path), message)];
        Box::new(Outcome::Refused { identity: None, problems })
    };
    let Some(kind) = value["kind"].as_str() else {
        let message = format!("kind is missing: set it to {}, Secret or ConfigMap", kinds::names());
        return Err(refuse("", message));
    };
    if kind == "List" {
        // Valid Lists were already expanded. The applied objects are kept.
        return Err(match value["items"].is_array() {
            true => refuse("apiVersion", "apiVersion of a List must be v1".to_owned()),
            false => refuse(
                "items",
                "items of a List must be an array of objects, or [] if empty".to_owned(),
            ),
        });
    }
    let Some(kind) = Kind::all().find(|known| known.as_str() == kind) else {
        let message = match Kind::all().find(|known| known.as_str().eq_ignore_ascii_case(kind)) {
            Some(near) => {
                let message = format!("unknown kind {kind}: use {}", near.as_str());
                return Err(refuse("kind", message));
            }
            // A typo in our own API group, so the applied objects are kept.
            None if is_ours(value) => {
                let message = format!("unknown kind {kind}: use one of {}", kinds::names());
                return Err(refuse("kind", message));
            }
            None => format!(
                "kind {kind} is ignored: local mode supports {}, Secret and ConfigMap",
                kinds::names()
            ),
        };
        return Err(Box::new(Outcome::Skipped { message }));
    };
    let Some(name) = value["metadata"]["name"].as_str().filter(|name| is_object_name(name)) else {
        let message = "metadata.name must be lower-case letters, digits, - and .";
        return Err(refuse("metadata.name", message.to_owned()));
    };
    let namespace = value["metadata"]["namespace"].as_str().unwrap_or("default");
    if !is_object_name(namespace) {
        let message = "metadata.namespace must be lower-case letters, digits and -";
        return Err(refuse("metadata.namespace", message.to_owned()));
    }
    Ok(Identity { kind, namespace: namespace.to_owned(), name: name.to_owned() })
}

/// Whether the API group is that of the operator's own kinds.
fn is_ours(value: &Value) -> bool {
    let version = value["apiVersion"].as_str().and_then(|version| version.split_once('/'));
    version.is_some_and(|(group, _)| group == operator_api::GROUP)
}

fn wrong_api_version(identity: &Identity, value: &Value, text: &str) -> Option<Outcome> {
    let expected = identity.kind.api_version();
    let found = value["apiVersion"].as_str().unwrap_or_default();
    (found != expected).then(|| {
        let message = format!("apiVersion must be {expected}, not {found:?}");
        Outcome::Refused {
            identity: Some(identity.clone()),
            problems: vec![(line_numbers::line_of(text, "apiVersion"), message)],
        }
    })
}

fn locate_error(lines: &line_numbers::Lines, refusal: &Refusal) -> (Option<usize>, String) {
    let message = match refusal.path.as_str() {
        "" => refusal.message.clone(),
        path => format!("{path}: {}", refusal.message),
    };
    (lines.line_at(&refusal.path), message)
}

fn notes(identity: &Identity, value: &Value, text: &str) -> Vec<(Option<usize>, String)> {
    if !matches!(identity.kind, Kind::Cluster | Kind::User) {
        return Vec::new();
    }
    let fields = ignored_fields::fields(value);
    let Some(first) = fields.first() else { return Vec::new() };
    let line = line_numbers::line_of(text, first.split('[').next().unwrap_or(first));
    vec![(line, format!("{}: ignored without Kubernetes", fields.join(", ")))]
}

fn fill_metadata(metadata: &mut ObjectMeta, identity: &Identity, source: &str) {
    let mut kept = ObjectMeta {
        name: Some(identity.name.clone()),
        namespace: Some(identity.namespace.clone()),
        labels: metadata.labels.take(),
        annotations: metadata.annotations.take(),
        ..ObjectMeta::default()
    };
    let annotations = kept.annotations.get_or_insert_with(BTreeMap::new);
    annotations.insert(SOURCE_ANNOTATION.to_owned(), source.to_owned());
    *metadata = kept;
}

/// The object as the API server would store it, for transition rules.
fn json_of(object: &ManifestObject) -> Option<Value> {
    match object {
        ManifestObject::Cluster(object) => serde_json::to_value(&**object).ok(),
        ManifestObject::User(object) => serde_json::to_value(&**object).ok(),
        ManifestObject::Acl(object) => serde_json::to_value(&**object).ok(),
        ManifestObject::Backup(object) => serde_json::to_value(&**object).ok(),
        ManifestObject::Declared(object) => Some(object.to_json()),
        ManifestObject::Secret(_) | ManifestObject::ConfigMap(_) => None,
    }
}

/// A Secret or a ConfigMap, with the names of its fields for Base64 and for plain text.
fn entries(
    value: &Value,
    encoded: &str,
    plain: &str,
) -> Result<(ObjectMeta, SecretData), Vec<Refusal>> {
    let refusal = |path: String, message: &str| Refusal { path, message: message.to_owned() };
    let mut refusals = Vec::new();
    let mut data = SecretData::new();
    for (field, is_encoded) in [(encoded, true), (plain, false)] {
        let entries = match &value[field] {
            Value::Null => continue,
            Value::Object(entries) => entries,
            _ => {
                refusals.push(refusal(field.to_owned(), "must be a map of names to strings"));
                continue;
            }
        };
        for (key, content) in entries {
            // A typo such as `{password:a,b}` turns parts of a value into keys.
            if content.is_null() {
                refusals.push(refusal(
                    field.to_owned(),
                    "an entry has no value: write `key: \"value\"`",
                ));
                continue;
            }
            let path = format!("{field}.{key}");
            let content = match content {
                Value::String(content) if is_encoded => {
                    let text: String = content.split_ascii_whitespace().collect();
                    base64::engine::general_purpose::STANDARD.decode(text).ok()
                }
                Value::String(content) => Some(content.clone().into_bytes()),
                _ => None,
            };
            match content {
                Some(content) => drop(data.insert(key.clone(), content)),
                None if is_encoded => refusals.push(refusal(
                    path,
                    &format!("must be base64; put plain text into {plain} instead of {encoded}"),
                )),
                None => refusals.push(refusal(path, "must be a string: put it in quotes")),
            }
        }
    }
    let metadata = serde_json::from_value(value["metadata"].clone()).map_err(|error| {
        vec![refusal("metadata".to_owned(), &broker_redact::parser_message(&error.to_string()))]
    })?;
    if refusals.is_empty() { Ok((metadata, data)) } else { Err(refusals) }
}
