//! Tests the `extension` commands and the Rust SDK.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;
use test_kit::guest::{Module, hook};

use super::{Ctl, check};
use crate::cluster::root;

const MANIFEST: &str = r#"apiVersion: mqtt.dunlin.io/v1alpha1
kind: MqttExtension
metadata: {name: stamp}
spec:
  clusterRef: {name: fleet}
  module: {file: stamp.wasm}
  topics: ["fleet/+/telemetry/stamped"]
  settings: {mark: m}
  limits: {fuel: 50000, timeout: 2m}
"#;
const SECRET: &str = "  secretRef: {name: keys}
---
{apiVersion: v1, kind: Secret, metadata: {name: keys}, stringData: {key: k}}
";
const TABLES: &str = r#"[[extension]]
name = "a"
file = "stamp.wasm"
secrets = {key = "key.txt"}
[[extension]]
name = "b"
topics = ["a/#/b"]
"#;

/// It logs the payload. Unless that is an order, it adds the setting `mark` and the secret `key`.
fn stamp() -> Vec<u8> {
    hook(
        "publish",
        "(call $log 1 (call $get PAYLOAD))
         (if (call $is PAYLOAD 'no') (then (call $write REASON 'not so') (return REFUSE)))
         (if (call $is PAYLOAD 'drop') (then (return DISCARD)))
         (if (call $is PAYLOAD 'same') (then (return PASS)))
         (if (call $is PAYLOAD 'loop') (then (loop $again (br $again))))
         (if (call $is PAYLOAD 'trap') (then (call $write REASON 'out of luck') unreachable))
         (call $write PAYLOAD (call $join (call $get PAYLOAD) (call $join
           (call $result (call $setting 'mark')) (call $result (call $secret 'key')))))
         PASS",
    )
}

fn write_samples(dir: &Path) -> Result<()> {
    let two = Module::new().hook("authenticate", "PASS").hook("timer", "PASS");
    let ask = hook("timer", "(call $http 'GET' 'https://a.example/b' '' '') PASS");
    let manifest = |from: &str, to: &str| MANIFEST.replace(from, to).into_bytes();
    for (name, bytes) in [
        ("stamp.wasm", stamp()),
        ("two.wasm", two.bytes()),
        ("ask.wasm", ask),
        ("late.wasm", Module::new().hook("start", "FAIL").hook("publish", "PASS").bytes()),
        ("plain.yaml", MANIFEST.into()),
        ("secret.yaml", format!("{MANIFEST}{SECRET}").into()),
        ("typo.yaml", manifest("topics", "topix")),
        ("huge.yaml", manifest("fuel: 50000", "memory: 1Ti")),
        ("map.yaml", manifest("file: stamp.wasm", "configMapRef: {name: a}")),
        ("digest.yaml", manifest(".wasm", &format!(".wasm, sha256: {}", "a".repeat(64)))),
        ("broker.toml", TABLES.into()),
        ("key.txt", "t".into()),
    ] {
        fs::write(dir.join(name), bytes)?;
    }
    Ok(())
}

