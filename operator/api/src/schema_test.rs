//! Tests of the schemas as a whole.

use std::time::Duration;

use kube::core::cel::{compile_schema, validate_compiled};
use serde_json::Value;

use crate::{crds, measure};

/// Walks a schema and returns the paths of strings, lists and maps without a bound.
fn unbounded(schema: &Value, path: &str, found: &mut Vec<String>) {
    let has_bound = match schema["type"].as_str() {
        Some("string") => schema["enum"].is_array() || schema["maxLength"].is_u64(),
        Some("array") => schema["maxItems"].is_u64(),
        Some("object") if schema["properties"].is_object() => true,
        Some("object") => schema["maxProperties"].is_u64(),
        _ => true,
    };
    if !has_bound {
        found.push(path.to_owned());
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        unbounded(field, &format!("{path}.{name}"), found);
    }
    for inner in ["items", "additionalProperties"] {
        if schema[inner].is_object() {
            unbounded(&schema[inner], &format!("{path}[]"), found);
        }
    }
}

#[test]
fn every_string_list_and_map_of_a_spec_is_bounded() {
    for crd in crds() {
        let crd = serde_json::to_value(crd).unwrap();
        let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        let mut found = Vec::new();
        unbounded(spec, "spec", &mut found);
        assert!(found.is_empty(), "{}: {found:?}", crd["metadata"]["name"]);
    }
}

#[test]
fn every_field_is_described() {
    fn walk(schema: &Value, path: &str) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            let is_open = path.starts_with(".status.conditions");
            assert!(is_open || field["description"].is_string(), "{path} has no description");
            walk(field, &path);
            walk(&field["items"], &path);
        }
    }
    for crd in crds() {
        let crd = serde_json::to_value(crd).unwrap();
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        walk(&schema["properties"]["spec"], "spec");
        walk(&schema["properties"]["status"], "status");
    }
}

#[test]
fn no_field_is_nullable() {
    for crd in crds() {
        assert!(!serde_json::to_string(&crd).unwrap().contains("nullable"));
    }
}

/// The chart supports Kubernetes 1.30, which rejects a CRD that uses an unknown CEL function.
#[test]
fn no_rule_has_a_function_that_came_after_kubernetes_1_30() {
    const NEWER: [&str; 11] = [
        "isIP(",
        "ip(",
        "ip.isCanonical(",
        "isCIDR(",
        "cidr(",
        "format.",
        "semver(",
        "isSemver(",
        ".transformList(",
        ".transformMap(",
        ".transformMapEntry(",
    ];
    fn rules(schema: &Value, found: &mut Vec<String>) {
        match schema {
            Value::Object(fields) => {
                found.extend(fields.get("rule").and_then(Value::as_str).map(str::to_owned));
                fields.values().for_each(|inner| rules(inner, found));
            }
            Value::Array(items) => items.iter().for_each(|inner| rules(inner, found)),
            _ => {}
        }
    }
    let mut all = Vec::new();
    for crd in crds() {
        rules(&serde_json::to_value(crd).unwrap(), &mut all);
    }
    assert!(all.len() > 50, "{}", all.len());
    for rule in all {
        for name in NEWER {
            // A longer name with this suffix is a different function.
            let is_called = rule.match_indices(name).any(|(at, _)| {
                !rule[..at].ends_with(|before: char| before.is_ascii_alphanumeric())
            });
            assert!(!is_called, "{name}) in {rule}");
        }
    }
}

#[test]
fn no_item_of_a_list_gets_a_default_that_its_manifest_lacks() {
    fn walk(schema: &Value, path: &str) {
        assert!(!path.contains("[]") || schema["default"].is_null(), "{path} has a default");
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            walk(field, &format!("{path}.{name}"));
        }
        for (inner, mark) in [("items", "[]"), ("additionalProperties", ".*")] {
            if schema[inner].is_object() {
                walk(&schema[inner], &format!("{path}{mark}"));
            }
        }
    }
    for crd in crds() {
        let crd = serde_json::to_value(crd).unwrap();
        walk(
            &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"],
            "spec",
        );
    }
}

/// The fields of all specs, at any depth, with their paths.
fn spec_fields() -> Vec<(String, Value)> {
    fn walk(schema: &Value, path: &str, found: &mut Vec<(String, Value)>) {
        let named = schema["properties"].as_object().into_iter().flatten();
        let unnamed = ["items", "additionalProperties"].map(|inner| ("*", &schema[inner]));
        for (name, field) in named.map(|(name, field)| (name.as_str(), field)).chain(unnamed) {
            if field.is_object() {
                let path = format!("{path}.{name}");
                walk(field, &path, found);
                found.push((path, field.clone()));
            }
        }
    }
    let mut found = Vec::new();
    for crd in crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        walk(&schema["openAPIV3Schema"]["properties"]["spec"], &crd.spec.names.kind, &mut found);
    }
    found
}

/// Checks that a field accepts exactly the range that its error names, however it is written.
fn assert_accepts_its_range(path: &str, message: &str, accepts: impl Fn(&str) -> bool) {
    let mut bounds = message.split([' ', ',']).filter_map(measure::duration);
    let range = bounds.next().unwrap_or_default()..=bounds.next().unwrap_or(Duration::MAX);
    let mut texts =
        ["1d12h", "12h1d", "1d1d", "90d", "3650d", "87600h"].map(str::to_owned).to_vec();
    for bound in [range.start(), range.end()].map(|bound| bound.as_secs().min(u32::MAX.into())) {
        for seconds in bound.saturating_sub(1)..=bound + 1 {
            texts.push(format!("{seconds}s"));
            texts.push(format!("{}d{}s", seconds / 86_400, seconds % 86_400));
        }
    }
    for text in texts {
        let is_in_range = range.contains(&measure::duration(&text).unwrap());
        assert_eq!(accepts(&text), is_in_range, "{path}: {text} {message}");
    }
}

#[test]
fn every_duration_accepts_days_within_the_range_that_its_error_names() {
    let mut checked = 0;
    for (path, field) in spec_fields().iter().filter(|(_, field)| field["type"] == "string") {
        let rules = compile_schema(field);
        let accepts = |text: &str| validate_compiled(&rules, &text.into(), None).is_ok();
        assert!(!accepts("-24h") || accepts("-1d"), "{path}");
        let has_units = !accepts("1x") && ["1s", "1m", "1h", "24h"].into_iter().any(accepts);
        if has_units || field["default"].as_str().and_then(measure::duration).is_some() {
            let message = field["x-kubernetes-validations"][0]["message"].as_str();
            assert_accepts_its_range(path, message.expect(path), accepts);
            checked += 1;
        }
    }
    assert!(checked > 20, "{checked}");
}

/// A number of seconds cannot be written in days. The two exceptions are released.
#[test]
fn no_new_duration_is_a_number() {
    let units = ["Milliseconds", "Millis", "Ms", "Seconds", "Minutes", "Hours", "Days"];
    let paths = spec_fields().into_iter().map(|(path, _)| path);
    let mut numbers =
        Vec::from_iter(paths.filter(|it| units.iter().any(|unit| it.ends_with(unit))));
    numbers.sort();
    assert_eq!(
        numbers,
        ["MqttCluster.listeners.*.httpIdleTimeoutSeconds", "MqttExtension.timerSeconds"]
    );
}
