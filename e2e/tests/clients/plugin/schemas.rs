//! Tests the `schema` commands.

use anyhow::Result;
use serde_json::json;

use super::{Ctl, check};

const SCHEMA: &str = r#"apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: heat}
spec:
  clusterRef: {name: fleet}
  topics: ["fleet/+/telemetry/checked"]
  versions:
  - version: 1
    jsonSchema:
      type: object
      required: [t]
      properties: {t: {type: number, maximum: 200}}
"#;
const PROTOBUF: &str = r#"apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttSchema
metadata: {name: binary}
spec:
  clusterRef: {name: fleet}
  topics: [binary]
  versions: [{version: 1, protobuf: {configMapRef: {name: protos}}}]
  transform: SELECT payload.t AS celsius
"#;
const CONFIG_MAP: &str = r#"apiVersion: v1
kind: ConfigMap
metadata: {name: protos}
data:
  reading.proto: |
    syntax = "proto3";
    message Reading { int32 t = 1; }
"#;
const TABLES: &str = r#"[[schema]]
name = "alone"
versions = [{version = 1, json_schema = {file = "number.txt"}}]
"#;

#[test]
fn a_schema_is_tested_without_a_cluster_and_an_error_reports_its_position_in_the_file() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let ctl = Ctl(dir.path().join("no-state"));
    let narrower = "  - {version: 2, jsonSchema: {type: object, required: [t, unit]}}\n";
    let rule = super::RULE.replace("payload.t AS", "schema_decode('binary', payload).t AS");
    for (name, text) in [
        ("one.yaml", format!("\u{feff}---\nkind: Secret\n---\n{SCHEMA}").replace('\n', "\r\n")),
        (
            "divert.yaml",
            format!("{SCHEMA}  onFailure: {{action: Divert, topic: 'bad/${{topic}}'}}"),
        ),
        ("sql.yaml", format!("{SCHEMA}  transform: SELECT payload.t * 2 AS twice\n")),
        ("nope.yaml", format!("{SCHEMA}  transform: |\n    SELECT\n      nope(1) AS x\n")),
        ("type.yaml", SCHEMA.replace("number", "nmber")),
        ("name.yaml", SCHEMA.replace("heat", "json_heat")),
        ("twice.yaml", format!("{SCHEMA}  topics: [b]\n")),
        ("typo.yaml", SCHEMA.replace("topics", "topix")),
        ("word.yaml", SCHEMA.replace("maximum", "maximun")),
        ("narrow.yaml", format!("{SCHEMA}{narrower}")),
        ("rule.yaml", format!("{rule}---\n{PROTOBUF}---\n{CONFIG_MAP}")),
        ("good/schema.yaml", PROTOBUF.to_owned()),
        ("good/map.yaml", CONFIG_MAP.to_owned()),
        ("good/heat.yml", SCHEMA.to_owned()),
        ("bad/schema.yaml", PROTOBUF.to_owned()),
        ("bad/map.yaml", CONFIG_MAP.replace("int32", "int33")),
        ("lone/schema.yaml", PROTOBUF.to_owned()),
        ("reading.bin", "\x08\x37".to_owned()),
        ("broker.toml", TABLES.to_owned()),
        ("number.txt", "type: number".to_owned()),
    ] {
        let path = dir.path().join(name);
        path.parent().map(std::fs::create_dir_all).transpose()?;
        std::fs::write(path, text)?;
    }
    let cases: [(&str, i32, &[&str]); _] = [
        (r#"-f one.yaml -m {"t":20}"#, 0, &["passes schema heat, version 1"]),
        (r#"-f one.yaml -m {"t":250}"#, 1, &["refused: schema heat: t ", "200"]),
        ("-f one.yaml -m hot", 1, &["JSON"]),
        ("-f one.yaml", 0, &["schema heat is valid"]),
        ("-f one.yaml --payload-file - -r", 0, &["is a deletion"]),
        ("-f one.yaml -m 1 -t other", 2, &["no schema covers other"]),
        ("-f one.yaml -m 1 -t fleet/#", 2, &["wildcards"]),
        ("cold -f one.yaml", 2, &["available: heat"]),
        ("-f divert.yaml -m {}", 1, &["diverted", "bad/fleet/test/", "schema-failure=schema heat"]),
        (r#"-f sql.yaml -m {"t":20}"#, 0, &[r#"{"twice":40}"#]),
        ("-f nope.yaml", 2, &["nope.yaml:15:7: ", "spec.transform", "nope"]),
        ("-f type.yaml", 2, &["type.yaml:12:30: ", "spec.versions[0].jsonSchema"]),
        ("-f name.yaml", 2, &["name.yaml:", "metadata.name may contain only"]),
        ("-f twice.yaml", 2, &["duplicate", "topics"]),
        ("-f typo.yaml", 2, &["typo.yaml:6:3: ", "topix"]),
        ("-f word.yaml", 0, &["warning: schema heat: version 1: properties.t.maximun "]),
        ("-f narrow.yaml", 2, &["narrow.yaml:13:18: ", "not backward compatible", "unit"]),
        ("-f good/schema.yaml --payload-file reading.bin", 0, &[r#"{"celsius":55}"#]),
        ("-f good -m 1", 2, &["binary, heat"]),
        ("-f good -t binary -m hi", 1, &["schema binary"]),
        ("-f bad/schema.yaml", 2, &["bad/map.yaml:7:23: ", "int33"]),
        ("-f lone/schema.yaml", 2, &["ConfigMap", "protos"]),
        ("-f absent.yaml", 2, &["cannot read absent.yaml"]),
        ("-f broker.toml -m -5", 0, &["passes schema alone"]),
        ("-f broker.toml -m []", 1, &["number"]),
    ];
    for (line, code, parts) in cases {
        ctl.says(&format!("schema test {line}"), code, parts)?;
    }
    let answer = ctl.json(r#"schema test -f sql.yaml -m {"t":1}"#)?;
    assert_eq!(answer["passed"], json!([{"schema": "heat", "version": 1}]));
    assert_eq!(answer["delivered"]["payload"], r#"{"twice":2}"#);
    ctl.says("rule test -f rule.yaml --payload-file reading.bin", 0, &["is 55"]).map(drop)
}

#[test]
fn a_schema_is_inferred_from_live_messages_tested_on_them_and_then_enforced() -> Result<()> {
    check(async |ctl, up| {
        let filter = "fleet/+/telemetry/checked";
        let publish = |payload: &str, code| {
            let line = format!("publish -u pump-17 fleet/pump-17/telemetry/checked {payload}");
            ctl.says(&line, code, &[]).map(drop)
        };
        let learning = ctl.start(&format!("schema infer {filter} -C 2 --timeout 9m"))?;
        learning.prints("watching").await?;
        publish(r#"{"t":20,"on":true}"#, 0)?;
        publish(r#"{"t":21}"#, 0)?;
        learning.prints("version: 1").await?;
        let printed = learning.process.printed();
        let manifest = printed.split_once("inferred from 2 messages\n").unwrap_or_default().1;
        let (draft, file) = (ctl.dir().join("draft.yaml"), up.manifests.join("learnt.yaml"));
        std::fs::write(&draft, manifest)?;

        let trial = ctl.start("schema test -f draft.yaml --live -C 3 --timeout 9m")?;
        trial.prints("watching").await?;
        [r#"{"t":22}"#, "{}", "{}"].into_iter().try_for_each(|payload| publish(payload, 0))?;
        trial.prints("2 of 3 messages would fail").await?;
        trial.prints("t is missing").await?;
        ctl.says("schema infer nobody/# --timeout 1s", 2, &["no messages received"])?;

        let name = "fleet-telemetry-checked";
        std::fs::write(&file, manifest.replace("Refuse", "Flag"))?;
        ctl.soon_says("schema list", 0, &[name, "Enforced", "JSON Schema", filter]).await?;
        publish(r#"{"t":"hot"}"#, 0)?;
        ctl.soon_says(&format!("schema describe {name}"), 0, &["1 failed", "flagged"]).await?;
        ctl.soon_says(&format!("schema flagged {name}"), 0, &[r#"{"t":"hot"}"#, "1 of 1"]).await?;
        ctl.says(&format!("schema flagged {name} --discard"), 0, &["discarded 1"])?;
        ctl.says(&format!("schema test {name} -m {{}}"), 1, &["flagged", "t is missing"])?;
        ctl.says("schema describe cold", 2, &["no schema"])?;
        ctl.says("schema asyncapi", 0, &["asyncapi: ", name])?;
        std::fs::remove_file(&file)?;
        ctl.soon_says("schema list", 0, &["no schema"]).await?;
        // Sparkplug birth certificates need a separate permission.
        ctl.says("can control-room subscribe $sparkplug/certificates/#", 1, &[]).map(drop)
    })
}
