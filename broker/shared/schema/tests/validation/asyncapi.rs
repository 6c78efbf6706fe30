//! The AsyncAPI document, checked by the official parser.

use std::process::Command;

use broker_config::SchemaSpec;
use broker_schema::{Schema, asyncapi};
use serde_json::{Value, json};

/// A format, a definition, and whether the parser can read it.
const DEFINITIONS: [(&str, &str, bool); 15] = [
    ("json_schema", "items: {$ref: '#'}", true),
    ("json_schema", "{$id: 'urn:a', items: {$ref: '#/$defs/n'}, $defs: {n: {type: number}}}", true),
    ("json_schema", "prefixItems: [true]", true),
    ("json_schema", "{$anchor: a, items: {$ref: '#a'}}", false),
    ("json_schema", "enum: [1, 1]", false),
    ("json_schema", "const: {$ref: elsewhere}", false),
    ("json_schema", "true", false),
    ("avro", "{type: record, name: R, fields: []}", true),
    ("avro", "{type: record, name: R, fields: [{name: a, type: ['null', long]}]}", true),
    ("avro", "{type: record, name: a.R, fields: []}", false),
    ("avro", "{type: array, items: long}", false),
    ("protobuf", "message A { optional B b = 1; } message B {}", true),
    ("protobuf", "syntax = 'proto3'; message A { map<string, int32> m = 1; }", true),
    ("protobuf", "message A {} message B {}", false),
    ("protobuf", "message A { message B {} optional A.B b = 1; }", false),
];

/// Prints the parser's errors for each document of the first argument.
const PARSE: &str = r#"
const parser = new (require("@asyncapi/parser").Parser)();
parser.registerSchemaParser(require("@asyncapi/protobuf-schema-parser").ProtoBuffSchemaParser());
Promise.all(JSON.parse(process.argv[1]).map(async (document) => {
  const { diagnostics } = await parser.parse(document);
  return diagnostics.filter((it) => it.severity === 0).map((it) => it.message);
})).then((errors) => console.log(JSON.stringify(errors)));
"#;

fn spec(format: &str, source: &str) -> SchemaSpec {
    let mut version = json!({"version": 1, format: {"source": source}});
    if format == "protobuf" {
        version[format]["message"] = "A".into();
    }
    let spec = json!({"name": "s", "topics": ["t/+/{a}/#"], "versions": [version]});
    let spec = serde_json::from_value(spec).unwrap();
    Schema::compile(&spec).expect(source);
    spec
}

#[test]
fn only_the_definitions_that_the_parser_reads_are_embedded() {
    for (format, source, is_embedded) in DEFINITIONS {
        let message = &asyncapi("c", [&spec(format, source)])["components"]["messages"]["s.v1"];
        assert_eq!(
            (message["payload"].is_object(), message["x-definition"] == source),
            (is_embedded, !is_embedded),
            "{source}"
        );
    }
}

#[test]
fn the_official_parser_accepts_the_document_of_every_definition() {
    let (Some(node), Some(tool)) = (test_kit::program("node"), test_kit::tool("node")) else {
        return;
    };
    let documents = DEFINITIONS.map(|(format, source, _)| asyncapi("c", [&spec(format, source)]));
    let arguments = ["--input-type=commonjs", "-e", PARSE, &json!(documents).to_string()];
    let output = Command::new(node).current_dir(tool).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let errors: [Value; DEFINITIONS.len()] = serde_json::from_slice(&output.stdout).unwrap();
    for ((_, source, _), errors) in DEFINITIONS.iter().zip(errors) {
        assert_eq!(errors, json!([]), "{source}");
    }
}
