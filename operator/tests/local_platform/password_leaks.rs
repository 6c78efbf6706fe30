//! Tests that passwords appear only in Secrets, not in other state files, statuses or output.

use std::path::{Path, PathBuf};

use base64::Engine as _;

use super::support::LocalFixture;

const CHOSEN: &str = "tea-at-five-with-lemon";

/// Collects all files under a directory.
fn files(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, into);
        } else {
            into.push(path);
        }
    }
}

fn holds(content: &[u8], text: &str) -> bool {
    let encoded = base64::engine::general_purpose::STANDARD.encode(text);
    let content = String::from_utf8_lossy(content);
    content.contains(text) || content.contains(&encoded)
}

/// The locations to which the password has leaked.
fn places(env: &LocalFixture, password: &str) -> Vec<String> {
    let mut all = Vec::new();
    files(&env.state(""), &mut all);
    let is_credential = |path: &Path| {
        ["secrets/pump-17-mqtt", "secrets/chosen-mqtt", "secrets/chosen"]
            .iter()
            .any(|dir| path.starts_with(env.state(dir)))
    };
    assert!(all.iter().any(|path| is_credential(path)), "{all:?}");
    let mut found: Vec<String> = all
        .iter()
        .filter(|path| !is_credential(path))
        .filter(|path| holds(&std::fs::read(path).unwrap_or_default(), password))
        .map(|path| path.display().to_string())
        .collect();
    if holds(env.printed().as_bytes(), password) {
        found.push("what up prints".to_owned());
    }
    for command in [["get", "mqc,mqu,mqa"], ["status", "--wait=1s"]] {
        let output = env.run(command[0], &command[1..]);
        let yaml = env.run("get", &["mqc,mqu,mqa", "-o", "yaml"]);
        assert!(!output.stdout.is_empty() && !yaml.stdout.is_empty());
        if holds(&output.stdout, password) || holds(&yaml.stdout, password) {
            found.push(format!("what {} prints", command[0]));
        }
    }
    found
}

#[test]
fn a_password_is_in_its_secret_and_nowhere_else() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    env.write(
        "chosen.yaml",
        &format!(
            "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {{name: chosen}}\n\
             spec: {{clusterRef: {{name: fleet}}, authentication: {{password: {{secretRef: {{name: chosen}}}}}}}}\n\
             ---\napiVersion: v1\nkind: Secret\nmetadata: {{name: chosen}}\nstringData: {{password: {CHOSEN}}}\n"
        ),
    );
    env.up_until_ready();
    let generated = env.read("secrets/pump-17-mqtt/password");
    assert!(generated.len() >= 16 && env.read("secrets/chosen-mqtt/password") == CHOSEN);
    // Also cover the output of an edit, a rejection and a restart.
    env.edit("acl.yaml", "telemetry", "measurements");
    env.until_printed("MqttAcl pumps changed (acl.yaml): enforced");
    env.edit("users.yaml", "password: {}", "password: {}\n    x509: {}");
    env.until_printed("authentication requires exactly one of password and x509");
    for password in [generated.as_str(), CHOSEN] {
        assert_eq!(places(&env, password), Vec::<String>::new());
    }
    env.edit("users.yaml", "password: {}\n    x509: {}", "password: {}");
    env.stop();
    env.up_until_ready();
    for password in [generated.as_str(), CHOSEN] {
        assert_eq!(places(&env, password), Vec::<String>::new());
    }
}

#[test]
fn a_secret_with_invalid_yaml_is_reported_without_its_content() {
    let Some(mut env) = LocalFixture::with_one_broker() else { return };
    env.up_until_ready();
    for (name, rest) in [
        ("open.yaml", format!("stringData: {{password: {CHOSEN}\n")),
        ("twice.yaml", format!("stringData: {{password: {CHOSEN}, password: {CHOSEN}}}\n")),
        ("list.yaml", format!("stringData: [{CHOSEN}]\n")),
        ("text.yaml", format!("stringData: {CHOSEN}\n")),
        ("bytes.yaml", format!("data: {{password: {CHOSEN}}}\n")),
        ("field.yaml", format!("stringData: {{}}\npassword: {CHOSEN}\n")),
    ] {
        let head = "apiVersion: v1\nkind: Secret\nmetadata: {name: chosen}\n";
        env.write(name, &format!("{head}{rest}"));
        env.until_printed(name);
        env.remove(name);
    }
    let status = env.run("status", &["--wait=10s"]);
    for text in [env.printed(), String::from_utf8_lossy(&status.stdout).into_owned()] {
        assert!(!holds(text.as_bytes(), CHOSEN), "{text}");
    }
    let session = env.read("session.json");
    assert!(!session.is_empty() && !holds(session.as_bytes(), CHOSEN), "{session}");
}