#[test]
fn an_extension_is_tried_on_a_sample_without_a_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ctl = Ctl(dir.path().join("no-state"));
    write_samples(dir.path())?;
    let cases: [(&str, i32, &[&str]); _] = [
        ("stamp.wasm -m same", 0, &["passed", "info: same", "Fuel: ", "64 KiB", "{log: true}"]),
        (
            "stamp.wasm -t a/b -m 1 --setting mark=2 --secret key=3",
            0,
            &["changed", "a/b", " 123\n"],
        ),
        ("stamp.wasm -x ff1b", 0, &[r"\xff\x1b"]),
        ("stamp.wasm -m no", 1, &["refused", "0x87", "not so"]),
        ("stamp.wasm -m drop", 1, &["discarded"]),
        ("stamp.wasm -m trap", 2, &["info: trap", "error: publish failed: out of luck"]),
        ("late.wasm", 2, &["start failed"]),
        ("two.wasm", 2, &["authenticate, timer", "--hook"]),
        ("two.wasm --hook authenticate", 1, &["undecided", "{logins: true}"]),
        ("two.wasm --hook timer", 0, &["no grant"]),
        ("two.wasm --hook publish", 2, &["no hook publish"]),
        ("two.wasm --hook nope", 2, &["the hooks are start, "]),
        ("ask.wasm", 0, &["--http URL STATUS BODY"]),
        ("ask.wasm --http https://a.example 204 x", 0, &["/b: 204", r#"http: ["a.example"]"#]),
        ("ask.wasm --http https://a.example/c 204 x", 0, &["no matching --http response"]),
        ("ask.wasm --http a.example 204 x", 2, &["must begin with https://"]),
        ("ask.wasm --http https://a.example ok x", 2, &["such as 200"]),
        ("stamp.wasm -t a/#", 2, &["wildcards"]),
        ("stamp.wasm -x f", 2, &["two hexadecimal digits"]),
        ("stamp.wasm --setting mark", 2, &["separated by ="]),
        ("- --payload-file -", 2, &["only once"]),
        ("key.txt", 2, &["key.txt: the file is not a WebAssembly module"]),
        ("absent.wasm", 2, &["cannot read absent.wasm"]),
        ("-f secret.yaml -m 1", 0, &["fleet/test/telemetry/stamped", " 1mk\n", "set allow.log"]),
        ("-f plain.yaml -m loop", 2, &["all its fuel of 50000"]),
        ("-f plain.yaml -t other", 2, &["does not apply to other"]),
        ("-f plain.yaml two.wasm", 2, &["set logins to true"]),
        ("-f typo.yaml", 2, &["typo.yaml: ", "topix"]),
        ("-f huge.yaml", 2, &["limits.memory"]),
        ("-f map.yaml", 2, &["specify the .wasm file"]),
        ("-f map.yaml stamp.wasm -m 1", 0, &[" 1m\n"]),
        ("-f digest.yaml", 2, &["SHA-256"]),
        ("-f broker.toml", 2, &["a, b", "--name"]),
        ("-f broker.toml --name a -m 1", 0, &[" 1t\n"]),
        ("-f broker.toml --name b", 2, &["topics"]),
    ];
    for (line, code, parts) in cases {
        ctl.says(&format!("extension test {line}"), code, parts)?;
    }
    let answer = ctl.json("extension test stamp.wasm -x ff")?;
    assert_eq!(answer["changed"]["payload_base64"], "/w==");
    assert_eq!(
        (&answer["needs"], &answer["memory_bytes"]),
        (&json!({"log": true}), &json!(65_536))
    );
    Ok(())
}

#[test]
fn a_new_extension_needs_a_good_name_and_overwrites_nothing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ctl = Ctl(dir.path().join("no-state"));
    for name in ["Mine", "a/b", "../a", "7up", "a-", "a_b", "std", &"a".repeat(64)] {
        ctl.says(&format!("extension new {name}"), 2, &["name"])?;
    }
    assert_eq!(dir.path().read_dir()?.count(), 0);
    ctl.says("extension new mine", 0, &["cd mine", "cargo test"])?;
    let source = dir.path().join("mine/src/lib.rs");
    fs::write(&source, "my work")?;
    ctl.says("extension new mine", 2, &["already exists"])?;
    assert_eq!(fs::read_to_string(source)?, "my work");
    Ok(())
}

/// Runs cargo with this repository's toolchain. It must succeed without a warning.
fn cargo(line: &str, project: &Path, target: &Path) -> Result<String> {
    let mut cargo = Command::new("cargo");
    cargo.args(line.split(' ')).args(["--quiet", "--offline", "--manifest-path"]);
    cargo.arg(project.join("Cargo.toml")).env("CARGO_TARGET_DIR", target).current_dir(root());
    let output = cargo.env_remove("MAKEFLAGS").output()?;
    let all = String::from_utf8(output.stdout)? + &String::from_utf8(output.stderr)?;
    ensure!(output.status.success() && !all.contains("warning"), "cargo {line}:\n{all}");
    Ok(all)
}

#[test]
fn the_sdk_and_the_example_of_an_extension_pass_their_unit_tests() -> Result<()> {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("sdk");
    cargo("test --locked", &root().join("sdk/rust"), &target)?;
    cargo("test --locked", &root().join("examples/extension"), &target).map(drop)
}

