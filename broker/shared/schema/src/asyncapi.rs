//! Generates an AsyncAPI 3.0 document for the topics that have schemas.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::{PayloadEncoding, ProtobufSchema, SchemaSpec, SchemaText, SchemaVersion};
use serde_json::{Map, Value, json};

use crate::json::document::{Document, each_subschema};

/// The keywords that draft 7 lacks.
const NEWER_KEYWORDS: &str = "$anchor $dynamicRef $recursiveRef dependentRequired \
                              dependentSchemas maxContains minContains prefixItems \
                              unevaluatedItems unevaluatedProperties";

/// Describes the messages that the cluster named `title` accepts.
///
/// Each topic filter of a schema is a channel with an operation, and each active version is a
/// message. The document's own version is the sum of the schemas' highest versions.
pub fn asyncapi<'a>(title: &str, specs: impl IntoIterator<Item = &'a SchemaSpec>) -> Value {
    let specs = specs.into_iter().filter(|spec| !spec.topics.is_empty());
    let specs: BTreeMap<_, _> = specs.map(|spec| (&spec.name, spec)).collect();
    let (mut channels, mut operations, mut messages) = (Map::new(), Map::new(), Map::new());
    let mut revision = 0;
    for spec in specs.into_values() {
        revision += spec.versions.iter().map(|v| u64::from(v.version)).max().unwrap_or(0);
        let mut own = Map::new();
        for version in spec.versions.iter().filter(|version| !version.retired) {
            let id = unused_id(&format!("{}.v{}", spec.name, version.version), &messages);
            own.insert(id.clone(), json!({"$ref": format!("#/components/messages/{id}")}));
            messages.insert(id.clone(), message(&id, spec, version));
        }
        for filter in &spec.topics {
            let id = unused_id(&spec.name, &channels);
            let target = json!({"$ref": format!("#/channels/{id}")});
            operations.insert(id.clone(), json!({"action": "receive", "channel": target}));
            let mut channel = channel(spec, filter);
            channel["messages"] = own.clone().into();
            channels.insert(id, channel);
        }
    }
    json!({
        "asyncapi": "3.0.0",
        "info": {"title": title, "version": revision.to_string()},
        "channels": channels,
        "operations": operations,
        "components": {"messages": messages},
    })
}

/// Returns an unused key that is valid in AsyncAPI.
fn unused_id(name: &str, taken: &Map<String, Value>) -> String {
    let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c), "_");
    let numbered = (2..).map(|number| format!("{plain}_{number}"));
    let mut ids = std::iter::once(plain.clone()).chain(numbered);
    ids.find(|id| !taken.contains_key(id)).unwrap_or_default()
}

fn channel(spec: &SchemaSpec, filter: &str) -> Value {
    let mut parameters = Map::new();
    let levels = filter.split('/').zip(1..).map(|(level, number)| {
        let parameter = match level {
            "+" => json!({"description": "Any one level."}),
            "#" => json!({"description": "Any number of levels."}),
            // An address can't escape these.
            _ if level.contains(['{', '}', '?']) => json!({"enum": [level]}),
            _ => return level.to_owned(),
        };
        parameters.insert(format!("level{number}"), parameter);
        format!("{{level{number}}}")
    });
    let address = levels.collect::<Vec<_>>().join("/");
    let mut description = format!("The schema {} validates messages on {filter}.", spec.name);
    if spec.transform.is_some() {
        description +=
            " It transforms them, so subscribers may receive a different payload or topic.";
    }
    let mut channel = json!({"address": address, "description": description});
    if !parameters.is_empty() {
        channel["parameters"] = parameters.into();
    }
    channel
}

fn message(id: &str, spec: &SchemaSpec, version: &SchemaVersion) -> Value {
    let (content_type, summary, source, payload) = if let Some(SchemaText { source, .. }) =
        &version.json_schema
    {
        let (content_type, summary) = match spec.json.encoding {
            PayloadEncoding::Json => ("application/json", "JSON."),
            PayloadEncoding::Cbor => ("application/cbor", "CBOR."),
            PayloadEncoding::Text => ("text/plain", "Text."),
        };
        (content_type, summary.to_owned(), &**source, json_payload(id, source))
    } else if let Some(SchemaText { source, .. }) = &version.avro {
        ("avro/binary", "An Avro datum.".to_owned(), &**source, avro_payload(source))
    } else if let Some(schema) = &version.protobuf {
        let summary = format!("A Protobuf message {}", schema.message).trim_end().to_owned() + ".";
        ("application/x-protobuf", summary, &*schema.source, protobuf_payload(schema))
    } else {
        ("application/x-protobuf", "A Sparkplug B 3.0 payload.".to_owned(), "", None)
    };
    let title = format!("{}, version {}", spec.name, version.version);
    let mut message = json!({"title": title, "summary": summary, "contentType": content_type});
    match payload {
        Some((format, schema)) => {
            message["payload"] = json!({"schemaFormat": format, "schema": schema})
        }
        None if source.is_empty() => {}
        // One payload that AsyncAPI's parser cannot read would invalidate the whole document.
        None => message["x-definition"] = source.into(),
    }
    message
}

