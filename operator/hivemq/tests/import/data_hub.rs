//! Data Hub's schemas and data policies.

use data_encoding::BASE64;

use crate::*;

fn schemas() -> String {
    let schema = |id, version, kind: &str| {
        let definition = BASE64.encode(json!({"type": kind}).to_string().as_bytes());
        json!({"id": id, "version": version, "type": "JSON", "schemaDefinition": definition})
    };
    json!({"items": [schema("a", 1, "null"), schema("a", 2, "number"), schema("b", 1, "string")]})
        .to_string()
}

fn policy(strategy: &str, on_success: &str, on_failure: &Value) -> String {
    let schemas =
        json!([{"schemaId": "a", "version": "latest"}, {"schemaId": "b", "version": "1"}]);
    let policy = json!({
        "id": "p",
        "matching": {"topicFilter": "plant/#"},
        "validation": {"validators": [{"type": "schema", "arguments": {"strategy": strategy, "schemas": schemas}}]},
        "onSuccess": {"pipeline": [{"functionId": on_success}]},
        "onFailure": {"pipeline": [on_failure]},
    });
    policy.to_string()
}

fn specs(policy: &str) -> Vec<Value> {
    let there = imported(&[("policy.json", policy), ("schemas.json", &schemas())]);
    there.manifests.integrations.iter().map(|it| it.to_json()["spec"].take()).collect()
}

