//! Tests of inline and ConfigMap definitions in an MqttSchema.

use broker_config::SchemaVersion;
use operator_api::MqttSchema;
use operator_api::admit::Admission;
use serde_json::{Value, json};

use super::schema_spec;

const MAIN: &[u8] = b"\nimport \"common/units.proto\"; import 'google/protobuf/any.proto';";
const FILES: [(&str, &[u8]); 7] = [
    ("main.proto", MAIN),
    ("units.proto", b"import \"v2/base.proto\"; import \"common/units.proto\";"),
    ("v2_base.proto", b"second"),
    ("base.proto", b"first"),
    ("any.proto", b"not Google's"),
    ("set", b"\n\x03\n\x01a"),
    ("utf16.json", b"\xff\xfe{\0}\0"),
];

/// A version with these fields, after admission in local mode.
fn version(fields: &str) -> Result<SchemaVersion, String> {
    let spec = format!("{{clusterRef: {{name: a}}, versions: [{{version: 1, {fields}}}]}}");
    let manifest = format!("{{metadata: {{name: a}}, spec: {spec}}}");
    let manifest: Value = serde_yaml::from_str(&manifest).unwrap();
    let object: MqttSchema = Admission::of::<MqttSchema>().admit(&manifest, None).unwrap();
    let find = |name: &str| {
        let files = match name {
            "all" => &FILES[..],
            "one" => &FILES[6..],
            _ => return None,
        };
        Some(files.iter().map(|(key, content)| (key.to_string(), content.to_vec())).collect())
    };
    let spec = schema_spec(&object, &find).map_err(|problem| problem.to_string());
    spec.map(|mut spec| spec.versions.remove(0))
}

#[test]
fn a_definition_can_be_an_inline_value_with_nulls_a_string_or_a_config_map_entry() {
    for (definition, source) in [
        ("{type: a, const: null}", "{\n  \"const\": null,\n  \"type\": \"a\"\n}"),
        ("'type: a'", "type: a"),
        ("{source: 'type: a'}", "type: a"),
        ("{configMapRef: {name: all, key: utf16.json}}", "{}"),
        ("{configMapRef: {name: one}}", "{}"),
    ] {
        let version = version(&format!("jsonSchema: {definition}, avro: {definition}")).unwrap();
        assert_eq!(version.json_schema, version.avro);
        assert_eq!(version.avro.unwrap().source, source);
    }
}

#[test]
fn a_json_schema_embeds_the_entry_that_its_reference_means() {
    let entries = [
        ("air_units.json", None),
        ("units.json", None),
        ("v3_units.json", None),
        ("schema.json", None),
        ("common.json", Some("https://a.example/v1/common.json")),
        ("renamed.json", Some("https://a.example/v3/common.json")),
    ];
    let definition = json!({"configMapRef": {"name": "all", "key": "air_schema.json"}});
    let spec = json!({"clusterRef": {"name": "a"}, "versions": [{"version": 1, "jsonSchema": definition}]});
    let manifest = json!({"metadata": {"name": "a"}, "spec": spec});
    let object: MqttSchema = Admission::of::<MqttSchema>().admit(&manifest, None).unwrap();
    for (address, expected) in [
        ("units.json", Some("air_units.json")),
        ("../units.json", Some("units.json")),
        ("../v3/units.json", Some("v3_units.json")),
        ("schema.json", Some("schema.json")),
        ("https://a.example/v3/units.json", Some("v3_units.json")),
        ("https://a.example/v1/common.json", Some("common.json")),
        ("https://a.example/v2/common.json", None),
        ("https://a.example/v3/common.json", Some("renamed.json")),
        ("https://mirror.example/main/common.json", Some("common.json")),
    ] {
        let find = |_: &str| {
            let entries = entries.iter().map(|(key, id)| (*key, json!({"title": key, "$id": id})));
            let all = entries.chain([("air_schema.json", json!({"$ref": address}))]);
            Some(all.map(|(key, schema)| (key.to_owned(), schema.to_string().into())).collect())
        };
        let made = schema_spec(&object, &find).unwrap().versions.remove(0).json_schema.unwrap();
        let made: Value = made.source.parse().unwrap();
        let embedded = made["$defs"].as_object().and_then(|all| all.values().next());
        assert_eq!(embedded.and_then(|it| it["title"].as_str()), expected, "{address}");
    }
}

#[test]
fn a_proto_file_gets_only_the_entries_that_it_imports() {
    let made = version("protobuf: {configMapRef: {name: all, key: main.proto}}");
    let made = made.unwrap().protobuf.unwrap();
    assert_eq!(made.source.as_bytes(), MAIN);
    assert_eq!(Vec::from_iter(made.imports.keys()), ["common/units.proto", "v2/base.proto"]);
    assert_eq!(made.imports["v2/base.proto"], "second");

    let made = version(r#"protobuf: {source: 'import "base.proto";', configMapRef: {name: all}}"#);
    assert_eq!(made.unwrap().protobuf.unwrap().imports["base.proto"], "first");
}

#[test]
fn a_binary_entry_is_a_descriptor_set() {
    let made = version("protobuf: {configMapRef: {name: all, key: set}}");
    let made = made.unwrap().protobuf.unwrap();
    assert_eq!((&*made.source, &*made.descriptor_set), ("", "CgMKAWE="));
}

#[test]
fn a_dangling_reference_is_rejected_and_never_treated_as_a_schema() {
    for (fields, said) in [
        ("avro: {configMapRef: {name: x}}", "ConfigMapMissing: spec.versions[0].avro: this"),
        ("protobuf: {configMapRef: {name: all}}", "ConfigMapIncomplete: spec.versions[0].protobuf"),
        ("avro: {configMapRef: {name: one, key: x}}", "which has [\"utf16.json\"]"),
        ("jsonSchema: {configMapRef: all}", "write the reference as"),
        ("jsonSchema: {configmapRef: {name: one}}", "or only configMapRef"),
        ("jsonSchema: {configMapRef: {name: one}, type: object}", "or only configMapRef"),
        ("jsonSchema: {file: a.json}", "or only configMapRef"),
        ("protobuf: {source: a, configMapRef: {name: all, key: set}}", "set only one of"),
    ] {
        let problem = version(fields).unwrap_err();
        assert!(problem.contains(said), "{fields}: {problem}");
    }
}