/// The parser resolves every `$ref` key, even in data, and only as a pointer from the root.
fn json_payload(id: &str, source: &str) -> Option<(String, Value)> {
    let mut schema = Document::read(source).ok()?.value;
    let (root, mut pointers) = (schema.clone(), 0);
    each_subschema(&mut schema, &mut |part| {
        let pointer = part.get("$ref").and_then(|it| it.as_str()?.strip_prefix('#'));
        pointers += usize::from(pointer.is_some_and(|it| root.pointer(it).is_some()));
    });
    let has_one_base = count_keys(&root, "$id") == usize::from(root.get("$id").is_some());
    let is_plain = pointers == count_keys(&root, "$ref")
        && (pointers == 0 || has_one_base)
        && root.is_object()
        && root.get("$ref").is_none()
        && (draft(&root) != "draft-07"
            || jsonschema::draft7::meta::is_valid(&root) && !has_member(&root, &is_unusual_enum));
    let format = format!("application/schema+json;version={}", draft(&schema));
    prefix_pointers(&mut schema, &format!("#/components/messages/{id}/payload/schema"));
    is_plain.then_some((format, schema))
}

fn avro_payload(source: &str) -> Option<(String, Value)> {
    let schema = Document::read(source).ok()?.value;
    let is_plain = schema["type"] == "record" && !has_member(&schema, &is_unusual_avro);
    is_plain.then(|| ("application/vnd.apache.avro+json;version=1.9.0".to_owned(), schema))
}

/// The parser has no imports, and cannot be told which message is the payload.
fn protobuf_payload(schema: &ProtobufSchema) -> Option<(String, Value)> {
    let source = &schema.source;
    let syntax = if source.contains("\"proto3\"") || source.contains("'proto3'") { 3 } else { 2 };
    let is_plain = !source.is_empty() && crate::protobuf::is_single_message(schema);
    is_plain.then(|| (format!("application/vnd.google.protobuf;version={syntax}"), json!(source)))
}

/// Tools need only support draft 7, so it is the default if the schema's keywords allow.
fn draft(schema: &Value) -> &'static str {
    let named = schema["$schema"].as_str().unwrap_or_default();
    let drafts = ["draft-04", "draft-06", "draft-07", "2019-09", "2020-12"];
    drafts.into_iter().find(|draft| named.contains(draft)).unwrap_or_else(|| {
        let is_newer = NEWER_KEYWORDS.split(' ').any(|keyword| count_keys(schema, keyword) > 0);
        if is_newer { "2020-12" } else { "draft-07" }
    })
}

fn count_keys(value: &Value, key: &str) -> usize {
    count_members(value, &|name, _| name == key)
}

/// Prefixes pointers with the schema's location: tools resolve them from the document root.
fn prefix_pointers(value: &mut Value, place: &str) {
    match value {
        Value::Object(members) => {
            if let Some(Value::String(address)) = members.get_mut("$ref")
                && (address == "#" || address.starts_with("#/"))
            {
                address.replace_range(..1, place);
            }
            // `$id` would change the base of the pointers.
            members.retain(|name, member| name != "$id" || !member.is_string());
            members.values_mut().for_each(|member| prefix_pointers(member, place));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| prefix_pointers(item, place)),
        _ => {}
    }
}

/// Whether a member is valid Avro, but not in the parser's stricter grammar.
fn is_unusual_avro(key: &str, value: &Value) -> bool {
    let is_name = |name: &Value| {
        name.as_str().is_some_and(|it| {
            it.starts_with(|c: char| !c.is_ascii_digit())
                && it.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        })
    };
    match key {
        "$ref" => true,
        "name" => !is_name(value),
        "aliases" => value.as_array().is_none_or(|all| !all.iter().all(is_name)),
        "namespace" | "doc" => !value.is_string(),
        "order" => !matches!(value.as_str(), Some("ascending" | "descending" | "ignore")),
        "type" | "items" | "values" => {
            *value == json!([]) || value.is_object() && !value["type"].is_string()
        }
        _ => false,
    }
}

