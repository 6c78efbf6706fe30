//! Translates Data Hub's schemas and data policies to MqttSchemas.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use operator_migration::Difference::{Different, Translated, Unsupported, Wider};
use operator_migration::{
    Error, Input, Location, Plan, file_name, has_suffix, object_name, resolve,
};
use serde_json::{Value, json};

/// Steps that only observe or annotate a message.
const OBSERVING: [&str; 4] =
    ["log", "System.log", "Metrics.Counter.increment", "Mqtt.UserProperties.add"];

const UNUSED_SCHEMAS: &str = "No data policy validates with these schemas, so they are omitted. If one does, add it to the input";

/// The versions of each schema, as entries of an MqttSchema's `versions`.
type Schemas = BTreeMap<String, BTreeMap<u64, Value>>;

pub(crate) fn is_policy(text: &str) -> bool {
    text.contains("\"matching\"")
        && (text.contains("\"topicFilter\"") || text.contains("\"clientIdRegex\""))
}

fn array_items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The objects of a file: one, an array, or the REST API's `items`.
fn parse_objects(name: &str, text: &str) -> Result<Vec<(Value, Location)>, Error> {
    let file = Location::of_file(name);
    let mut document: Value = serde_json::from_str(text)
        .map_err(|error| file.plus_lines(error.line()).error("this is not valid JSON"))?;
    let all = match document.get_mut("items").map(Value::take).unwrap_or(document) {
        Value::Array(all) => all,
        one => vec![one],
    };
    let line = |object: &Value| {
        text.find(&object["id"].to_string()).map_or(1, |at| text[..at].matches('\n').count() + 1)
    };
    Ok(all
        .into_iter()
        .map(|object| {
            let at = file.plus_lines(line(&object));
            (object, at)
        })
        .collect())
}

/// A schema in the format of the REST API.
fn schema_version(schema: &Value) -> Option<Value> {
    let definition = schema["schemaDefinition"].as_str()?.split_whitespace().collect::<String>();
    let arguments = &schema["arguments"];
    Some(match schema["type"].as_str()?.to_ascii_uppercase().as_str() {
        "JSON" => {
            json!({"jsonSchema": String::from_utf8(BASE64.decode(definition.as_bytes()).ok()?).ok()?})
        }
        "PROTOBUF" => json!({"protobuf": {
            "descriptorSet": definition,
            "message": arguments["messageType"],
            "allowUnknownFields": arguments["allowUnknownFields"] == true || arguments["allowUnknownFields"] == "true",
        }}),
        _ => return None,
    })
}

pub(crate) fn import_policies(input: &Input<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let (mut schemas, mut policies) = (Schemas::new(), Vec::new());
    let mut definitions = Vec::new();
    let is_other_policy = |name: &str| {
        input.main.as_ref().is_some_and(|main| has_suffix(main, ".json") && main != name)
    };
    for name in input.names().filter(|name| has_suffix(name, ".json")) {
        let text = input.text(name).unwrap_or_default();
        let (has_policies, has_schemas) =
            (is_policy(&text) && !is_other_policy(name), text.contains("\"schemaDefinition\""));
        if (has_policies || has_schemas)
            && serde_json::from_str(&text).is_ok_and(|it: Value| it["_links"]["next"].is_string())
        {
            let advice =
                "These responses have more pages. Add those pages, and remove _links from each";
            plan.report.entry_for(Wider, advice, name);
        }
        if has_policies {
            policies.extend(parse_objects(name, &text)?);
        } else if has_schemas {
            for (schema, at) in parse_objects(name, &text)? {
                let unknown = || {
                    at.error("a schema needs an id, the type JSON or PROTOBUF, and a schemaDefinition in Base64")
                };
                let (id, entry) =
                    schema["id"].as_str().zip(schema_version(&schema)).ok_or_else(unknown)?;
                let versions = schemas.entry(id.to_owned()).or_default();
                let number = schema["version"].as_u64().unwrap_or(1);
                if versions.insert(number, entry.clone()).is_some_and(|other| other != entry) {
                    return Err(
                        at.error("another schema has this id and version: give each its version")
                    );
                }
                definitions.push((id.to_owned(), at));
            }
        }
    }
    report_embedded_policies(input, plan);
    let validators =
        policies.iter().flat_map(|(it, _)| array_items(&it["validation"]["validators"]));
    let used = Vec::from_iter(validators.flat_map(|it| array_items(&it["arguments"]["schemas"])));
    for (id, at) in definitions {
        match used.iter().any(|it| it["schemaId"] == id) {
            true => plan.report_line(Translated, "Schemas", &at),
            false => plan.report_line(Unsupported, UNUSED_SCHEMAS, &at),
        }
    }
    if !policies.is_empty() {
        let text = "If several MqttSchemas reject a message, the strictest action applies. An empty retained message is not validated";
        plan.report.add(Different, text);
    }
    for (policy, at) in policies {
        match add_policy(input, &schemas, (&policy, &at), plan) {
            Ok(()) => plan.report_line(Translated, "Data policies", &at),
            Err(reason) => plan.report.entry_for(
                Wider,
                "These policies are omitted, so nothing validates their messages",
                format!("{at}: {reason}"),
            ),
        }
    }
    Ok(())
}

