//! `[[schema]]` in a stand-alone broker.

use std::io::Write as _;
use std::process::Command;

use broker_admin_api::{FlaggedList, IntegrationStatus, path};
use serde_json::json;

use super::{
    BAD, GOOD, TEMPERATURE, TOO_HOT, assert_holds, assert_passes, assert_refused, json_schema,
    table,
};
use crate::rules::fixture::Single;
use crate::support::client::PUBLISH;
use crate::support::eventually;
use crate::support::metrics::{get, number};
use crate::support::process::program;

const REFUSED: &str = "invalid configuration; keeping the previous one";

/// The output of `mqtt-broker check`, if it fails.
fn complaint(broker: &Single) -> Option<String> {
    test_kit::outcome(program().args(["check", "--config"]).arg(broker.path("broker.toml"))).err()
}

#[test]
fn definitions_come_from_files_in_any_encoding_with_their_imports() {
    let broker = Single::started("");
    let yaml = "\u{FEFF}properties:\r\n  temperature: {maximum: 200}\r\n";
    let main = "\u{FEFF}syntax = \"proto3\";\r\nimport 'parts/a.proto';\r\nmessage M { A a = 1; }";
    let imported = r#"syntax = "proto3"; import public "b.proto"; message A { B b = 1; }"#;
    // One file, which declares `message M { optional int32 n = 1; }`.
    let set = b"\x0a\x19\x0a\x07m.proto\x22\x0e\x0a\x01M\x12\x09\x0a\x01n\x18\x01\x20\x01\x28\x05";
    std::fs::create_dir(broker.path("parts")).unwrap();
    let files = [
        ("t.yaml", yaml.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("m.proto", main.into()),
        ("parts/a.proto", imported.into()),
        ("b.proto", r#"syntax = "proto3"; message B { int32 n = 1; }"#.into()),
        ("m.pb", set.to_vec()),
        ("i.avsc", r#""int""#.into()),
    ];
    for (name, bytes) in files {
        std::fs::write::<_, Vec<u8>>(broker.path(name), bytes).unwrap();
    }
    let cases: [(_, _, &[u8], &[u8]); 4] = [
        ("t.yaml", "json_schema", GOOD, BAD),
        ("m.proto", "protobuf", b"\x0a\x04\x0a\x02\x08\x07", b"\x0a\x04\x0a\x02\x10\x07"),
        ("m.pb", "protobuf", b"\x08\x07", b"\x10\x07"),
        ("i.avsc", "avro", b"\x02", b"\x02\x02"),
    ];
    let tables = cases.map(|(name, format, ..)| {
        table(name, "", &[&format!("{format}.file = {:?}", broker.path(name))])
    });
    broker.edit(&tables.concat());
    let mut pump = broker.client("pump");
    for (name, _, good, bad) in cases {
        assert_passes(&mut pump, name, good);
        assert_refused(&mut pump, name, bad, &format!("schema {name}: "));
    }
    std::fs::write(broker.path("t.yaml"), "type: object").unwrap();
    broker.edit(&tables.concat());
    assert_passes(&mut pump, "t.yaml", BAD);
}

#[test]
fn a_broken_or_incompatible_edit_is_refused_with_a_reason_and_the_active_schema_stays() {
    let (first, narrower) =
        (json_schema(TEMPERATURE), json_schema(&TEMPERATURE.replace("200", "9")));
    let broker = Single::started(&table("t", "", &[&first]));
    std::fs::write(broker.path("bad.json"), "{\n  \"maximum\": \"much\"\n}").unwrap();
    std::fs::write(broker.path("empty.json"), "").unwrap();
    std::fs::write(broker.path("long.json"), " ".repeat((1 << 20) + 1)).unwrap();
    let file = |name| table("t", "", &[&format!("json_schema.file = {:?}", broker.path(name))]);
    for (tables, said) in [
        (file("bad.json"), "bad.json: line 2, column"),
        (file("missing.json"), "missing.json cannot be read"),
        (file("empty.json"), "empty.json is empty"),
        (file("long.json"), "long.json is too long"),
        (file("data"), "not a regular file"),
        (table("t", "", &[&first, &narrower]), "version 2 is not backward compatible"),
        (table("t", "transform = 'SELECT ('", &[&first]), "transform: line 1"),
        (table("t", "", &[&first]).repeat(2), "name: must be unique"),
    ] {
        broker.reload(&tables, REFUSED);
        broker.alone.log(said);
        assert!(complaint(&broker).is_some_and(|text| text.contains(said)), "{said}");
    }
    // Only the running broker knows the version that this edit removes.
    broker.reload(&table("t", "", &[&narrower]).replace("version = 1", "version = 2"), REFUSED);
    broker.alone.log("version 2 is not backward compatible with version 1");
    assert_eq!(complaint(&broker), None);
    let mut pump = broker.client("pump");
    assert_passes(&mut pump, "t", GOOD);
    assert_refused(&mut pump, "t", BAD, TOO_HOT);
}

#[test]
fn the_broker_responds_on_its_socket_during_a_reload() {
    let broker = Single::started(&table("t", "", &[&json_schema(TEMPERATURE)]));
    let file = broker.path("broker.toml");
    let text = std::fs::read(&file).unwrap();
    std::fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    broker.alone.forget_lines();
    broker.alone.signal("HUP");
    // It opens when the reload begins to read, and holds the reload until it is closed.
    let mut pipe = std::fs::File::options().write(true).open(&file).unwrap();
    assert_eq!(broker.call::<Vec<IntegrationStatus>>("GET", path::INTEGRATIONS, ""), []);
    pipe.write_all(&text).unwrap();
    drop(pipe);
    broker.alone.log("policy files applied");
}

#[test]
fn each_version_counts_its_messages_and_a_deleted_schema_leaves_nothing() {
    let broker = Single::started("");
    let has_metrics = || get(broker.alone.metrics, "/metrics").unwrap().1.contains("_schema_up");
    assert_eq!((has_metrics(), broker.path("data/admin.sock").exists()), (false, false));
    let (first, second) = (json_schema(TEMPERATURE), json_schema(r#"{"type": "array"}"#));
    let counts = || {
        let passed = |n| format!("schema_version_passed_total{{schema=\"t\",version=\"{n}\"}}");
        let names = [passed(1), passed(2), r#"schema_failed_total{schema="t"}"#.to_owned()];
        names.map(|name| number(broker.alone.metrics, &name))
    };
    let with = |first: &str| table("t", "compatibility = 'none'", &[first, &second]);
    // Two connections are on two workers.
    let mut pumps = [broker.client("a"), broker.client("b")];
    broker.edit(&with(&first));
    for pump in &mut pumps {
        [GOOD, GOOD, b"[]"].into_iter().for_each(|payload| assert_passes(pump, "t", payload));
        assert_refused(pump, "t", BAD, TOO_HOT);
    }
    broker.edit(&with(&format!("retired = true, {first}")));
    assert_refused(&mut pumps[0], "t", GOOD, "schema t: ");
    assert_eq!(counts(), [4, 2, 3]);
    broker.alone.log_with(&["a message failed schema validation", "client_id", "reason"]);
    assert_eq!(broker.call::<Vec<IntegrationStatus>>("GET", path::INTEGRATIONS, ""), []);
    broker.edit("");
    pumps.iter_mut().for_each(|pump| assert_passes(pump, "t", BAD));
    assert!(!has_metrics());
    broker.edit(&with(&first));
    assert_eq!(counts(), [0, 0, 0]);
}

#[test]
fn forty_schemas_of_one_topic_run_in_the_order_of_their_names() {
    let one = |n: u32| {
        let keys = format!("transform = \"SELECT concat(payload.trail, '{n:02}') AS trail\"");
        let table = table("t", &keys, &[&json_schema(r#"{"required": ["trail"]}"#)]);
        table.replace("name = \"t\"", &format!("name = \"s{n:02}\""))
    };
    let broker = Single::started(&String::from_iter((0..40).map(|n| one((n * 7 + 3) % 40))));
    let (mut subscriber, mut pump) = (broker.subscriber("t"), broker.client("pump"));
    assert_refused(&mut pump, "t", b"{}", "schema s00: ");
    assert_passes(&mut pump, "t", br#"{"trail": ">"}"#);
    let trail = String::from_iter((0..40).map(|n| format!("{n:02}")));
    assert_holds(&subscriber.expect(PUBLISH), &[&format!(">{trail}")]);
}

#[test]
fn diverted_and_flagged_messages_survive_a_kill_and_a_stricter_outcome() {
    let first = json_schema(TEMPERATURE);
    let divert = "on_failure = { action = 'divert', topic = 'bad/${clientid}' }";
    let tables =
        table("d", divert, &[&first]) + &table("f", "on_failure.action = 'flag'", &[&first]);
    let mut broker = Single::started(&tables);
    broker.alone.resume("away").subscribe("bad/#", 1);
    let mut pump = broker.client("pump");
    let flagged = |broker: &Single| -> FlaggedList {
        broker.call("POST", path::FLAGGED_LIST, &json!({"name": "f"}).to_string())
    };
    assert_passes(&mut pump, "f", BAD);
    eventually("the copy is kept", || flagged(&broker).total == 1);
    assert_passes(&mut pump, "d", BAD);
    broker.alone.kill();
    broker.start();
    let diverted = broker.alone.resume("away").expect(PUBLISH);
    assert_holds(&diverted, &["bad/pump", "schema-failure", TOO_HOT, "original-topic", "250}"]);
    broker.edit(&table("f", "", &[&first]));
    assert_refused(&mut broker.client("pump"), "f", BAD, TOO_HOT);
    assert_eq!(flagged(&broker).messages[0].reason, TOO_HOT);
    broker.edit("");
    broker.alone.log("data is orphaned");
    broker.reload(&table("f", "", &[&first]), "adopted an orphan");
    assert_eq!(flagged(&broker).total, 1);
}
