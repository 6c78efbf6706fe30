//! Files, directories and pipes as values of `-f`.

use std::process::Command;

use test_kit::authorisation::manifest;

use super::extensions::{FIELDS, refusing, until_refused};
use super::support::{LocalFixture, OPERATOR};

/// Writes an extension and its module to the subdirectory `sub`.
fn add_extension(env: &LocalFixture, more: &str) {
    std::fs::create_dir(env.manifest("sub")).unwrap();
    std::fs::write(env.manifest("sub/a.wasm"), refusing("from sub", 0)).unwrap();
    let spec = format!("{FIELDS}, module: {{file: a.wasm}}{more}");
    env.write("sub/filter.yaml", &manifest("MqttExtension", "filter", &spec));
}

#[test]
fn a_cluster_runs_from_files_a_directory_and_standard_input() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    add_extension(&env, "");
    env.write("unrelated.yaml", "kind: [\n");
    let script = "exec \"$0\" local up --state ../state -f - -f users.yaml,acl.yaml ./acl.yaml \
                  \"$@\" < cluster.yaml";
    let mut shell = Command::new("sh");
    shell.args(["-c", script, OPERATOR]).current_dir(env.manifest(""));
    env.start(shell, "sub".as_ref());
    env.is_ready_within("60s");
    until_refused(&env, "from sub");
    for (from, to, generation) in [("telemetry", "first", 2), ("first", "second", 3)] {
        env.edit("acl.yaml", from, to);
        env.until(to, || env.object("mqa", "pumps")["status"]["observedGeneration"] == generation);
    }
}

#[test]
fn a_missing_path_or_an_empty_pipe_is_rejected_before_any_state_is_written() {
    let env = LocalFixture::with_script("#!/bin/sh\n");
    let [good, missing] =
        ["acl.yaml", "typo.yaml"].map(|it| env.manifest(it).display().to_string());
    for (value, cause) in [(&*missing, "No such file"), ("-", "empty"), ("/dev/null", "empty")] {
        let output = env.run("up", &["-f", &good, "-f", value]);
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains(&format!("cannot read {value}")) && text.contains(cause), "{text}");
        assert!(!output.status.success() && !env.state("").exists());
    }
}

#[test]
fn dry_runs_take_files_and_directories() {
    let env = LocalFixture::with_script("#!/bin/sh\n");
    add_extension(&env, ", secretRef: {name: key}");
    env.write(
        "key.yaml",
        "{kind: Secret, apiVersion: v1, metadata: {name: key}, stringData: {a: b}}",
    );
    let rule = r#"sql: 'SELECT 6 * 7 AS n FROM "t"', actions: [{republish: {topic: out}}]"#;
    env.write("rule.yaml", &manifest("MqttRule", "filter", rule));
    for (kind, expected) in [("extension", "from sub"), ("rule", "42")] {
        let output =
            env.ctl(&format!("{kind} test -f m -f m/sub -f m/rule.yaml")).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
}