/// Reports the manifests and scripts that contain a policy, possibly with escaped quotes.
fn report_embedded_policies(input: &Input<'_>, plan: &mut Plan<'_>) {
    let is_read =
        |name: &str| has_suffix(name, ".json") && input.text(name).is_ok_and(|it| is_policy(&it));
    let files = input.deployment_files(|text| is_policy(&text.replace('\\', "")));
    for name in files.filter(|name| !is_read(name)) {
        let advice = "The policies in these files were not read. Replace the files with the REST API's JSON responses";
        plan.report.entry_for(Wider, advice, name);
    }
}

/// The JSON Schema in the file `ID.json`, or else in the file `fallback`.
fn schema_file(
    input: &Input<'_>,
    id: &str,
    fallback: Option<String>,
) -> Result<Option<String>, String> {
    // A policy often has the name of its schema, and would accept any JSON if it were read as one.
    let read = |name: &str| {
        input.text(name).ok().filter(|it| !is_policy(it) && !it.contains("\"schemaDefinition\""))
    };
    let own = format!("{id}.json");
    let mut texts = input.names().filter(|name| file_name(name) == own).filter_map(read);
    match texts.next() {
        Some(first) if texts.any(|other| other != first) => {
            Err(format!("several files are named {own:?}: remove all but one"))
        }
        first => Ok(first.or_else(|| read(&fallback?))),
    }
}

/// Finds a schema by its ID, or else as the file `ID.json` or the `schema.json` beside its policy.
fn resolve_schema(
    input: &Input<'_>,
    schemas: &Schemas,
    reference: &Value,
    (policy, is_only): (&Location, bool),
) -> Result<Value, String> {
    let id = reference["schemaId"].as_str().unwrap_or_default();
    let wanted =
        reference["version"].as_u64().or_else(|| reference["version"].as_str()?.parse().ok());
    let found = match schemas.get(id) {
        Some(versions) => {
            wanted.map_or(versions.values().next_back(), |it| versions.get(&it)).cloned()
        }
        None => {
            let fallback = resolve(&policy.file, "schema.json").filter(|_| is_only);
            schema_file(input, id, fallback)?.map(|text| json!({"jsonSchema": text}))
        }
    };
    found.ok_or_else(|| format!("add the schema {id:?} to the input, as the REST API returns it"))
}

