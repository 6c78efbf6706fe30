//! Tests modules from a ConfigMap and from a file in local mode, with a real broker.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_policy::records::Digest;

use super::integrations::apply;
use super::support::LocalFixture;

pub(super) const FIELDS: &str =
    "topics: [fleet/+/telemetry/flow], limits: {timeout: 120s, fuel: 100000}";

/// A module that refuses every message with `reason`. `padding` makes it larger.
pub(super) fn refusing(reason: &str, padding: usize) -> Vec<u8> {
    let (length, padding) = (reason.len(), "a".repeat(padding));
    let source = format!(
        r#"(module (import "dunlin" "write" (func $write (param i32 i32 i32)))
            (memory (export "memory") 10) (data (i32.const 0) "{reason}{padding}")
            (func (export "dunlin_abi_1"))
            (func (export "dunlin_publish") (result i32)
                (call $write (i32.const 16) (i32.const 0) (i32.const {length})) (i32.const 1)))"#
    );
    wat::parse_str(source).unwrap()
}

pub(super) fn until_refused(desk: &LocalFixture, reason: &str) {
    desk.until(reason, || {
        let sent = desk.ctl("publish -u pump-17 fleet/pump-17/telemetry/flow 1").output().unwrap();
        String::from_utf8_lossy(&sent.stderr).contains(&format!("extension filter: {reason}"))
    });
}

fn said(desk: &LocalFixture, line: &str) -> String {
    String::from_utf8_lossy(&desk.ctl(line).output().unwrap().stdout).into_owned()
}

#[test]
fn a_module_follows_its_source_and_outlives_a_broken_build_and_a_restore() {
    let Some(mut desk) = LocalFixture::with_one_broker() else { return };
    let map = format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: code}}, binaryData: {{a: '{}'}}}}\n",
        BASE64_STANDARD.encode(refusing("from the map", 0))
    );
    desk.write("map.yaml", &map);
    let from_map = format!("{FIELDS}, module: {{configMapRef: {{name: code}}}}");
    apply(&desk, "MqttExtension", "filter", &from_map);
    desk.up();
    desk.until_printed("MqttExtension filter is Ready");
    until_refused(&desk, "from the map");

    std::fs::create_dir(desk.manifest("../build")).unwrap();
    let build = |module: &[u8]| std::fs::write(desk.manifest("../build/a.wasm"), module).unwrap();
    let from_file = format!("{FIELDS}, module: {{file: ../build/a.wasm}}");
    build(&refusing("from the file", 0));
    apply(&desk, "MqttExtension", "filter", &from_file);
    until_refused(&desk, "from the file");
    let rebuilt = refusing("in two pieces", 600 << 10);
    build(&rebuilt);
    until_refused(&desk, "in two pieces");
    let digest = Digest::of(&rebuilt).to_string();
    desk.until("the digest shows", || desk.object("mqe", "filter")["status"]["digest"] == digest);

    build(b"\0asm\x01\0\0\0");
    desk.until("why tells", || said(&desk, "why extension filter").contains("dunlin_abi_1"));
    until_refused(&desk, "in two pieces");
    assert!(!said(&desk, "rule list").contains("filter"));

    let folder = tempfile::tempdir().unwrap();
    let archive = folder.path().join("fleet.backup").display().to_string();
    let output = desk.ctl(&format!("backup -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    drop(desk);

    // This desk has no such file, so only the archive has the module.
    let mut desk = LocalFixture::with_one_broker().unwrap();
    desk.edit("cluster.yaml", "replicas: 1", "replicas: 1\n  foundedFrom: Backup");
    apply(&desk, "MqttExtension", "filter", &from_file);
    desk.up();
    desk.until("the backup is awaited", || {
        desk.object("mqc", "fleet").to_string().contains("BackupAwaited")
    });
    let output = desk.ctl(&format!("restore -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    desk.until("it runs", || desk.condition("mqe", "filter", "Running").0 == "True");
    until_refused(&desk, "in two pieces");
}