/// The parser's draft 7 needs enums to be non-empty and unique.
fn is_unusual_enum(key: &str, value: &Value) -> bool {
    let all = value.as_array().filter(|_| key == "enum");
    all.is_some_and(|all| {
        BTreeSet::from_iter(all.iter().map(Value::to_string)).len() < all.len().max(1)
    })
}

fn has_member(value: &Value, is_wanted: &dyn Fn(&str, &Value) -> bool) -> bool {
    count_members(value, is_wanted) > 0
}

fn count_members(value: &Value, is_wanted: &dyn Fn(&str, &Value) -> bool) -> usize {
    match value {
        Value::Object(members) => members
            .iter()
            .map(|(key, it)| usize::from(is_wanted(key, it)) + count_members(it, is_wanted))
            .sum(),
        Value::Array(items) => items.iter().map(|item| count_members(item, is_wanted)).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> Value {
        let tree = "$id: urn:tree\nproperties: {next: {$ref: '#'}, n: {$ref: '#/$defs/n'}}\n\
                    $defs: {n: {type: number}}";
        let proto = "syntax = \"proto3\"; message Reading { double t = 1; }";
        let avro = "{type: record, name: Reading, fields: [{name: t, type: double}]}";
        let specs: Vec<SchemaSpec> = serde_json::from_value(json!([
            {"name": "iot/tree", "topics": ["fleet/+/tree/#", "a/{b}"], "versions": [
                {"version": 1, "retired": true, "json_schema": {"source": "{}"}},
                {"version": 2, "json_schema": {"source": tree}},
            ]},
            {"name": "iot_tree", "topics": ["plant"], "transform": "SELECT 1 AS a", "versions": [
                {"version": 1, "protobuf": {"source": proto, "message": "Reading"}},
                {"version": 2, "avro": {"source": avro}},
                {"version": 3, "json_schema": {"source": "prefixItems: [true]"}},
            ]},
            {"name": "nodes", "topics": ["spBv1.0/#"], "versions": [{"version": 1, "sparkplug_b": {}}]},
            {"name": "for-rules", "versions": [{"version": 9, "sparkplug_b": {}}]},
        ]))
        .unwrap();
        asyncapi("fleet", &specs)
    }

    #[test]
    fn each_filter_is_a_channel_whose_wildcards_are_parameters() {
        let document = document();
        let channels = document["channels"].as_object().unwrap();
        let addresses: Vec<_> = channels.values().map(|channel| &channel["address"]).collect();
        let expected = ["fleet/{level2}/tree/{level4}", "a/{level2}", "plant", "spBv1.0/{level2}"];
        assert_eq!(addresses, expected);
        assert_eq!(channels["iot_tree_2"]["parameters"], json!({"level2": {"enum": ["{b}"]}}));
        assert!(channels.keys().eq(document["operations"].as_object().unwrap().keys()));
        assert_eq!(document["info"], json!({"title": "fleet", "version": "6"}));
    }

    #[test]
    fn each_active_version_is_a_message_in_its_format() {
        let document = document();
        let messages = document["components"]["messages"].as_object().unwrap();
        let format = |message: &Value| message["payload"]["schemaFormat"].clone();
        let formats = Value::from_iter(messages.iter().map(|(id, own)| (id.clone(), format(own))));
        let expected = json!({
            "iot_tree.v1": "application/vnd.google.protobuf;version=3",
            "iot_tree.v2": "application/schema+json;version=draft-07",
            "iot_tree.v2_2": "application/vnd.apache.avro+json;version=1.9.0",
            "iot_tree.v3": "application/schema+json;version=2020-12",
            "nodes.v1": null,
        });
        assert_eq!(formats, expected);
    }

    #[test]
    fn every_reference_leads_to_its_part_of_the_document() {
        let document = document();
        let text = document.to_string();
        let pointers =
            text.split("\"$ref\":\"#").skip(1).map(|rest| rest.split('"').next().unwrap());
        let targets: Vec<_> = pointers.map(|pointer| document.pointer(pointer).unwrap()).collect();
        assert_eq!(targets.len(), 12);
        assert!(targets.contains(&&json!({"type": "number"})) && !targets.contains(&&document));
    }
}
