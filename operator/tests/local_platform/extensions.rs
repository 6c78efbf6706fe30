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

pub(super) fn until_refused(env: &LocalFixture, reason: &str) {
    env.until(reason, || {
        let sent = env.ctl("publish -u pump-17 fleet/pump-17/telemetry/flow 1").output().unwrap();
        String::from_utf8_lossy(&sent.stderr).contains(&format!("extension filter: {reason}"))
    });
}

fn said(env: &LocalFixture, line: &str) -> String {
    String::from_utf8_lossy(&env.ctl(line).output().unwrap().stdout).into_owned()
}

#[test]
fn a_module_follows_its_source_and_outlives_a_broken_build_and_a_restore() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    let map = format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: code}}, binaryData: {{a: '{}'}}}}\n",
        BASE64_STANDARD.encode(refusing("from the map", 0))
    );
    env.write("map.yaml", &map);
    let from_map = format!("{FIELDS}, module: {{configMapRef: {{name: code}}}}");
    apply(&env, "MqttExtension", "filter", &from_map);
    env.up();
    env.until_printed("MqttExtension filter is Ready");
    until_refused(&env, "from the map");

    std::fs::create_dir(env.manifest("../build")).unwrap();
    let build = |module: &[u8]| std::fs::write(env.manifest("../build/a.wasm"), module).unwrap();
    let from_file = format!("{FIELDS}, module: {{file: ../build/a.wasm}}");
    build(&refusing("from the file", 0));
    apply(&env, "MqttExtension", "filter", &from_file);
    until_refused(&env, "from the file");
    let rebuilt = refusing("in two pieces", 600 << 10);
    build(&rebuilt);
    until_refused(&env, "in two pieces");
    let digest = Digest::of(&rebuilt).to_string();
    env.until("the digest shows", || env.object("mqe", "filter")["status"]["digest"] == digest);

    build(b"\0asm\x01\0\0\0");
    env.until("why tells", || said(&env, "why extension filter").contains("dunlin_abi_1"));
    until_refused(&env, "in two pieces");
    assert!(!said(&env, "rule list").contains("filter"));

    let dir = tempfile::tempdir().unwrap();
    let archive = dir.path().join("fleet.backup").display().to_string();
    let output = env.ctl(&format!("backup -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    drop(env);

    // This fixture has no such file, so only the archive contains the module.
    let mut env = LocalFixture::with_one_broker().unwrap();
    env.edit("cluster.yaml", "replicas: 1", "replicas: 1\n  foundedFrom: Backup");
    apply(&env, "MqttExtension", "filter", &from_file);
    env.up();
    env.until("the backup is awaited", || {
        env.object("mqc", "fleet").to_string().contains("BackupAwaited")
    });
    let output = env.ctl(&format!("restore -f {archive}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    env.until("it runs", || env.condition("mqe", "filter", "Running").0 == "True");
    until_refused(&env, "in two pieces");
}
