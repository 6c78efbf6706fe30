//! Tests earlier releases' manifests, plugin and extension module against the current cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use e2e::backup_manifests::cluster_manifest;
use e2e::local::LocalUp;
use e2e::subprocess::run;
use serde_json::{Value, json};
use test_kit::{DEADLINE, within};
use test_servers::manifest;

use crate::cluster::{plugin_in, quickstart, ready_in};
use crate::rumqttc_checks::{Users, telemetry};
use crate::rumqttc_client::Version;

/// Starts one broker with the quickstart's users and [`resources`].
fn start(directory: &Path, version: &str, module: Option<&Path>) -> Result<LocalUp> {
    let manifests = quickstart(directory)?;
    if let Some(module) = module {
        fs::copy(module, manifests.join("frames.wasm"))?;
    }
    fs::write(manifests.join("frames.yaml"), resources(module.is_some()))?;
    let cluster = cluster_manifest("fleet", json!({"version": version, "replicas": 1}));
    fs::write(manifests.join("cluster.yaml"), cluster.to_string())?;
    ready_in(directory, &manifests)
}

#[test]
fn manifests_that_name_a_released_version_run() -> Result<()> {
    for version in ["0.1.0", "0.2.0", "0.3.0", "0.4.0"] {
        let directory = tempfile::tempdir()?;
        let up = start(directory.path(), version, None)?;
        assert_eq!(up.get("mqttcluster", "fleet")?["status"]["version"], env!("CARGO_PKG_VERSION"));
        tokio::runtime::Runtime::new()?.block_on(async {
            let mut pump = Users::of(&up)?.pump(Version::V5, 0).await?;
            ensure!(pump.publish(&telemetry("flow"), "7", 1, true).await?, "{version}");
            Ok(())
        })?;
    }
    Ok(())
}

/// The extension decodes a frame. The stream stores the result, and the schema and the rule
/// reject text that is not JSON.
fn resources(has_extension: bool) -> String {
    let (raw, values, text) = (telemetry("raw"), telemetry("values"), telemetry("text"));
    let extension = json!({"module": {"file": "frames.wasm"}, "topics": [raw],
        "allow": {"publish": [values], "metrics": true}, "limits": {"fuel": 1_000_000, "timeout": "2m"}});
    let stream =
        json!({"topics": [values], "retention": {"bytes": "1Mi"}, "groups": [{"name": "billing"}]});
    let schema = json!({"topics": [text], "onFailure": {"action": "Flag"},
        "versions": [{"version": 1, "jsonSchema": {"type": "object"}}]});
    let rule = json!({"sql": format!("SELECT payload.t FROM \"{text}\""),
        "actions": [{"republish": {"topic": "out"}}]});
    let specs = [("Extension", extension), ("Stream", stream), ("Schema", schema), ("Rule", rule)];
    let documents = specs.map(|(kind, mut spec)| {
        spec["clusterRef"] = json!({"name": "fleet"});
        format!("---\n{}\n", manifest(&format!("Mqtt{kind}"), "frames", spec))
    });
    documents[usize::from(!has_extension)..].concat()
}

/// Command lines, each with a part of its output. `DIR` stands for the test's directory.
const COMMANDS: &[(&str, &str)] = &[
    ("status", "fleet-0"),
    ("why user/pump-17", "pump-17"),
    ("whoami", "admin"),
    ("can pump-17 publish fleet/pump-17/telemetry/raw", "pumps"),
    ("publish -u pump-17 --retain fleet/pump-17/telemetry/text warm", ""),
    ("subscribe -u control-room -C 1 --timeout 60s fleet/+/telemetry/text", "warm"),
    ("rule list", "rule/frames"),
    ("dead-letters list frames", "warm"),
    ("dead-letters discard frames --all", ""),
    ("clients", "rumqttc-pump"),
    ("clients rumqttc-pump", "pump-17"),
    ("disconnect rumqttc-pump", ""),
    ("token create --role viewer dashboard", ""),
    ("token list", "dashboard"),
    ("binding list", ""),
    ("revoke --serial 4f0a4f0a4f0a4f0a", ""),
    ("revoke --list -o json", "4f0a"),
    ("audit", "dashboard"),
    ("export pump-17", "pump-17"),
    ("backup --file DIR/backup", ""),
    ("report --file DIR/report", ""),
    ("drain fleet-0 --force", ""),
];