#[test]
fn a_byte_order_mark_and_crlf_change_no_schema() {
    let text = policy("ANY_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    let saved = specs(&format!("\u{FEFF}{}", text.replace(',', ",\r\n")));
    assert_eq!((saved.len(), saved), (1, specs(&text)));
}

#[test]
fn a_strategy_becomes_versions_or_several_schemas() {
    for (strategy, expected) in
        [("ANY_OF", &[&["number", "string"][..]][..]), ("ALL_OF", &[&["number"], &["string"]])]
    {
        let specs = specs(&policy(strategy, "System.log", &json!({"functionId": "Mqtt.drop"})));
        assert_eq!(specs.len(), expected.len());
        for (spec, kinds) in specs.iter().zip(expected) {
            let versions = spec["versions"].as_array().unwrap();
            assert!(
                spec["topics"] == json!(["plant/#"]) && versions.len() == kinds.len(),
                "{spec}"
            );
            assert!(
                versions.iter().zip(*kinds).all(|(it, kind)| it.to_string().contains(kind)),
                "{spec}"
            );
        }
    }
}

#[test]
fn the_failure_pipeline_becomes_the_schemas_action() {
    for (function, action) in [
        ("Mqtt.drop", "Refuse"),
        ("fn:script:1", "Refuse"),
        ("System.log", "Flag"),
        ("log", "Refuse"),
        ("Mqtt.disconnect", "Disconnect"),
        ("Delivery.redirectTo", "Divert"),
    ] {
        let step = json!({"functionId": function, "arguments": {"topic": "invalid/${clientId}"}});
        assert_eq!(specs(&policy("ANY_OF", "System.log", &step))[0]["onFailure"]["action"], action);
    }
}

#[test]
fn a_policy_that_would_be_lost_stops_the_import() {
    let drop = json!({"functionId": "Mqtt.drop"});
    let missing = error(&[("policy.json", &policy("ANY_OF", "System.log", &drop))]);
    assert!(missing.contains(r#"policy.json:1: add the schema "a""#), "{missing}");
    let script = error(&[
        ("policy.json", &policy("ANY_OF", "fn:mask:1", &drop)),
        ("schemas.json", &schemas()),
    ]);
    assert!(script.contains("Add a transform"), "{script}");
}

#[test]
fn no_policy_is_lost_to_its_name_or_to_a_missing_page() {
    let p = policy("ALL_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    let (schemas, other) = (schemas(), p.replace("plant/#", "other/#"));
    let p2 = other.replace(r#""id":"p""#, r#""id":"p.2""#);
    let files = [("p.json", &*p), ("copy.json", &p), ("P2.JSON", &p2), ("schemas.json", &schemas)];
    assert_eq!(imported(&files).manifests.integrations.len(), 4);

    let twice = error(&[("a.json", &p), ("b.json", &other), ("schemas.json", &schemas)]);
    assert!(twice.contains("b.json:1") && twice.contains("a.json:1 has the same name"), "{twice}");
    let paged = |all: &str| all.replacen('{', r#"{"_links": {"next": "?cursor=1"},"#, 1);
    let policies = format!(r#"{{"items": [{p}]}}"#);
    for (policies, schemas) in [(&paged(&policies), &schemas), (&policies, &paged(&schemas))] {
        let partial = error(&[("policies.json", policies), ("schemas.json", schemas)]);
        assert!(partial.contains("more pages"), "{partial}");
    }
}

#[test]
fn a_policy_is_never_read_as_the_schema_of_the_same_name() {
    let policy = policy("ALL_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    let schema = r#"{"required": ["celsius"]}"#;
    let mut files =
        vec![("policies/a.json", &*policy), ("schemas/a.json", schema), ("b.json", schema)];
    let all = imported(&files).manifests.integrations;
    assert!(all.len() == 2 && all.iter().all(|it| it.to_json().to_string().contains("celsius")));
    files.push(("old/a.json", "{}"));
    assert!(error(&files).contains("remove all but one"));
}

#[test]
fn a_policy_inside_a_manifest_or_script_stops_the_import() {
    let policy = policy("ALL_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    for text in [
        format!("data:\n  p: |\n    {policy}"),
        format!("curl -d {policy:?}"),
        json!({"raw": policy}).to_string(),
    ] {
        let name = if text.starts_with('{') { "requests.json" } else { "deploy" };
        let error = error(&[("config.xml", "<hivemq/>"), (name, &text)]);
        assert!(error.contains("policies in these files were not read"), "{error}");
    }
}

#[test]
fn a_redirect_that_skips_policies_is_reported() {
    for applies in [false, true] {
        let arguments = json!({"topic": "invalid", "applyPolicies": applies});
        let step = json!({"functionId": "Delivery.redirectTo", "arguments": arguments});
        let files = [("p.json", &*policy("ANY_OF", "System.log", &step)), ("s.json", &schemas())];
        assert_eq!(imported(&files).report.render(9).contains("as with applyPolicies"), !applies);
    }
}

#[test]
fn a_protobuf_schema_keeps_its_message_type_and_an_unused_schema_is_listed() {
    // A descriptor set for `message M {}` in `m.proto`.
    let descriptor = BASE64.encode(b"\x0a\x0e\x0a\x07m.proto\x22\x03\x0a\x01M");
    let arguments = json!({"messageType": "M", "allowUnknownFields": "true"});
    let schemas = ["a", "b", "unused"].map(|id| {
        json!({"id": id, "type": "PROTOBUF", "schemaDefinition": descriptor, "arguments": arguments})
    });
    let schemas = format!("[{},\n{},\n{}]", schemas[0], schemas[1], schemas[2]);
    let policy = policy("ANY_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    let there = imported(&[("policy.json", &policy), ("schemas.json", &schemas)]);
    let schema = there.manifests.integrations[0].to_json();
    let protobuf = &schema["spec"]["versions"][0]["protobuf"];
    assert!(protobuf["message"] == "M" && protobuf["allowUnknownFields"] == true, "{schema}");
    assert_says(&there, Difference::Unsupported, "schemas.json:3");
}

#[test]
fn two_different_schemas_with_one_id_and_version_are_an_error() {
    let policy = policy("ANY_OF", "System.log", &json!({"functionId": "Mqtt.drop"}));
    let (own, other) = (schemas(), schemas().replace(r#""id":"b""#, r#""id":"a""#));
    imported(&[("policy.json", &policy), ("a.json", &own), ("copy.json", &own)]);
    let error = error(&[("policy.json", &policy), ("a.json", &other)]);
    assert!(error.contains("a.json:1: another schema has this id"), "{error}");
}