fn failure_action(policy: &Value, at: &Location, plan: &mut Plan<'_>) -> Result<Value, String> {
    let mut action = None;
    for (step, has_failed) in
        [("onSuccess", false), ("onFailure", true)].into_iter().flat_map(|(key, has_failed)| {
            array_items(&policy[key]["pipeline"]).iter().map(move |step| (step, has_failed))
        })
    {
        let function = step["functionId"].as_str().unwrap_or_default();
        let topic = step["arguments"]["topic"]
            .as_str()
            .map(|topic| topic.replace("${clientId}", "${clientid}"));
        match function {
            _ if OBSERVING.contains(&function) => {
                let text = "Steps that log, count or add a property are omitted. Use the MqttSchema's status, its metrics or the event schema_validation_failed";
                plan.report_line(Different, text, at);
                // The versions that call this function `log` drop an invalid message by default.
                if has_failed && function == "log" {
                    action = action.or(Some(json!({"action": "Refuse"})));
                }
            }
            "Mqtt.drop" if has_failed => action = action.or(Some(json!({"action": "Refuse"}))),
            "Mqtt.drop" => {}
            "Mqtt.disconnect" if has_failed => action = Some(json!({"action": "Disconnect"})),
            "Delivery.redirectTo" | "to" if has_failed => {
                if step["arguments"]["applyPolicies"] != true {
                    let text = "A redirected message is rejected if it fails an MqttSchema of its new topic, as with applyPolicies. Redirect to topics that no policy covers";
                    plan.report_line(Different, text, at);
                }
                action = Some(json!({"action": "Divert", "topic": topic}))
            }
            _ if has_failed => {
                let text =
                    "Scripts for invalid messages are omitted, and the messages are rejected";
                plan.report_line(Unsupported, text, at);
                action = action.or(Some(json!({"action": "Refuse"})));
            }
            _ => {
                let text = "These policies have steps for valid messages, which an MqttSchema delivers unchanged. Add a transform or an extension";
                plan.report_line(Wider, text, at);
            }
        }
    }
    Ok(action.unwrap_or_else(|| {
        let text = "These policies have no terminal step, so invalid messages are flagged and delivered. If your HiveMQ drops them, set onFailure.action to Refuse";
        plan.report_line(Different, text, at);
        json!({"action": "Flag"})
    }))
}

fn add_policy(
    input: &Input<'_>,
    schemas: &Schemas,
    (policy, at): (&Value, &Location),
    plan: &mut Plan<'_>,
) -> Result<(), String> {
    let filter = policy["matching"]["topicFilter"]
        .as_str()
        .ok_or("write a behavior policy as an MqttSchema's behaviour")?;
    let id = policy["id"].as_str().unwrap_or("policy");
    let on_failure = failure_action(policy, at, plan)?;
    let validators = array_items(&policy["validation"]["validators"]);
    let count: usize =
        validators.iter().map(|it| array_items(&it["arguments"]["schemas"]).len()).sum();
    // A message must pass each MqttSchema, and any one of its versions.
    let mut sets = Vec::new();
    for arguments in validators.iter().map(|validator| &validator["arguments"]) {
        let versions = array_items(&arguments["schemas"])
            .iter()
            .map(|it| resolve_schema(input, schemas, it, (at, count == 1)))
            .collect::<Result<Vec<_>, _>>()?;
        match arguments["strategy"].as_str() {
            _ if versions.is_empty() => return Err("a validator has no schemas".to_owned()),
            Some("ANY_OF") => sets.push(versions),
            _ => sets.extend(versions.into_iter().map(|version| vec![version])),
        }
    }
    if array_items(&policy["onSuccess"]["pipeline"])
        .iter()
        .any(|step| step["functionId"] == "Mqtt.drop")
    {
        let spec = json!({"topics": [filter], "versions": [{"version": 1, "jsonSchema": {"not": {}}}], "required": true});
        plan.add_object("MqttSchema", &object_name(&format!("{id}/drop")), spec, at.to_string());
        plan.report_line(
            Different,
            "These policies also drop valid messages, so a second MqttSchema rejects all",
            at,
        );
    }
    for (index, mut versions) in sets.into_iter().enumerate() {
        (1..)
            .zip(&mut versions)
            .for_each(|(number, version): (u32, _)| version["version"] = json!(number));
        let name =
            object_name(&if index == 0 { id.to_owned() } else { format!("{id}/{}", index + 1) });
        let spec = json!({"topics": [filter], "versions": versions, "compatibility": "None", "onFailure": on_failure, "required": true});
        plan.add_object("MqttSchema", &name, spec, at.to_string());
    }
    Ok(())
}