/// The same for the commands that need the extension's module.
const EXTENSION_COMMANDS: &[(&str, &str)] = &[
    ("publish -u pump-17 --retain fleet/pump-17/telemetry/raw --file DIR/frame", ""),
    ("subscribe -u control-room -C 1 --timeout 60s fleet/#", r#"{"celsius":21.5,"#),
    ("publish -u pump-17 fleet/pump-17/telemetry/text cold", ""),
    ("extension list", "Running"),
    ("extension log frames", ""),
    ("stream list", "billing"),
    ("stream read frames", "celsius"),
    ("stream rewind frames billing --to new", "lag of 0"),
    ("schema list", "frames"),
    ("schema describe frames", "frames"),
    ("schema flagged frames", "cold"),
];

#[test]
fn the_previous_plugin_and_extension_module_work_with_todays_cluster() -> Result<()> {
    let Some(plugin) = test_kit::previous("kubectl-mqtt") else { return Ok(()) };
    let module = test_kit::previous("frames.wasm");
    let newer = if module.is_some() { EXTENSION_COMMANDS } else { &[] };
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("frame"), [0x01, 0x00, 0xd7, 0x28, 0x0c, 0xe4, 0x16])?;
    let up = start(directory.path(), env!("CARGO_PKG_VERSION"), module.as_deref())?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _pump = runtime.block_on(Users::of(&up)?.pump(Version::V5, 0))?;
    for (line, expected) in newer.iter().chain(COMMANDS) {
        let line = format!("{line} --state DIR/state");
        let line = line.replace("DIR", &directory.path().to_string_lossy());
        within(DEADLINE).until(&line, || -> Result<()> {
            let output = run(&plugin.to_string_lossy(), &Vec::from_iter(line.split(' ')))?;
            ensure!(output.contains(expected), "{output}");
            Ok(())
        })?;
    }
    let current = plugin_in(directory.path())?;
    for line in JSON_COMMANDS {
        within(DEADLINE).until(line, || -> Result<()> {
            let old = interface(&plugin, line, &up.state)?;
            let new = interface(&current, line, &up.state)?;
            ensure!(old.is_subset(&new), "{:?} changed", Vec::from_iter(old.difference(&new)));
            Ok(())
        })?;
    }
    Ok(())
}

/// Commands that succeed, give a negative answer, and fail.
const JSON_COMMANDS: [&str; 7] = [
    "status",
    "why",
    "clients",
    "audit",
    "can pump-17 publish fleet/pump-17/telemetry/a",
    "can pump-17 publish elsewhere",
    "status absent",
];

/// A command's exit code, and the path and type of each value in its JSON.
fn interface(plugin: &Path, line: &str, state: &Path) -> Result<BTreeSet<String>> {
    let mut command = std::process::Command::new(plugin);
    let output =
        command.args(line.split(' ')).args(["-o", "json", "--state"]).arg(state).output()?;
    let mut found = BTreeSet::from([output.status.to_string()]);
    let json = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let mut pending = Vec::from_iter(json.flatten().map(|it| (String::new(), it)));
    ensure!(pending.is_empty() == line.ends_with("absent"), "{output:?}");
    while let Some((path, value)) = pending.pop() {
        found.insert(format!("{path}: {:?}", std::mem::discriminant(&value)));
        match value {
            Value::Object(all) => {
                pending.extend(all.into_iter().map(|(key, it)| (format!("{path}.{key}"), it)))
            }
            Value::Array(all) => {
                pending.extend(all.into_iter().map(|it| (format!("{path}[]"), it)))
            }
            _ => {}
        }
    }
    Ok(found)
}