#[test]
fn a_new_extension_builds_and_runs_and_so_does_each_hook_and_service_of_the_sdk() -> Result<()> {
    const BUILD: &str = "build --release --target wasm32-unknown-unknown";
    if !test_kit::has_rust_for_wasm() {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let (ctl, project) = (Ctl(dir.path().join("no-state")), dir.path().join("my-own"));
    let (made, target) = (ctl.json("extension new my-own")?, project.join("target"));
    assert!(cargo("test", &project, &target)?.contains("2 passed"));
    cargo(BUILD, &project, &target)?;
    ctl.says("extension test -f my-own/extension.yaml -m 21.5", 0, &[r#"{"celsius":21.5}"#])?;
    ctl.says("extension test -f my-own/extension.yaml -m warm", 1, &["no number"])?;

    fs::write(project.join("src/lib.rs"), fs::read(root().join("sdk/rust/tests/tour.rs"))?)?;
    cargo(BUILD, &project, &target)?;
    fs::copy(project.join(made["module"].as_str().unwrap_or_default()), dir.path().join("t"))?;
    let long = format!("-m {} --response-topic r --correlation-data c", "x".repeat(5_000));
    let login = "--hook authenticate -u Ann -P x --secret token=t --http https://login.example";
    let cases: [(&str, i32, &[&str]); _] = [
        ("--hook start", 0, &["debug: test takes 2", r#"{log: true, store: "1Mi"}"#]),
        ("--setting limit=x", 2, &["start failed: invalid digit"]),
        ("--hook connect", 0, &["way=test,192.0.2.1:50000,-", "attributes: true"]),
        ("--hook connect --protocol 4", 1, &["0x8a", "use MQTT 5.0"]),
        (&format!("{login} 200 a,b"), 0, &["allowed", " ann\n", " b\n", " 60\n", "?user=Ann: 200"]),
        (&format!("{login} 403 no"), 1, &["0x86", "says 403"]),
        (&format!("{login}/other 200 a"), 2, &["tests send no requests"]),
        ("--hook authenticate --auth-method ECHO", 0, &["challenged", "Reply: ", "State: "]),
        ("--hook authenticate --auth-method ECHO --auth-state s -P s", 0, &["allowed"]),
        ("--hook authorise --action receive -t b --group a --group b", 0, &["allowed", " 2\n"]),
        ("--hook authorise -t b --group b", 1, &["refused"]),
        ("--hook subscribe -t # -q 2", 0, &["tenant/#", " 1\n"]),
        ("--hook unsubscribe -t a/+", 0, &["tenant/a/+"]),
        ("-t a/7 -m 21 --retained unit=C", 0, &["checked/7", " 21C\n", "end=C", "checked=1"]),
        (&long, 0, &["r, payload: 5000, qos: 1, retain: true", "correlation: c", "qos=1", "end=x"]),
        ("--setting limit=0 -i me", 1, &["0x97", "Disconnects:   me", "disconnect: true"]),
        ("-m panic", 2, &["publish failed: it was told to panic, at src/lib.rs:"]),
        ("--hook deliver --property only=ann", 1, &["discarded"]),
        ("--hook disconnect --attribute way=w --reason kicked", 0, &["left by w: kicked"]),
        ("--hook timer", 0, &["alive, payload: test", "has_clock=1", r#"publish: ["alive"]"#]),
        ("--hook event -m {}", 0, &["info: $events/client_connected {}"]),
    ];
    for (line, code, parts) in cases {
        ctl.says(&format!("extension test t {line}"), code, parts)?;
    }
    let answer = ctl.json("extension test t -m 1 --property secret=s --property kept=k")?;
    assert_eq!(answer["changed"]["user_properties"], json!([["kept", "k"], ["end", "1"]]));
    Ok(())
}

#[test]
fn a_running_extension_is_listed_with_its_failure_and_its_log() -> Result<()> {
    check(async |ctl, up| {
        let file = up.manifests.join("stamp.yaml");
        fs::write(up.manifests.join("stamp.wasm"), stamp())?;
        fs::write(&file, format!("{MANIFEST}  allow: {{log: true}}\n"))?;
        ctl.soon_says("extension list", 0, &["stamp", "Running", "publish"]).await?;
        let publish = "publish -u pump-17 fleet/pump-17/telemetry/stamped trap";
        ctl.soon_says(publish, 2, &["extension stamp has failed"]).await?;
        ctl.soon_says("extension list", 0, &["stamp: ", "the module trapped"]).await?;
        ctl.soon_says(
            "extension log stamp",
            0,
            &["info: trap", "error: publish failed: out of luck"],
        )
        .await?;
        ctl.soon_says("extension log cold", 2, &["no extension \"cold\""]).await?;
        fs::remove_file(&file)?;
        ctl.soon_says("extension list", 0, &["no extension"]).await?;
        Ok(fs::remove_file(up.manifests.join("stamp.wasm"))?)
    })
}
